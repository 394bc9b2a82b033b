// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A firewall with CARP answers with its virtual MAC inside the message, from its physical MAC.
func TestA8_AMessageSpeaksForTheMACInsideIt(t *testing.T) {
	virtual := packet.MAC{0, 0, 0x5e, 0, 1, 7}
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		address := f.y.Next()
		for name, c := range map[string]struct {
			security model.PortSecurity
			mac      packet.MAC
			learned  bool
		}{
			"a new MAC":                        {model.SecurityNone, macY, true},
			"a virtual MAC that was elsewhere": {model.SecurityNone, virtual, true},
			"port security MAC":                {model.SecurityMAC, macY, false},
			"the MAC of another host":          {model.SecurityNone, macGuest, false},
			"a static MAC":                     {model.SecurityNone, MACD, false},
			"picot's MAC":                      {model.SecurityNone, model.ReservedMAC(), false},
		} {
			x := newSignalWire(t, f)
			x.Must(x.SetFDB(Red, table.FDBEntry{MAC: virtual, Node: "node2", Segment: 7}))
			x.changePort(x.PortA, func(p *table.Port) { p.Security = c.security })
			answer := reply(t, GatewayMAC, c.mac, address)
			x.fromPort(withMACs(answer, GatewayMAC, MACA))
			var want []string
			if c.learned {
				want = []string{fmt.Sprint(address, " ", c.mac)}
			}
			if got := x.learned(); !slices.Equal(got, want) {
				t.Errorf("%s: learned %v, want %v", name, got, want)
			}
		}
	})
}

func TestAWorkloadMayUseTheAddressesOfItsOtherCard(t *testing.T) {
	for _, f := range Families {
		for _, c := range []struct{ a, b, packet, request string }{
			{"vm", "vm", "node", "answered"},
			{"vm", "other", "spoofed_ip", "spoofed_ip"},
			{"", "", "spoofed_ip", "spoofed_ip"},
		} {
			x := newWire(t)
			for id, workload := range map[table.PortID]string{x.PortA: c.a, x.PortB: c.b} {
				x.changePort(id, func(p *table.Port) {
					p.Security = model.SecurityMACAndIP
					p.Workload = workload
				})
			}
			x.expect(x.fromPort(datagram(t, MACD, MACA, f.B, f.D)), c.packet)
			x.expect(x.fromPort(request(t, MACA, f.B, f.D)), c.request)
			x.expect(x.fromPort(datagram(t, MACB, MACA, f.D, f.B)), "spoofed_ip")
		}
	}
}

func TestAPacketFromTheOtherCardsAddressGoesOnAsThatCards(t *testing.T) {
	x := newWire(t)
	for _, id := range []table.PortID{x.PortA, x.PortB} {
		x.changePort(id, func(p *table.Port) {
			p.Security = model.SecurityMACAndIP
			p.Workload = "vm"
		})
	}
	sent := x.fromPort(datagram(t, macX, MACA, IPB, ipX))
	if from := packet.MAC(sent.Bytes()[6:]); sent.Verdict != walk.Local || from != MACB {
		t.Errorf("%s from %v, want the second card's MAC", x.where(sent), from)
	}
	refused := x.fromPort(datagram(t, GatewayMAC, MACA, IPB, netip.MustParseAddr("198.51.100.1")))
	if to := packet.MAC(refused.Bytes()); !refused.SendsError() || to != MACA {
		t.Errorf("%s to %v, want an ICMP error to the first card's MAC", x.where(refused), to)
	}
}

// newClubWithVM returns a club in which the ports a and b belong to one VM.
func newClubWithVM(t *testing.T, security model.PortSecurity) *club {
	c := newClub(t, "239.1.1.1")
	for _, name := range []byte("ab") {
		c.change(name, func(p *table.Port) {
			p.Security = security
			p.Workload = "vm"
		})
	}
	return c
}

func (c *club) separate(from, to string) {
	c.network.Isolation.Rules = []model.IsolationRule{{From: Apps(from), To: Apps(to)}}
	c.Must(c.SetNetwork(c.network))
}

func TestPacketFromTheOtherCardsAddressObeysThatCardsRules(t *testing.T) {
	for want, restrict := range map[walk.DropReason]func(*club){
		walk.ReasonSegment:      func(c *club) { c.separate("b", "c") },
		walk.ReasonPolicyEgress: func(c *club) { c.allow('b', notIsolated, nothing) },
	} {
		c := newClubWithVM(t, model.SecurityMACAndIP)
		restrict(c)
		asB := withMACs(c.unicast('b', 'c', udp(1, 2)), hostMAC('c'), hostMAC('a'))
		batch := batchOf(asB, c.unicast('a', 'c', udp(1, 2)))
		s := c.Snapshot()
		c.w.FromPort(s, s.PortByID(c.ports['a']), batch)
		if batch[0].Reason != want || batch[1].Verdict != walk.Local {
			t.Errorf("got %v and %v, want %v only for the first frame", batch[0].Reason, batch[1].Reason, want)
		}
	}
}

func TestOtherCardLendsOnlyItsListedAddresses(t *testing.T) {
	c := newClubWithVM(t, model.SecurityMACAndIP)
	c.Must(c.SetNeighbor(Red, table.NeighborEntry{IP: ipY, MAC: hostMAC('b')}))
	c.want("a learned address", 'a', datagram(t, hostMAC('c'), hostMAC('a'), ipY, c.address('c')), "spoofed_ip")
}
