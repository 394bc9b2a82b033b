// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"slices"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// tenantNode is the Core of node A. Its Networks red and blue have the same prefixes.
type tenantNode struct {
	*Core
	t *testing.T
}

func newTenantNode(t *testing.T) tenantNode {
	c, err := NewCore("A", DefaultOptions())
	testkit.Must(t, err)
	c.Gate(true, Now{Mono: 1000 * second, Wall: simWall})
	for _, name := range []string{"red", "blue"} {
		n := learningNetwork()
		n.Name = name
		n.PortSecurity = model.SecurityMAC
		c.SetNetwork(n, c.now)
	}
	return tenantNode{c, t}
}

func podIn(network, namespace, name string) model.Endpoint {
	ep := model.Endpoint{Network: network, Profile: model.NewProfile(nil, nil),
		EndpointKey: model.EndpointKey{Namespace: namespace, Name: name}}
	return ep
}

func learnedAt(node string, ep model.Endpoint, mac packet.MAC) *model.Binding {
	return &model.Binding{Node: node, Endpoint: ep.EndpointRef, Profile: ep.Profile, MAC: mac}
}

func redMAC(i int) model.Key { return model.MACKey("red", macN(i)) }

func redIP(i int) model.Key { return model.IPKey("red", ipN(i)) }

func (x tenantNode) plug(id table.PortID, ep model.Endpoint) {
	x.SetEndpoint(ep, x.now)
	x.SetPort(Port{ID: id, Endpoint: ep.EndpointKey, Up: true}, x.now)
}

// storeHost stores the learned bindings of MAC i and address i.
func (x tenantNode) storeHost(node string, ep model.Endpoint, i int) {
	x.onStored(model.MACKey(ep.Network, macN(i)), learnedAt(node, ep, packet.MAC{}), x.now)
	x.onStored(model.IPKey(ep.Network, ipN(i)), learnedAt(node, ep, macN(i)), x.now)
}

func (x tenantNode) see(class arpnd.Class, id table.PortID, mac, ip int) {
	x.Observe(snoop.Observation{Port: id, MAC: macN(mac), IP: ipN(ip), Class: class, Time: x.now.Mono}, x.now)
}

func (x tenantNode) pass(d int64) { x.Tick(Now{Mono: x.now.Mono + d, Wall: x.now.Wall + d/1000}) }

// isolateNamespaces lets red carry traffic only within a namespace.
func (x tenantNode) isolateNamespaces() {
	same := []model.IsolationPeer{{SameNamespace: true}}
	n := *x.networks["red"]
	n.Isolation = model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{{From: same, To: same}}}
	x.SetNetwork(n, x.now)
}

// wantProbed checks which ports get a probe because of the signal.
func (x tenantNode) wantProbed(s snoop.Signal, want ...table.PortID) {
	x.t.Helper()
	x.Take()
	x.Signal(s, x.now)
	var got []table.PortID
	for _, p := range x.Take().Probes {
		got = append(got, p.Port)
	}
	if !slices.Equal(got, want) {
		x.t.Errorf("probed the ports %v, want %v", got, want)
	}
}

// writeOf takes the Core's writes, and returns the one for the key, if any.
func (x tenantNode) writeOf(k model.Key) model.Write {
	for _, w := range x.Take().Writes {
		if w.Key == k {
			return w
		}
	}
	return model.Write{}
}
