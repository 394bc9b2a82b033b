// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// long returns a UDP message of n bytes.
func long(port uint16, n int) message {
	m := udp(999, port)
	m.data = slices.Concat(m.data[:4], []byte{byte(n >> 8), byte(n), 0, 0}, make([]byte, n-8))
	return m
}

// cutUp returns the fragments of a frame, which fit all paths of the tests.
func cutUp(frame []byte, id int) [][]byte { return Fragments(frame, uint16(id), 1200) }

// interleave visits the first fragments of all datagrams, then their second fragments, and so on.
func interleave(datagrams [][][]byte, visit func(datagram int, frame []byte)) {
	for i := range datagrams[0] {
		for d := range datagrams {
			visit(d, datagrams[d][i])
		}
	}
}

// wholes sends interleaved datagrams, and checks that all fragments of each have the same fate. It returns how many
// datagrams had each fate.
func wholes(t testing.TB, datagrams [][][]byte, fate func(frame []byte) string) map[string]int {
	t.Helper()
	fates, counts := make([][]string, len(datagrams)), map[string]int{}
	interleave(datagrams, func(d int, frame []byte) { fates[d] = append(fates[d], fate(frame)) })
	for d, all := range fates {
		all = slices.Compact(all)
		if len(all) != 1 {
			t.Fatalf("the fragments of datagram %d have different fates: %q", d, all)
		}
		counts[all[0]]++
	}
	return counts
}

func TestPoliciesDenyADatagramAsAWhole(t *testing.T) {
	inAllTalks(t, func(_ *testing.T, x *talk) {
		x.allow(x.onPorts(443), x.onPorts(443))
		for _, to := range []func(message) []byte{x.in, x.out} {
			denied, allowed := cutUp(to(long(9, 4000)), 1), cutUp(to(long(443, 4000)), 1)
			x.denied("in order", denied...)
			backwards := slices.Clone(allowed)
			slices.Reverse(backwards)
			x.passes("the same ID, backwards", backwards...)
			x.denied("the last fragment early", denied[0], denied[3], denied[2])
			x.passes("the same ID after an incomplete datagram", allowed...)

			other := cutUp(to(long(443, 4000)), 2)
			for i := range denied {
				x.denied("interleaved", denied[i])
				x.passes("interleaved", other[i])
				x.w = x.w.Sibling()
			}
		}
		denied := cutUp(x.in(long(9, 4000)), 3)
		x.denied("the first fragment", denied[0])
		if f := x.send(denied[1]); int(f.Port) != x.PortA.Index() {
			x.T.Errorf("the drop of a later fragment names port %d, want the receiver's", f.Port)
		}
	})
}

func TestAFirstFragmentOpensNoPolicy(t *testing.T) {
	inAllTalks(t, func(_ *testing.T, x *talk) {
		x.allow(x.onPorts(443), x.onPorts(443))
		in, out := cutUp(x.in(long(443, 4000)), 1), cutUp(x.out(long(443, 4000)), 1)
		x.passes("with the rule", in[0], out[0])
		x.allow(nothing, nothing)
		x.denied("without the rule", in[1], out[1])
	})
}

func TestEveryRuleDropsADatagramAsAWhole(t *testing.T) {
	inBothClubs(t, func(c *club) {
		dhcpClient := map[bool]uint16{true: 68, false: 546}[c.group.Is4()]
		c.change('a', func(p *table.Port) { p.Security = model.SecurityMAC })
		c.change('d', func(p *table.Port) { p.MTU = 1280 })
		c.allow('c', allowing(443, pods("a", "e")), notIsolated)
		c.allow('b', notIsolated, allowing(443, pods("a", "e")))
		tooBig := func(from byte) [][]byte {
			all := Fragments(c.unicast(from, 'd', long(9, 1400)), 1, 1320)
			if c.group.Is4() {
				all[0][packet.EthernetLen+6] |= 0x40 // DF
			}
			return all
		}
		for _, x := range []struct {
			from      byte
			fragments [][]byte
			want      string
		}{
			{'a', cutUp(c.unicast('a', 'b', long(dhcpClient, 3000)), 1), "rogue_dhcp"},
			{'e', cutUp(c.to(c.group, 'e', long(dhcpClient, 3000)), 1), "inner_multicast"},
			{'a', tooBig('a'), "too_big"},
			{'e', tooBig('e'), "too_big"},
			{'a', cutUp(c.to(c.group, 'a', long(9, 3000)), 1), "b policy_ingress node2"},
			{'e', cutUp(c.to(c.group, 'e', long(9, 3000)), 1), "a b policy_ingress"},
			{'b', cutUp(c.to(c.group, 'b', long(9, 3000)), 1), "policy_egress policy_egress policy_egress policy_egress"},
		} {
			for i, frame := range x.fragments {
				c.want(fmt.Sprint("fragment ", i), x.from, frame, x.want)
			}
		}
	})
}

func TestABroadcastFromOutsideIsDeniedAsAWhole(t *testing.T) {
	inClubsOnALAN(t, true, func(c *club) {
		all, _ := c.blocks()
		c.allow('b', allowing(443, block(all)), notIsolated)
		for port, want := range map[uint16]string{9: "a c d", 443: "a b c d"} {
			for _, frame := range cutUp(c.to(c.allHosts(), 'x', long(port, 3000)), 1) {
				c.want(fmt.Sprint("to port ", port), 'x', frame, want)
			}
		}
	})
}

// Each limit gets 1.2 times its rate, from many datagrams at a time and on changing workers.
func TestRateLimitsPassWholeDatagramsAtTheirRate(t *testing.T) {
	const (
		size             = 8000
		parallel, rounds = 40, 30
		perSecond        = 100 // datagrams; the burst has 25
		rate             = perSecond * (size + 7*(38+20)) * 8
	)
	in, out := model.Bandwidth{Ingress: rate}, model.Bandwidth{Egress: rate}
	for name, x := range map[string]struct {
		limited, from, to byte // "to" is 0 for the group
		limit             model.Bandwidth
	}{
		"egress to a port":     {'a', 'a', 'b', out},
		"egress to a node":     {'a', 'a', 'e', out},
		"egress to a group":    {'a', 'a', 0, model.Bandwidth{Egress: 4 * rate}}, // for four members
		"ingress from a port":  {'b', 'a', 'b', in},
		"ingress from a node":  {'b', 'e', 'b', in},
		"ingress from a group": {'b', 'e', 0, in},
	} {
		t.Run(name, func(t *testing.T) {
			inBothClubs(t, func(c *club) {
				c.change(x.limited, func(p *table.Port) { p.Bandwidth = x.limit })
				frame := c.to(c.group, x.from, long(9, size))
				if x.to != 0 {
					frame = c.unicast(x.from, x.to, long(9, size))
				}
				var datagrams [][][]byte
				for id := range parallel {
					datagrams = append(datagrams, cutUp(Tagged(frame, 5), id))
				}
				workers, passed := []*walk.Walk{c.w, c.w.Sibling(), c.w.Sibling()}, 0
				const pause = parallel * time.Second * 10 / 12 / perSecond
				for round := range rounds {
					sent := 0
					for fate, n := range wholes(c.T, datagrams, func(frame []byte) string {
						sent++
						c.w = workers[sent%len(workers)]
						c.w.Now = int64(round) * int64(pause)
						return c.fates(x.from, frame)
					}) {
						if !strings.Contains(fate, "rate_limit") {
							passed += n
						}
					}
				}
				// The limit may not have earned the datagrams of the last round yet.
				const earned = int(rounds * pause * perSecond / time.Second)
				if passed < earned*9/10 || passed > earned+parallel {
					c.T.Errorf("%d datagrams passed, want about %d", passed, earned)
				}
			})
		})
	}
}

func TestThePortsOwnLimitsPassWholeDatagrams(t *testing.T) {
	inBothClubs(t, func(c *club) {
		check := func(what string, n int, frame []byte, want ...string) {
			c.T.Helper()
			counts := map[string]bool{}
			for id := range n {
				for fate := range wholes(c.T, [][][]byte{cutUp(frame, id)}, func(frame []byte) string { return c.fates('a', frame) }) {
					counts[fate] = true
				}
			}
			if got := slices.Sorted(maps.Keys(counts)); !slices.Equal(got, want) {
				c.T.Errorf("%s: the fates are %q, want %q", what, got, want)
			}
		}
		check("to all hosts", 40, c.to(c.allHosts(), 'a', long(9, 8000)), "b c d node2 node3", "group_rate_limit")
		check("copies", 400, c.to(c.group, 'a', long(9, 8000)), "b c node2", "group_rate_limit")

		moved := packet.MAC{2, 7, 0, 0, 1, 1}
		c.change('a', func(p *table.Port) { p.Security = model.SecurityNone })
		c.Must(c.SetFDB(Red, table.FDBEntry{MAC: moved, Port: c.ports['c']}))
		check("from a MAC that moves", 20, withMACs(c.unicast('a', 'b', long(9, 8000)), hostMAC('b'), moved), "b", "mac_flapping")
	})
}

func TestForgedFragmentsGainNoRate(t *testing.T) {
	const rate, seconds = 1e6, 20
	const burst, overdraft = 128 << 10, 1 << 20
	for name, x := range map[string]struct{ firsts, repeats, extra int }{
		"without a first":     {0, 100, 0},
		"behind one first":    {1, 200, 80 << 10},
		"behind many of them": {60, 30, overdraft},
	} {
		c := newClub(t, "239.1.1.1")
		c.change('b', func(p *table.Port) { p.Bandwidth.Ingress = rate })
		var datagrams [][][]byte
		for id := range max(x.firsts, 1) {
			all := cutUp(c.unicast('a', 'b', long(9, 4000)), id)
			datagrams = append(datagrams, slices.Concat(all[:min(x.firsts, 1)], slices.Repeat(all[1:2], x.repeats)))
		}
		passed := 0
		for second := range seconds + 1 {
			c.w.Now = int64(second) * int64(time.Second)
			interleave(datagrams, func(_ int, frame []byte) {
				if c.fates('a', frame) == "b" {
					passed += len(frame) + 24
				}
			})
			if most := second*rate/8 + burst + x.extra; passed > most {
				t.Fatalf("%s: %d bytes passed in %d s, want at most %d", name, passed, second, most)
			}
			c.want(name+": ARP", 'c', ARPFrame(t, hostMAC('b'), hostMAC('c'), 2, c.address('c'), c.address('b')), "b")
		}
	}
}

func TestNoSenderSpoilsTheDatagramOfAnother(t *testing.T) {
	for _, pair := range []string{"ac", "ef", "ae"} {
		honest, forger := pair[0], pair[1]
		c := newClub(t, "239.1.1.1")
		c.change('c', func(p *table.Port) { p.Security = model.SecurityNone })
		c.change('b', func(p *table.Port) { p.Bandwidth.Ingress = model.MinRate })
		c.allow('b', allowing(443, pods("a", "c", "e", "f")), notIsolated)
		own := cutUp(c.unicast(honest, 'b', long(443, 4000)), 1)
		c.want("the first fragment", honest, own[0], "b")

		s, discard := c.Snapshot(), func(*walk.Frame) {}
		for _, frame := range slices.Concat(cutUp(c.unicast(honest, 'b', long(9, 4000)), 1), own) {
			c.each(s, forger, bytes.Clone(frame), discard)
		}
		flood := c.unicast(forger, 'b', long(443, 1300))
		for id := range 30_000 {
			c.each(s, forger, cutUp(flood, id)[0], discard)
		}
		for _, frame := range own[1:] {
			c.want(pair+": a later fragment", honest, frame, "b")
		}
	}
}

func TestTraceNamesALaterFragment(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	for i, frame := range cutUp(UDPFrame(MACB, MACA, false, 9, 2000), 1) {
		got, err := walk.TracePort(s, s.PortByID(x.PortA), walk.DefaultLimits(), frame)
		if err != nil || got.Verdict != walk.Local || got.LaterFragment != (i > 0) {
			t.Errorf("fragment %d: got %v, later fragment %t, %v", i, got.Verdict, got.LaterFragment, err)
		}
	}
}

func TestFragmentsAllocateNothing(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	var frames []walk.Frame
	for _, b := range cutUp(UDPFrame(MACB, MACA, false, 9, 8000), 1) {
		frames = append(frames, walk.Frame{Buf: b, Len: len(b)})
	}
	if allocs := testing.AllocsPerRun(100, func() { x.w.FromPort(s, s.PortByID(x.PortA), frames) }); allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
