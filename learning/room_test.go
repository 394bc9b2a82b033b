// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// guest is the port "vm" of a simulated node with the default limits, behind which containers come and go.
type guest struct {
	*sim
	n *simNode
}

func newGuest(t *testing.T) guest {
	s := newSim(t, Options{}, "A")
	prefixes := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16"), netip.MustParsePrefix("fd00::/64")}
	s.setNetwork(model.Network{Name: modelNet, Prefixes: prefixes, Learning: model.Learning{Enabled: true}})
	addPort(s, s.nodes[0], "vm")
	return guest{s, s.nodes[0]}
}

func v4(i int) packet.IP { return packet.IPFrom4(10<<24 + uint32(1+i)) }
func v6(i int) packet.IP { return packet.IP{Hi: 0xfd00 << 48, Lo: uint64(1 + i)} }

func container(mac int, ip packet.IP) host { return host{"A", "vm", macN(1 + mac), ip} }

// layouts returns the ways in which a guest gives container i its MAC and address, and how many of them fit the limit.
func layouts() map[string]layout {
	return map[string]layout{
		"macvlan, IPv4": {256, func(i int) host { return container(i, v4(i)) }},
		"macvlan, IPv6": {256, func(i int) host { return container(i, v6(i)) }},
		"ipvlan, IPv4":  {64, func(i int) host { return container(0, v4(i)) }},
		"ipvlan, IPv6":  {64, func(i int) host { return container(0, v6(i)) }},
	}
}

type layout struct {
	limit int
	nth   func(i int) host
}

// run starts a container, which sends one frame and then only answers probes.
func (g guest) run(h host) {
	g.hosts[h] = true
	g.frame(g.n, h.ep, h.mac, h.ip, arpnd.Strong, 0)
}

func (g guest) stop(h host) { delete(g.hosts, h) }

func (g guest) knows(h host) bool {
	_, hasMAC := g.store[model.MACKey(modelNet, h.mac)]
	return hasMAC && (h.ip == packet.IP{} || g.store[model.IPKey(modelNet, h.ip)].MAC == h.mac)
}

func (g guest) wantRunningKnown() {
	g.t.Helper()
	for h := range g.hosts {
		if !g.knows(h) {
			g.t.Fatalf("the running container %v %v is not learned", h.mac, h.ip)
		}
	}
}

// fill runs as many containers as the limit allows.
func (g guest) fill(l layout) {
	for i := range l.limit {
		g.run(l.nth(i))
		g.advance(10 * time.Millisecond)
	}
}

func (g guest) writes() (n int) {
	for _, count := range g.ops {
		n += count
	}
	return n
}

func TestHostsThatLeftMakeRoomForNewOnes(t *testing.T) {
	all := layouts()
	all["macvlan, addresses that return"] = layout{256, func(i int) host { return container(i, v4(i%17)) }}
	all["ipvlan, link-local"] = layout{64, func(i int) host { return container(0, packet.IP{Hi: 0xfe80 << 48, Lo: uint64(1 + i)}) }}
	for name, l := range all {
		t.Run(name, func(t *testing.T) {
			g := newGuest(t)
			g.run(container(0, v4(9999))) // the host that was seen longest ago keeps running
			for i := 1; i < 2*l.limit+16; i++ {
				if i > 16 {
					g.stop(l.nth(i - 16))
				}
				g.run(l.nth(i))
				g.advance(200 * time.Millisecond)
				g.wantRunningKnown()
			}
			if most := 2*l.limit + 1; len(g.store) > most || g.notices > 0 || len(g.told) > 0 {
				t.Errorf("%d bindings, %d notices and the events %v; want at most %d, and none", len(g.store), g.notices, g.told, most)
			}
			g.wantFindings(g.n)
		})
	}
}

func TestAHostThatAnswersIsNeverDisplaced(t *testing.T) {
	for name, l := range layouts() {
		t.Run(name, func(t *testing.T) {
			g := newGuest(t)
			g.fill(l)
			late := l.nth(l.limit)
			for range 10 {
				g.frame(g.n, "vm", late.mac, late.ip, arpnd.Strong, 0)
				g.advance(time.Second)
			}
			g.wantRunningKnown()
			if g.knows(late) || g.ops[model.OpDelete] > 0 {
				t.Fatalf("the limit is exceeded, or %d bindings were deleted", g.ops[model.OpDelete])
			}
			g.wantFindings(g.n, "LearningLimit")

			// Any host makes room once it has left, and the new one need not send again.
			g.stop(l.nth(l.limit - 1))
			g.run(late)
			g.advance(5 * time.Second)
			g.wantRunningKnown()
			g.wantFindings(g.n)
		})
	}
}

func TestASilentHostStaysUntilItsRoomIsNeeded(t *testing.T) {
	for name, l := range layouts() {
		t.Run(name, func(t *testing.T) {
			g := newGuest(t)
			for i := range l.limit {
				h := l.nth(i)
				g.frame(g.n, "vm", h.mac, h.ip, arpnd.Strong, 0)
				g.advance(10 * time.Millisecond)
			}
			g.advance(5 * time.Second)
			if g.ops[model.OpDelete] > 0 {
				t.Fatalf("%d bindings were deleted, but no host needs room", g.ops[model.OpDelete])
			}
			// The oldest host sends again after its check. The worker does not report that frame.
			back := l.nth(0)
			g.frame(g.n, "vm", back.mac, back.ip, arpnd.Packet, 0)
			g.run(l.nth(l.limit))
			g.advance(2 * time.Second)
			g.wantRunningKnown()
			left := 0
			for i := range l.limit {
				if h := l.nth(i); g.store[model.IPKey(modelNet, h.ip)].MAC != h.mac {
					left++
				}
			}
			if left != 1 || !g.knows(back) {
				t.Errorf("%d hosts were deleted, want 1; the host that sends is known: %t", left, g.knows(back))
			}
		})
	}
}

// A guest with ipvlan has one MAC, and most of its addresses may belong to containers that have left.
func TestAMACStaysIfAnyOfItsAddressesAnswers(t *testing.T) {
	g := newGuest(t)
	g.vlans = map[packet.IP]packet.Tags{v4(1040): 7}
	g.run(container(1000, v4(1040)))
	for i := range 40 {
		g.advance(time.Millisecond)
		g.frame(g.n, "vm", macN(1001), v4(1000+i), arpnd.Strong, 0)
	}
	for i := range 300 {
		g.advance(50 * time.Millisecond)
		g.frame(g.n, "vm", macN(1+i), v4(i), arpnd.Strong, 0)
	}
	g.advance(time.Second)
	g.wantRunningKnown()
	if !g.knows(container(299, v4(299))) {
		t.Error("no host has made room")
	}
}

func TestAMACWithoutAnAddressMakesRoomAfterALongerSilence(t *testing.T) {
	g := newGuest(t)
	for i := range 256 {
		g.frame(g.n, "vm", macN(1+i), packet.IP{}, arpnd.Weak, 0)
	}
	late := container(256, v4(0))
	for second := range 32 {
		if second < 30 && g.knows(late) {
			t.Fatalf("a MAC was displaced after %d s", second)
		}
		g.frame(g.n, "vm", macN(1), packet.IP{}, arpnd.Weak, 0)
		g.run(late)
		g.advance(time.Second)
	}
	g.wantRunningKnown()
	if !g.knows(container(0, packet.IP{})) {
		t.Error("a MAC that keeps sending was displaced")
	}
}

func TestAnAddressThatWasOnlyCheckedGetsRoom(t *testing.T) {
	g := newGuest(t)
	l := layouts()["ipvlan, IPv6"]
	g.fill(l)
	g.stop(l.nth(5))
	late := l.nth(l.limit)
	g.hosts[late] = true
	g.frame(g.n, "vm", late.mac, late.ip, arpnd.Weak, snoop.DAD)
	g.advance(6 * time.Second)
	g.wantRunningKnown()
}

func TestAWaitingHostDoesNotUndoALaterMove(t *testing.T) {
	g := newGuest(t)
	addPort(g.sim, g.n, "other")
	l := layouts()["macvlan, IPv4"]
	g.fill(l)
	clear(g.hosts)
	h := l.nth(l.limit)
	g.frame(g.n, "vm", h.mac, h.ip, arpnd.Strong, 0)
	g.advance(time.Millisecond)
	g.frame(g.n, "other", h.mac, h.ip, arpnd.Strong, 0)
	g.advance(10 * time.Second)
	if at := g.store[model.MACKey(modelNet, h.mac)].Endpoint.Name; at != "other" {
		t.Errorf("the host is at %q, want other", at)
	}
}

func TestAFloodOfNewHostsIsBounded(t *testing.T) {
	const seconds, perSecond = 40, 200
	for name, l := range map[string]layout{"MACs": layouts()["macvlan, IPv6"], "addresses": layouts()["ipvlan, IPv6"]} {
		for _, apiIsDown := range []bool{false, true} {
			g := newGuest(t)
			addPort(g.sim, g.n, "other")
			for i := range 16 {
				g.run(l.nth(i))
			}
			for i := range seconds * perSecond {
				g.n.cut = apiIsDown && i > 2*l.limit
				h := l.nth(16 + i)
				g.frame(g.n, "vm", h.mac, h.ip, arpnd.Strong, 0)
				g.advance(time.Second / perSecond)
				if n := len(g.n.core.entries); n > 2*l.limit+maxReserve {
					t.Fatalf("%s: %d entries after %d hosts, want about %d", name, n, i, 2*l.limit)
				}
			}
			g.wantRunningKnown()
			if apiIsDown {
				continue
			}
			if got, most := g.writes(), 1024+seconds*50+2; got > most || g.ops[model.OpDelete] == 0 {
				t.Errorf("%s: the writes are %v, want deletions, and at most %d in all", name, g.ops, most)
			}
			if got, most := int(g.n.core.Stats().Probes), ownerProbes*(256+seconds*100); got > most {
				t.Errorf("%s: %d probes, want at most %d", name, got, most)
			}
			g.run(host{"A", "other", macN(1 << 20), v4(0)})
			g.wantRunningKnown()
			g.advance(time.Minute)
			if g.n.core.nextPass() != 0 {
				t.Errorf("%s: hosts still wait after the flood", name)
			}
		}
	}
}

// During such a flood the workers miss the answers of the hosts, which then seem silent.
func TestAPortAboveItsObservationLimitLosesNoHost(t *testing.T) {
	g := newGuest(t)
	l := layouts()["macvlan, IPv4"]
	g.fill(l)
	clear(g.hosts)
	for i := range 60 {
		h := l.nth(l.limit + i)
		g.frame(g.n, "vm", h.mac, h.ip, arpnd.Strong, 0)
		g.advance(time.Second)
		g.n.core.ObservationsDropped(g.n.ports["vm"], 1000, g.now(g.n))
	}
	if n := g.ops[model.OpDelete]; n > 0 {
		t.Errorf("%d bindings were deleted", n)
	}
	g.run(l.nth(1000))
	g.advance(4 * time.Second)
	g.wantRunningKnown()
}
