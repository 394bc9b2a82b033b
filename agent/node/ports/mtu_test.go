// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// newJumboNode returns a node whose Network has the MTU 9000, and whose device v1 has the given type and the MTU 1500.
func newJumboNode(t *testing.T, kind string) *testNode {
	n := newTestNode(t)
	n.config.MaxMTU = fastpath.MaxMTU
	n.setNetworkMTU(9000)
	testkit.Must(t, n.fake.SetMTU(1, 1500))
	n.fake.Mutations()
	n.reportV1(kind, 1)
	return n
}

func (n *testNode) setNetworkMTU(mtu int) {
	n.change(model.Delta{Networks: map[string]*model.Network{"red": {Name: "red", ID: 1, MTU: mtu}}})
}

// reportV1 sends the manager a link event with the current MTU of the device v1.
func (n *testNode) reportV1(kind string, index int) {
	link := linkmon.Link{Name: "v1", Type: kind, Index: index, MTU: n.fake.MTU(index), Admin: true, Up: true}
	events := []linkmon.Event{{Kind: linkmon.Added, Link: link}}
	n.list.Apply(events)
	n.OnUpdate(&manager.Update{Links: events})
}

// wantMTU checks the MTU of the device v1, and that of its port, from which DHCP takes it.
func (n *testNode) wantMTU(t *testing.T, when string, want int) {
	t.Helper()
	n.settle()
	l := n.list["v1"]
	if p, _ := n.tables.Port(v1); n.fake.MTU(l.Index) != want || p.MTU != want {
		t.Errorf("%s: the device has the MTU %d and its port %d, want %d", when, n.fake.MTU(l.Index), p.MTU, want)
	}
	n.reportV1(l.Type, l.Index)
}

func TestRepresentorHasTheMTUOfItsNetwork(t *testing.T) {
	n := newJumboNode(t, "device")
	n.wantMTU(t, "at first", 9000)
	if changes := n.fake.Mutations(); slices.Index(changes, "mtu v1") > slices.Index(changes, "attach v1") {
		t.Errorf("the MTU was set after the XDP program was attached: %q", changes)
	}

	n.fake.DeleteDevice(1)
	n.fake.AddDevice(3, "v1", 1)
	testkit.Must(t, n.fake.SetMTU(3, 1500))
	n.reportV1("device", 3)
	n.wantMTU(t, "after the function has returned", 9000)

	n.setNetworkMTU(1400)
	n.wantMTU(t, "after the Network has changed", 1400)

	testkit.Must(t, n.fake.SetMTU(3, 1300))
	n.reportV1("device", 3)
	n.wantMTU(t, "after another program has changed it", 1400)

	n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil}})
	n.settle()
	if got := n.fake.MTU(3); got != 1500 {
		t.Errorf("the released device has the MTU %d, want its own of 1500", got)
	}
}

func TestOtherDevicesKeepTheirMTU(t *testing.T) {
	for _, kind := range []string{"veth", "tuntap", "netkit"} {
		newJumboNode(t, kind).wantMTU(t, kind, 1500)
	}
}

func TestRepresentorOfAnotherOwnerKeepsItsMTU(t *testing.T) {
	for owner, take := range map[string]func(*testNode){
		"the node":        func(n *testNode) { n.fake.Use(1, true) },
		"another program": func(n *testNode) { n.fake.PlantForeign(1) },
	} {
		n := newJumboNode(t, "device")
		take(n)
		n.settle()
		if got := n.fake.MTU(1); got != 1500 {
			t.Errorf("the device of %s has the MTU %d, want 1500", owner, got)
		}
	}
}

func TestRefusedMTUIsOneFindingAndThePortWorks(t *testing.T) {
	n := newJumboNode(t, "device")
	n.fake.Fail("mtu v1", -1)
	n.wantMTU(t, "after the refusal", 1500)
	tries := n.fake.Tries("mtu v1")
	got := n.settle()
	if len(got) != 1 || got[0].Code != finding.PortMTUUnsupported || !strings.Contains(got[0].Cause, "keeps the MTU 1500") {
		t.Errorf("the findings are %q", got)
	}
	if n.fake.Tries("mtu v1") != tries {
		t.Error("the agent tried again before the port's next check")
	}

	n.fake.Fail("mtu v1", 0)
	n.OnUpdate(&manager.Update{Refresh: true})
	n.wantMTU(t, "once the device accepts it", 9000)
	if got := n.settle(); len(got) > 0 {
		t.Errorf("findings remain: %q", got)
	}
}

// A bridge in a VM's pod drops the long frames of all VLANs, although it has only the trunk's own veth.
func TestMSSIsLoweredInTheVLANsOfATrunk(t *testing.T) {
	for name, want := range map[string]bool{"vm.net1": false, "vm.net1--vlan20": true} {
		n := newTestNode(t)
		key := model.EndpointKey{Namespace: "a", Name: name}
		e := &model.Endpoint{EndpointKey: key, Network: "red", Node: "n1", Interface: "v1", MTU: 1400}
		n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil, key: e}})
		n.settle()
		p, attached := n.tables.Port(key)
		if !attached || p.ClampMSS != want {
			t.Errorf("%s: attached %t, ClampMSS %t, want %t", name, attached, p.ClampMSS, want)
		}
	}
}
