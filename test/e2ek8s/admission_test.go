// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/types"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const (
	redPath       = "/apis/picot.dev/v1alpha1/networks/red"
	networkObject = "apiVersion: picot.dev/v1alpha1\nkind: Network\nmetadata: {name: %s}\nspec: {%s}\n"
)

func getNetwork(c *kubelab.Cluster, name string) (n v1alpha1.Network) {
	c.T.Helper()
	testkit.Must(c.T, c.API.Get(c.T.Context(), client.Resource{Name: v1alpha1.ResourceNetworks}, name, &n))
	return n
}

// hasCondition returns an error unless the list has the wanted condition, which has the form "Type=Status Reason".
func hasCondition(list []metav1.Condition, want string) error {
	kind, _, _ := strings.Cut(want, "=")
	if x := meta.FindStatusCondition(list, kind); x == nil || fmt.Sprintf("%s=%s %s", kind, x.Status, x.Reason) != want {
		return fmt.Errorf("conditions %+v", list)
	}
	return nil
}

func wantNetworkCondition(c *kubelab.Cluster, name, want string) {
	c.T.Helper()
	c.Eventually("Network "+name+" to have "+want, func() error { return hasCondition(getNetwork(c, name).Status.Conditions, want) })
}

func wantEndpointCondition(c *kubelab.Cluster, name, want string) {
	c.T.Helper()
	c.Eventually("endpoint "+name+" to have "+want, func() error {
		e, err := c.Endpoint(name)
		if err != nil {
			return err
		}
		return hasCondition(e.Status.Conditions, want)
	})
}

// wantProblemWith waits until a node reports a problem that contains text.
func wantProblemWith(c *kubelab.Cluster, n *lab.Node, text string) {
	c.T.Helper()
	wantFindingWith(c, n, finding.Problem, text)
}

// wantFindingWith waits until a node reports a finding of the given severity that contains text.
func wantFindingWith(c *kubelab.Cluster, n *lab.Node, severity finding.Severity, text string) {
	c.T.Helper()
	_, err := n.WaitStatus(testkit.Context(c.T), func(s status.Status) error {
		if !slices.ContainsFunc(s.Findings.Only(severity).Strings(), func(p string) bool { return strings.Contains(p, text) }) {
			return fmt.Errorf("no %q in %q", text, s.Findings)
		}
		return nil
	})
	testkit.Must(c.T, err)
}

// restartAgent stops a node's agent and starts a new one.
func restartAgent(c *kubelab.Cluster, n *lab.Node, ports int) {
	c.T.Helper()
	testkit.Must(c.T, n.Stop(testkit.Context(c.T)))
	testkit.Must(c.T, n.Start(testkit.Context(c.T)))
	testkit.Must(c.T, n.WaitReady(testkit.Context(c.T), ports))
}

// A Network's namespaceSelector applies to the CNI plugin, alone or in a chain, and to manually created endpoints. An
// endpoint that has already joined stays connected when the selector changes, even after its agent restarts.
func TestOnlySelectedNamespacesJoin(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.Server.Apply(t, fmt.Sprintf(networkObject, "red", `namespaceSelector: {matchLabels: {team: a}}, prefixes: [10.0.0.0/24, "fd00:10::/64"]`))
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	c.StartAgents(0)
	wantEndpointCondition(c, "a", "Ready=False NamespaceNotSelected")
	wantEvent(c, "a", string(finding.NamespaceNotSelected))
	r := c.Runtime(c.N1)
	refused := func(name, text string) {
		t.Helper()
		_, err := r.Add(r.Config("1.1.0", `"network": "red"`), r.NewSandbox(name, ""))
		wantCode(t, "a pod that names the network in its configuration", err, types.ErrInvalidNetworkConfig, text)
		chained := r.NewSandbox(name+"-chained", "picot.dev/networks: red")
		chained.Conf.IfName = "eth0"
		_, err = r.Add(chainAfterPTP(r, fmt.Sprintf("10.88.%d.0/24", len(name))), chained)
		wantCode(t, "a pod that names the network in its annotation", err, types.ErrInvalidNetworkConfig, text)
	}
	refused("early", "Network red does not select Namespace default")
	if _, fdb, neighbors := c.Lists(); len(fdb)+len(neighbors) > 0 {
		t.Errorf("refused endpoints have %d MACs and %d addresses", len(fdb), len(neighbors))
	}

	c.Server.Patch(t, "/api/v1/namespaces/default", `{"metadata": {"labels": {"team": "a"}}}`)
	c.Reaches(a, b)
	c.WantReady(a)
	id := getNetwork(c, "red").Status.ID
	c.Server.Apply(t, fmt.Sprintf(networkObject, "thief", fmt.Sprintf("namespaceSelector: {}, id: %d", id)))
	wantNetworkCondition(c, "thief", "Ready=False DuplicateID")
	wantError(t, "changing the Network's ID", patchRed(c, `{"spec": {"id": 5}}`), "id is immutable")
	testkit.Must(t, patchRed(c, fmt.Sprintf(`{"spec": {"id": %d}}`, id)))

	testkit.Must(t, patchRed(c, `{"spec": {"namespaceSelector": {"matchLabels": {"team": "b"}}}}`))
	wantEndpointCondition(c, "a", "Accepted=False NamespaceNotSelected")
	restartAgent(c, c.N1, 1)
	wantProblemWith(c, c.N1, "stays connected")
	c.Reaches(a, b)

	// Store a Network without a selector, as if it had been created before the CRD required one.
	const crd, required = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/networks.picot.dev", "/spec/versions/0/schema/openAPIV3Schema/properties/spec/required"
	c.Server.JSONPatch(t, crd, `[{"op": "remove", "path": "`+required+`"}]`)
	c.Eventually("the API server to accept a Network without a selector", func() error { return patchRed(c, `{"spec": {"namespaceSelector": null}}`) })
	c.Server.JSONPatch(t, crd, `[{"op": "add", "path": "`+required+`", "value": ["namespaceSelector"]}]`)
	wantNetworkCondition(c, "red", "Ready=False InvalidSelector")
	restartAgent(c, c.N1, 1)
	wantFindingWith(c, c.N1, finding.Workload, "Network red: spec.namespaceSelector")
	c.Reaches(a, b)
	refused("late", "Network red has a missing or invalid namespaceSelector")
}

func patchRed(c *kubelab.Cluster, patch string) error {
	return c.API.Patch(c.T.Context(), client.Resource{Name: v1alpha1.ResourceNetworks}, "red", "", []byte(patch), &v1alpha1.Network{})
}

// By default a pod cannot send from an IP address that is not its own. This is true for a veth and for a tap, and also
// when the endpoint's labels have been removed. With "portSecurity: MAC" the Network allows any source address.
func TestPodsCannotSpoofByDefault(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	attachPeer(c)
	r := c.Runtime(c.N1)
	pod, launcher := r.NewSandbox("pod", ""), r.NewSandbox("launcher", "")
	pod.Conf.CapabilityArgs = map[string]any{"ips": []string{"10.0.0.2"}}
	launcher.Conf.CapabilityArgs = map[string]any{"ips": []string{"10.0.0.3"}}
	_, err := r.Add(r.Config("1.1.0", `"network": "red"`), pod)
	testkit.Must(t, err)
	result, err := r.Add(r.Config("1.1.0", `"network": "red", "deviceType": "tap"`), launcher)
	testkit.Must(t, err)
	guest, _ := boot(t, openTap(t, launcher.Do, "net1", 0), result)
	c.Server.Patch(t, "/apis/picot.dev/v1alpha1/namespaces/default/networkendpoints/pod.net1", `{"metadata": {"labels": null}}`)
	spoof := func(s *kubelab.Sandbox, source string) error {
		_, err := s.Try("ping", "-c", "1", "-W", "2", "-I", source, "10.0.0.99")
		return err
	}
	pod.Addr(t, "net1", "10.0.0.202/24")
	guest.Addr(t, "eth0", "10.0.0.203/24")
	sources := map[*kubelab.Sandbox]string{pod: "10.0.0.202", guest: "10.0.0.203"}
	for s, source := range sources {
		pings(c, s, "10.0.0.99")
		if spoof(s, source) == nil {
			t.Errorf("%s got a reply to a ping from the spoofed address %s, want none", s.PodName, source)
		}
	}
	testkit.Must(t, patchRed(c, `{"spec": {"portSecurity": "MAC"}}`))
	for s, source := range sources {
		c.Eventually(s.PodName+" to get a reply to a ping from "+source, func() error { return spoof(s, source) })
	}
}
