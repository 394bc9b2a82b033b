// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
)

// withFreeAddress runs a test for IPv4 and IPv6, with an address of the network that no host has. Learning is
// disabled.
func withFreeAddress(t *testing.T, test func(x *talk, free netip.Addr)) {
	for _, f := range Families {
		t.Run(f.Name, func(t *testing.T) {
			x, free := newTalk(t, MACD, f.A, f.D), f.A.AsSlice()
			x.setLearning(false)
			free[len(free)-1] = 222
			address, _ := netip.AddrFromSlice(free)
			test(x, address)
		})
	}
}

func (x *talk) setLearning(enabled bool) {
	n := x.red()
	n.Learning.Enabled = enabled
	x.Must(x.SetNetwork(n))
}

func TestAFreeAddressLeadsAroundNoException(t *testing.T) {
	withFreeAddress(t, func(x *talk, free netip.Addr) {
		allBut := model.Direction{Isolates: true, Rules: []model.PolicyRule{{Peers: []model.Peer{{
			Block: netip.PrefixFrom(free, 0).Masked(), Except: []netip.Prefix{netip.PrefixFrom(x.address, x.address.BitLen())},
		}}}}}
		x.allow(allBut, allBut)
		other := x.with(MACD, free)
		x.denied("free", other.in(udp(9, 80)), other.out(udp(9, 80)))
		x.setLearning(true)
		x.passes("free for any host to take", other.in(udp(9, 81)))
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: free, MAC: MACVM, Static: true}))
		x.denied("reserved for a host that does not run", other.in(udp(9, 82)), other.out(udp(9, 82)))
	})
}

func TestAFlowOutlastsTheArrivalOfItsPeersNeighbor(t *testing.T) {
	withFreeAddress(t, func(x *talk, free netip.Addr) {
		x = x.with(MACD, free)
		x.allow(x.onPorts(53), nothing)
		x.passes("query", x.in(udp(999, 53)))
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: free, MAC: MACD, Static: true}))
		x.passes("answer", x.out(udp(53, 999)))
	})
}

func TestNoOtherNamespaceRepliesFromAVirtualAddress(t *testing.T) {
	withFreeAddress(t, func(x *talk, virtual netip.Addr) {
		otherTenant := Member("open")
		otherTenant.Namespace = "other"
		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACVM, Node: "node2", Segment: 8}))
		x.Must(x.SetMember(Red, "node2", 8, otherTenant))
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: virtual, MAC: MACD, Static: true, Virtual: true}))
		x.allow(nothing, notIsolated)
		x.passes("query", x.with(MACD, virtual).out(udp(999, 53)))
		x.denied("forged", x.with(MACVM, virtual).in(udp(53, 999)))
		x.passes("answers", x.with(MACD, virtual).in(udp(53, 999)), x.with(MACB, virtual).in(udp(53, 999)))
	})
}

// A guest may forward other hosts' packets without having the role "Router". Policies must then match each packet by
// its real source, and not by the guest's labels.
func TestAGuestThatForwardsLendsNoLabels(t *testing.T) {
	withFreeAddress(t, func(x *talk, address netip.Addr) {
		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACVM, Node: "node2", Segment: 8, Static: true}))
		x.Must(x.SetMember(Red, "node2", 8, Member("denied")))
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: address, MAC: MACVM, Static: true}))
		x.allow(x.onPorts(80), x.onPorts(80))
		for _, guest := range []*talk{x.with(MACD, address), x.with(MACB, address)} {
			x.denied("forwarded", guest.in(tcp(999, 80, flagSYN)), guest.out(tcp(999, 80, flagSYN)))
		}
	})
}

func TestFlowOfAFreeAddressBelongsToOneHost(t *testing.T) {
	withFreeAddress(t, func(x *talk, free netip.Addr) {
		x.allow(nothing, notIsolated)
		asked := x.with(MACD, free)
		x.passes("the host that was asked", asked.out(udp(1, 2)), asked.in(udp(2, 1)))
		x.denied("another host", x.with(MACB, free).in(udp(2, 1)))
		batch := batchOf(
			Outer(t, asked.in(udp(2, 1)), nil, uint32(Red), 7),
			Outer(t, x.with(macY, free).in(udp(2, 1)), nil, uint32(Red), 7),
		)
		x.w.FromUplink(x.Snapshot(), 0, batch)
		if batch[1].Reason != walk.ReasonPolicyIngress {
			t.Error("another MAC at the host's port passes in the same batch")
		}
	})
}
