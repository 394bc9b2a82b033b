// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// The owner of a namespace cannot take over a node's own devices by writing the device names into endpoints. The
// admission policy refuses such an endpoint, and without that policy the agent refuses the endpoint. The node's
// addresses, links, routes, rules and settings must not change.
func TestCreatorOfEndpointsTakesNothingOfANode(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddOpenRed() // the endpoints have no MAC
	c.StartAgents(0)
	ns := c.N1.Netns()
	devices := append(testnet.AddNodeDevices(t, ns), testnet.NodeDevice{Name: lab.UplinkDevice, Why: "uplink"})
	before := testnet.NodeState(t, ns)
	creator := c.Server.TenantClient(t)
	create := func(name, device string) error {
		return creator.Create(t.Context(), client.Resource{Name: v1alpha1.ResourceNetworkEndpoints, Namespace: "default"}, &v1alpha1.NetworkEndpoint{
			APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint, ObjectMeta: kubelab.RedObjectMeta(name),
			Spec: v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: c.N1.Name, Interface: device}})
	}
	const refusal = apitest.TenantRefusal
	for _, d := range devices {
		if err := create("on-"+d.Name, d.Name); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: %v, want a refusal that says %q", d.Name, err, refusal)
		}
	}
	c.Server.Delete(t, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/picot-endpoint-writers")
	for _, d := range devices {
		c.Eventually("an endpoint on "+d.Name+" without the policy", func() error { return create("on-"+d.Name, d.Name) })
	}
	_, err := c.N1.WaitStatus(testkit.Context(t), func(st status.Status) error {
		said := map[string]string{}
		for _, p := range st.Ports {
			if len(p.Sockets) > 0 {
				return fmt.Errorf("%s is a port", p.Device)
			}
			said[p.Device] = p.Error
		}
		for _, d := range devices {
			if !strings.Contains(said[d.Name], d.Why) || !strings.Contains(said[d.Name], "default/on-"+d.Name) {
				return fmt.Errorf("%s: %q, want %q", d.Name, said[d.Name], d.Why)
			}
		}
		if !st.Ready {
			return errors.New("not ready: " + strings.Join(st.Findings.Only(finding.Unready).Strings(), "; "))
		}
		return nil
	})
	testkit.Must(t, err)
	testnet.SameNodeState(t, "with the endpoints", ns, before)
}
