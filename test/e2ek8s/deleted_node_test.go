// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// Only the Node of node2 is deleted. Its agent keeps running, and keeps its access to the API server.
func TestMachineIsCutOffUntilItsNodeRegistersAgain(t *testing.T) {
	t.Parallel()
	for name, transport := range map[string]model.Transport{"udp": model.UDP, "native": model.Native} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testDeletedNode(t, kubelab.NewOn(t, lab.Options{Transport: transport}, apitest.Options{}))
		})
	}
}

func TestStatusNamesARestoredSRv6NodeWithoutANode(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.UDP}, apitest.Options{}, "--lease-interval=1s")
	shows := c.StatusOfUsers()
	c.StartAgents(0)
	c.Server.Apply(t, `{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: revoked, labels: {app.kubernetes.io/managed-by: picot}},
  spec: {locator: "2001:db8:77::/64"}}`)
	c.Eventually("the finding", func() error {
		return shows("watcher", `problems:.*SRv6Node revoked: [^\n]*has no Node.*kubectl delete srv6node revoked.*error: the output names`)
	})
}

func testDeletedNode(t *testing.T, c *kubelab.Cluster) {
	const (
		nodePath     = "/api/v1/nodes/node2"
		srv6NodePath = kubelab.NodesPath + "node2"
	)
	// The new Node will lack this annotation.
	c.Server.Patch(t, nodePath, fmt.Sprintf(`{"metadata": {"annotations": {%q: %q}}}`, wellknown.LocatorAnnotation, c.N2.Locator))
	c.Register(c.N2)
	c.AddRed()
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	c.StartAgents(1)
	c.Reaches(b, a)
	agent := c.Server.AgentConfig(t, c.N2.Name)
	wantForbidden := func(method, path, body string) {
		t.Helper()
		code, answer := c.Request(agent, method, path, body)
		if code != http.StatusForbidden && code != http.StatusUnprocessableEntity {
			t.Errorf("the agent's %s of %s got the status %d: %s", method, path, code, answer)
		}
	}

	t.Log("the agent cannot make its SRv6Node outlast the Node")
	const keep = `{"metadata": {"labels": null, "finalizers": ["example.com/keep"]}}`
	wantForbidden(http.MethodPatch, srv6NodePath, keep)
	wantForbidden(http.MethodPatch, srv6NodePath+"/status", `{"status": {"conditions": null}}`)
	c.Request(agent, http.MethodPatch, srv6NodePath+"/status", keep) // the API server ignores the metadata here

	deleted := time.Now()
	c.Server.Delete(t, nodePath)
	_, err := c.N1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		if len(s.Nodes) > 0 {
			return fmt.Errorf("node1 still knows the nodes %+v", s.Nodes)
		}
		return nil
	})
	testkit.Must(t, err)
	t.Logf("node1 has dropped node2 after %s", time.Since(deleted))

	t.Log("the agent cannot create its Node or its SRv6Node")
	wantForbidden(http.MethodPost, "/api/v1/nodes", `{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node2"}}`)
	wantForbidden(http.MethodPost, strings.TrimSuffix(kubelab.NodesPath, "/"),
		`{"apiVersion": "picot.dev/v1alpha1", "kind": "SRv6Node", "metadata": {"name": "node2"}, "spec": {"locator": "2001:db8:77::/64"}}`)
	const countICMP = "grep ^Icmp: /proc/net/snmp"
	before := c.Sh(a, countICMP)
	_, err = b.Run(t.Context(), "ping", "-c5", "-i0.05", "-W0.2", a.IP4().String())
	if after := c.Sh(a, countICMP); err == nil || after != before {
		t.Errorf("the pings of the deleted node's pod arrive: the counters were\n%s\nand are\n%s", before, after)
	}
	later := types.NamespacedName{Namespace: "default", Name: "later"}
	_, err = ipam.New(c.API, "node1").Allocate(testkit.Context(t), "red", later, "", []netip.Addr{b.IP4()})
	if !errors.Is(err, ipam.ErrTaken) {
		t.Errorf("allocating the address of the pod on the deleted node: got %v, want ErrTaken", err)
	}

	t.Log("the Node registers again, with a new UID")
	c.Server.Apply(t, fmt.Sprintf(`{apiVersion: v1, kind: Node, metadata: {name: node2},
  status: {addresses: [{type: InternalIP, address: %q}]}}`, c.N2.Addresses[0]))
	c.Reaches(b, a)
	c.Reaches(a, b)
	c.WantConnected(c.N1, c.N2)
	var again v1alpha1.SRv6Node
	c.Read(srv6NodePath, &again)
	if again.Spec.Locator != c.N2.Locator.String() {
		t.Errorf("node2 has the locator %s, want its former one, %s", again.Spec.Locator, c.N2.Locator)
	}
}
