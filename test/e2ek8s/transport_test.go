// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

// uses waits until a node has no problem, and reaches exactly the given nodes by the given transports.
func (c *cluster) uses(n *lab.Node, want map[string]model.Transport) {
	c.t.Helper()
	_, err := n.WaitStatus(testnet.Within(c.t, 2*time.Minute), func(s status.Status) error {
		got := map[string]model.Transport{}
		for _, peer := range s.Nodes {
			got[peer.Node] = model.Transport(peer.Transport)
		}
		if !maps.Equal(got, want) || len(s.Findings.Only(finding.Problem)) > 0 {
			return fmt.Errorf("want %v: nodes %+v, problems %q", want, s.Nodes, s.Findings)
		}
		return nil
	})
	testnet.Must(c.t, err)
}

// register leaves a node as a kubelet would: its Node has an InternalIP, and it has no SRv6Node.
func (c *cluster) register(n *lab.Node) {
	c.t.Helper()
	testnet.Must(c.t, c.RemoveManifest("node-"+n.Name))
	c.server.Patch(c.t, "/api/v1/nodes/"+n.Name+"/status", fmt.Sprintf(`{"status":{"addresses":[{"type":"InternalIP","address":%q}]}}`, n.Addresses[0]))
}

// The agents of an IPv4 cluster need no settings. Two annotated nodes on one link change to
// native SRv6 between their link-local addresses. A third node that joins behind a router is reached by UDP,
// and changes neither the transport between the first two nor the network's MTU.
func TestIPv4ClusterNeedsNoSettings(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, lab.Options{Transport: model.UDP, Underlay: lab.Shared, Families: lab.IPv4, Discover: true}, apitest.Options{})
	const mtu = 1364
	small := func(o *lab.PodOptions) { o.MTU = mtu }
	wantMTU := func() {
		t.Helper()
		c.eventually(time.Minute, "the network's MTU", func() error {
			var n v1alpha1.Network
			err := c.api.Get(t.Context(), client.Resource{Name: v1alpha1.ResourceNetworks}, "red", &n)
			if err == nil && n.Status.MTU != mtu {
				err = fmt.Errorf("want MTU %d: %+v", mtu, n.Status)
			}
			return err
		})
	}
	c.register(c.n1)
	c.register(c.n2)
	c.addRed()
	a, b := c.addPod(c.n1, "a", small), c.addPod(c.n2, "b", small)
	c.start(1)
	c.uses(c.n1, map[string]model.Transport{"node2": model.UDP})
	c.reaches(a, b)
	stream := c.flood(a, b.IP4().String())
	annotate := func(n *lab.Node, value string) {
		c.server.Patch(t, "/api/v1/nodes/"+n.Name, fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.TransportAnnotation, value))
	}
	annotate(c.n1, "native")
	annotate(c.n2, "native")
	c.uses(c.n1, map[string]model.Transport{"node2": model.Native})
	c.uses(c.n2, map[string]model.Transport{"node1": model.Native})
	c.reaches(a, b)
	wantMTU()
	c.wantAllColumns()
	if routes, err := c.n1.Run(t.Context(), "ip", "-6", "route", "show", "table", "all"); err != nil || !strings.Contains(routes, "via fe80::") {
		t.Errorf("node1 has no route through a link-local address: %v\n%s", err, routes)
	}

	// The MTU of this node is just enough for the network over UDP and IPv4, and less than a new network needs.
	n3 := c.addNode(lab.NodeOptions{BehindRouter: true, Uplink: "ens5", MTU: mtu + model.SRv6Overhead + model.UDPOverhead4})
	c.register(n3)
	far := c.addPod(n3, "c", small)
	testnet.Must(t, n3.Start(testnet.Within(t, time.Minute)))
	c.uses(n3, map[string]model.Transport{"node1": model.UDP, "node2": model.UDP})
	c.uses(c.n1, map[string]model.Transport{"node2": model.Native, "node3": model.UDP})
	c.uses(c.n2, map[string]model.Transport{"node1": model.Native, "node3": model.UDP})
	c.reaches(a, far)
	c.reaches(far, b)
	testnet.Must(t, lab.Upload(a, far, far.IP4(), 1<<20), lab.Upload(far, b, b.IP6(), 1<<20))
	annotate(c.n2, "auto")
	c.uses(c.n1, map[string]model.Transport{"node2": model.UDP, "node3": model.UDP})
	stream.end(t)
	wantMTU()
	if link, err := n3.Run(t.Context(), "ip", "link", "show", "ens5"); err != nil || strings.Contains(link, "xdp") {
		t.Errorf("node3 is set to udp, but its uplink has an XDP program: %v\n%s", err, link)
	}
}
