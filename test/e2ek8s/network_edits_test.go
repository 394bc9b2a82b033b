// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab/kubelab"
)

const allowDisruption = `{"metadata": {"annotations": {"picot.dev/allow-disruption": "true"}}}`

func deleteNetwork(c *kubelab.Cluster, name string) error {
	return c.API.Delete(c.T.Context(), client.Resource{Name: v1alpha1.ResourceNetworks}, name, "", "")
}

// An edit that makes an object invalid does not interrupt traffic, even after an upgrade or a restart of the agent.
// Agents can see such invalid values when the CRDs of a newer version are installed.
func TestInvalidEditsEndNoTraffic(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	pods := fourReadyPods(c)
	c.Server.Bypass(t)
	c.Eventually("a Network of a newer version", func() error {
		return patchRed(c, `{"spec": {"portSecurity": "strict", "gateway": {"addresses": ["10.9.0.1"], "mac": "02:00:00:00:00:fe"}}}`)
	})
	patch := func(r client.Resource, name, text string) {
		c.Eventually("an invalid "+name, func() error { return c.API.Patch(t.Context(), r, name, "", []byte(text), &v1alpha1.Network{}) })
	}
	nodes := client.Resource{Name: v1alpha1.ResourceSRv6Nodes}
	patch(client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: "default"}, "a", `{"spec": {"hostname": "a.example"}}`)
	patch(nodes, "node2", `{"spec": {"via": ["ff02::1"]}}`)
	wantNetworkCondition(c, "red", "Ready=False Invalid")
	wantEndpointCondition(c, "a", "Accepted=False Invalid")
	c.Eventually("the SRv6Node to be marked as invalid", func() error {
		var n v1alpha1.SRv6Node
		return errors.Join(c.API.Get(t.Context(), nodes, "node2", &n), hasCondition(n.Status.Conditions, "Accepted=False Invalid"))
	})
	for _, change := range []func(){
		func() {},
		func() { testkit.Must(t, c.N1.TakeOver(testkit.Context(t))) },
		func() { restartAgent(c, c.N1, 2) },
	} {
		change()
		for _, object := range []string{"Network red: spec.gateway", "NetworkEndpoint default/a: spec.hostname", "SRv6Node node2: spec.via"} {
			wantProblemWith(c, c.N1, object)
		}
		c.Reaches(pods[0], pods[2])
	}
	testkit.Must(t, patchRed(c, `{"spec": {"portSecurity": null, "gateway": null}}`))
	wantNetworkCondition(c, "red", "Ready=True Valid")
}

// The API server refuses a change to a Network that would disconnect running pods, and accepts other changes.
func TestNetworkInUseIsProtected(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	pods := fourReadyPods(c)
	wantNetworkCondition(c, "red", "InUse=True HasEndpoints")
	for _, x := range []struct{ spec, refusal string }{
		{`"prefixes": ["10.0.0.0/24"]`, "prefix fd00:10::/64 is in use"},
		{`"prefixes": ["10.0.0.0/29", "fd00:10::/64"]`, "prefix 10.0.0.0/24 is in use"},
		{`"prefixes": null`, "is in use"},
		{`"prefixes": null, "external": {"device": "eth9"}`, "is in use"}, // guests would lose picot's leases
		{`"prefixes": null, "external": {"device": "eth9"}, "dhcp": {"server": "Network"}`, ""},
		{`"prefixes": ["10.0.0.0/24", "fd00:10::/64"], "external": null, "dhcp": null`, ""},
		{`"prefixes": ["10.0.0.0/23", "fd00:10::/64", "10.7.0.0/24"]`, ""},
		{`"prefixes": ["10.0.0.0/23", "fd00:10::/64"]`, ""},
		{`"gateway": {"addresses": ["10.0.0.12"], "mac": "02:00:00:00:00:fe"}`, ""}, // pod c already has this address
		{`"gateway": null`, "gateway address 10.0.0.12 is in use"},
	} {
		if err := patchRed(c, `{"spec": {`+x.spec+`}}`); x.refusal == "" {
			testkit.Must(t, err)
		} else {
			wantError(t, x.spec, err, x.refusal)
		}
	}
	wantFindingWith(c, c.N2, finding.Workload, "10.0.0.12 is used by a workload, which keeps it (NetworkEndpoint default/c")
	c.Reaches(pods[0], pods[2])

	// An endpoint that is not allowed to join a Network does not block the deletion of that Network.
	c.Server.Apply(t, fmt.Sprintf(networkObject, "closed", "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: other}}")+
		"---\napiVersion: picot.dev/v1alpha1\nkind: NetworkEndpoint\nmetadata: {name: squatter}\nspec: {network: closed, nodeName: node1}\n")
	wantEndpointCondition(c, "squatter", "Ready=False NamespaceNotSelected")
	wantNetworkCondition(c, "closed", "InUse=False NoEndpoints")
	testkit.Must(t, deleteNetwork(c, "closed"))
	wantNetworkGone(c, "closed")
	// The deletion of a Network completes when its last endpoint is deleted.
	c.Server.Apply(t, fmt.Sprintf(networkObject, "blue", "namespaceSelector: {}")+
		"---\napiVersion: picot.dev/v1alpha1\nkind: NetworkEndpoint\nmetadata: {name: last}\nspec: {network: blue, nodeName: node1, interface: none, mac: '02:00:00:00:00:77'}\n")
	wantNetworkCondition(c, "blue", "InUse=True HasEndpoints")
	wantProtected(c, "blue")
	testkit.Must(t, deleteNetwork(c, "blue"))
	c.Server.Delete(t, endpointsPath+"last")
	wantNetworkGone(c, "blue")

	// With the annotation allow-disruption, the deletion completes although the Network still has endpoints.
	testkit.Must(t, deleteNetwork(c, "red"))
	wantControllerFindings(c, finding.NetworkTerminating)
	c.Server.Patch(t, redPath, allowDisruption)
	wantNetworkGone(c, "red")
}

// picot reports a Network whose prefix overlaps the cluster's service, pod or node addresses. It does not matter
// whether the Network or those addresses existed first. The report is cleared when the prefix is changed.
func TestOverlapWithTheClusterIsReported(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	for name, prefix := range map[string]string{"services": "10.96.4.0/24", "pods": "10.244.0.0/16", "nodes": "192.0.2.0/24"} {
		c.Server.Apply(t, fmt.Sprintf(networkObject, name, "namespaceSelector: {}, prefixes: ["+prefix+"]"))
	}
	c.Server.Patch(t, "/api/v1/nodes/node1", `{"spec": {"podCIDR": "10.244.1.0/24", "podCIDRs": ["10.244.1.0/24"]}}`)
	c.StartAgents(0)
	wantNetworkCondition(c, "nodes", "Ready=True Valid")
	c.Server.Patch(t, "/api/v1/nodes/node2/status", `{"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.2"}]}}`)
	for name, text := range map[string]string{
		"services": "the service range 10.96.0.0/16", "pods": "the pod range 10.244.1.0/24 of Node node1", "nodes": "the address 192.0.2.2 of Node node2",
	} {
		wantNetworkCondition(c, name, "Overlap=True ClusterAddresses")
		wantFindingWith(c, c.N1, finding.Workload, text)
		c.Eventually("an Event of Network "+name, func() error {
			list, err := c.API.Core().Events("").List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + name})
			if err == nil && (len(list.Items) == 0 || !strings.Contains(list.Items[0].Message, text)) {
				err = fmt.Errorf("events %+v", list.Items)
			}
			return err
		})
	}
	c.Server.Patch(t, "/apis/picot.dev/v1alpha1/networks/pods", `{"spec": {"prefixes": ["10.245.0.0/16"]}}`)
	c.Eventually("the Networks pods and red to have no Overlap condition", func() error {
		for _, name := range []string{"pods", "red"} {
			if x := meta.FindStatusCondition(getNetwork(c, name).Status.Conditions, v1alpha1.ConditionOverlap); x != nil {
				return fmt.Errorf("%s: %s", name, x.Message)
			}
		}
		return nil
	})
}
