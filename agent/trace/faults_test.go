// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// A sender must resolve the destination before it can send a packet. If the sender's ARP or ND request would get no
// answer, the trace does not report the packet as forwarded.
func TestUnansweredARPComesBeforeThePacket(t *testing.T) {
	node2 := testNode(t).Snapshot.Nodes
	n := testNode(t, func(b *table.Builder) {
		for _, v := range node2 {
			if v.Name == "node2" {
				testkit.Must(t, b.SetNode(table.Node{Name: v.Name, Locator: v.Locator, NextHops: v.NextHops}))
			}
		}
	})
	for name, x := range map[string]struct {
		Request
		verdict, reason string
	}{
		"IPv4":       {Request{In: "va", Dst: "10.0.0.13"}, "dropped", "unanswered_node_down"},
		"IPv6":       {Request{In: "va", Dst: "fd00:10::d"}, "dropped", "unanswered_node_down"},
		"cached MAC": {Request{In: "va", Dst: "10.0.0.13", DstMAC: "02:00:00:00:00:0d"}, "remote", ""},
	} {
		got, err := Run(n, x.Request)
		testkit.Must(t, err)
		if got.Verdict != x.verdict || got.Reason != x.reason {
			t.Errorf("%s: %s %s, want %s %s", name, got.Verdict, got.Reason, x.verdict, x.reason)
		}
	}
}

// A trace reports a pod that lacks its endpoint's address, unless the endpoint's MAC belongs to a VM inside that pod.
func TestPodWithoutItsAddressIsAFault(t *testing.T) {
	for name, x := range map[string]struct {
		Pod
		faults int
	}{
		"has it":          {Pod{MAC: "02:00:00:00:00:0b", Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.11")}}, 0},
		"lacks it":        {Pod{MAC: "02:00:00:00:00:0b"}, 1},
		"virtual machine": {Pod{MAC: "02:00:00:00:77:77"}, 0},
	} {
		n := testNode(t)
		n.Pod = func(device string) (Pod, bool) { return x.Pod, device == "vb" }
		got, err := Run(n, Request{In: "va", Dst: "10.0.0.11"})
		testkit.Must(t, err)
		if len(got.Faults) != x.faults {
			t.Errorf("%s: wrong number of faults: %q", name, got.Faults)
		}
	}
}

func TestGuestWithoutAddressesSendsFromALearnedOne(t *testing.T) {
	guest := Port{Device: "vg", Endpoint: "default/g"}
	n := testNode(t, func(b *table.Builder) {
		var err error
		guest.ID, err = b.NewPortID()
		testkit.Must(t, err)
		mac := packet.MAC{2, 0, 0, 0, 0, 0x50}
		testkit.Must(t, b.SetPort(table.Port{ID: guest.ID, Name: guest.Device, Network: 200, MAC: mac, Security: model.SecurityMAC, MTU: 1500}))
		testkit.Must(t, b.SetFDB(200, table.FDBEntry{MAC: mac, Port: guest.ID, Static: true}))
		testkit.Must(t, b.SetNeighbor(200, table.NeighborEntry{IP: netip.MustParseAddr("10.0.0.50"), MAC: mac}))
	})
	n.Ports = append(n.Ports, guest)
	got, err := Run(n, Request{In: guest.Endpoint, Dst: "10.0.0.12"})
	testkit.Must(t, err)
	if !strings.Contains(got.Frame.Text, "10.0.0.50 > 10.0.0.12") {
		t.Errorf("the traced frame is %s, want one from the learned address", got.Frame.Text)
	}
}

func TestFaultOfOtherFlowsIsAWarning(t *testing.T) {
	n := testNode(t)
	n.PathWarnings = map[string]finding.Detail{"node2": {Cause: "one path is bad"}}
	for dst, warnings := range map[string]int{"10.0.0.13": 1, "10.0.0.11": 0} {
		got, err := Run(n, Request{In: "va", Dst: dst})
		testkit.Must(t, err)
		if len(got.Warnings) != warnings || len(got.Faults) > 0 {
			t.Errorf("%s: the warnings are %q, and the faults %q", dst, got.Warnings, got.Faults)
		}
	}
}
