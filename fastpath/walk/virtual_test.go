// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// Several endpoints may use a virtual address. The address moves to another endpoint only if that endpoint announces
// it. Here the virtual addresses are bound to endpoint D, and port A may use them too.
func TestOnlyAnAnnouncementMovesAVirtualAddress(t *testing.T) {
	group, solicited := Solicited(IP6D)
	for name, c := range map[string]struct {
		frame   []byte
		verdict walk.Verdict
		moves   bool
	}{
		"gratuitous ARP request":       {ARPFrame(t, packet.Broadcast, MACA, 1, IPD, IPD), walk.Consumed, true},
		"gratuitous ARP reply":         {ARPFrame(t, packet.Broadcast, MACA, 2, IPD, IPD), walk.Consumed, true},
		"unsolicited NA":               {naFrame(t, MACA, IP6D, 0x20), walk.Consumed, true},
		"NA without the Override flag": {naFrame(t, MACA, IP6D, 0), walk.Consumed, false},
		"packet from it":               {UDPFrom(t, MACA, IPD, IPB), walk.Remote, false},
		"ARP request from it":          {ARPFrame(t, packet.Broadcast, MACA, 1, IPD, IPB), walk.Answered, false},
		"ARP request for it":           {ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD), walk.Answered, false},
		"ARP probe for it":             {ARPFrame(t, packet.Broadcast, MACA, 1, netip.IPv4Unspecified(), IPD), walk.Consumed, false},
		"duplicate address detection":  {NSFrame(t, group, MACA, netip.IPv6Unspecified(), solicited, IP6D), walk.Consumed, false},
	} {
		l := newGuest(t)
		port := l.s.Ports[l.PortA.Index()]
		port.Virtual = []netip.Addr{IPD, IP6D}
		l.Must(l.SetPort(port))
		l.s = l.Snapshot()
		f, seen := l.run(c.frame), l.w.Observations.Take()
		if moves := len(seen) == 1 && seen[0].Flags&snoop.Virtual != 0; f.Verdict != c.verdict || f.Reason == walk.ReasonSpoofedIP || moves != c.moves {
			t.Errorf("%s: %v %v, reported %v; want %v and moves = %t", name, f.Verdict, f.Reason, seen, c.verdict, c.moves)
		}
	}
}

func TestPortAnnouncesOnlyItsOwnVirtualAddress(t *testing.T) {
	for name, c := range map[string]struct {
		frame []byte
		want  bool
	}{
		"its address":     {announcement(t, MACA, Addr("10.0.0.100")), true},
		"another address": {announcement(t, MACA, Addr("10.0.0.101")), false},
		"another MAC":     {announcement(t, macY, Addr("10.0.0.100")), false},
	} {
		x := newSnoopedScene(t)
		x.changePort(x.PortA, func(p *table.Port) { p.Virtual = []netip.Addr{Addr("10.0.0.100")} })
		x.fromPort(c.frame)
		got := x.w.Observations.Take()
		if slices.ContainsFunc(got, func(o snoop.Observation) bool { return o.Flags&snoop.Virtual != 0 }) != c.want {
			t.Errorf("%s: got the wrong observations %+v", name, got)
		}
	}
}
