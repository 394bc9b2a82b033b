// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// newSearchWire is like newSignalWire, for a network that has no external port and that picot searches.
func newSearchWire(t *testing.T, f outsideFamily) wire {
	x := newSignalWire(t, f)
	x.changeRed(func(n *model.Network) {
		n.External = model.External{}
		n.PortSecurity = model.SecurityNone
	})
	return x
}

func TestSearchRepeatsOnlyASenderThatThePortMayUse(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for name, c := range map[string]struct {
			mac      packet.MAC
			from     netip.Addr
			repeated bool
		}{
			"own address":           {MACA, f.a, true},
			"new host":              {macX, f.x, true},
			"probe":                 {MACA, netip.Addr{}, false},
			"the gateway's address": {MACA, f.gateway, false},
			"another's static MAC":  {MACD, f.x, false},
			"another's learned MAC": {macGuest, f.x, false},
		} {
			x := newSearchWire(t, f)
			x.fromPort(request(t, c.mac, c.from, f.y.Next()))
			var want packet.Host
			if c.repeated {
				want = packet.Host{MAC: c.mac, IP: packet.IPFromAddr(c.from)}
			}
			if got := x.w.Signals.Take(); len(got) != 1 || got[0].Kind != snoop.Unknown || got[0].Sender != want {
				t.Errorf("%s: got the signals %+v, want a search from %v", name, got, want)
			}
		}
	})
}

func TestReturnedSearchStartsNoSearchAndMovesNoBinding(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for name, trail := range map[string]arpnd.Trail{
			"by one bridge":           trailOf(Red),
			"by a second bridge":      trailOf(Red, Blue),
			"on its way elsewhere":    trailOf(Blue, Red, 7),
			"without a trail":         {},
			"after too many networks": trailOf(1, 2, 3, 4, 5, 6),
		} {
			for _, tags := range []packet.Tags{0, 0x8005} {
				for _, to := range []packet.MAC{{}, MACD} {
					x := newSearchWire(t, f)
					asker := arpnd.Prober{MAC: macGuest, IP: packet.IPFromAddr(f.y), Tags: tags}
					x.expect(x.fromPort(marked(asker, f.y.Next(), to, trail)), "unanswered_unknown_address")
					if signals, seen := x.w.Signals.Take(), x.w.Observations.Take(); len(signals)+len(seen) > 0 {
						t.Errorf("%s, tags %v, to %v: got the signals %+v and the observations %+v", name, tags, to, signals, seen)
					}
				}
			}
		}
	})
}

func trailOf(networks ...table.NetworkID) (trail arpnd.Trail) {
	for _, id := range networks {
		trail = trail.With(uint32(id))
	}
	return trail
}

// marked returns a request as picot sends it.
func marked(from arpnd.Prober, ip netip.Addr, to packet.MAC, trail arpnd.Trail) []byte {
	frame := make([]byte, arpnd.MarkedLen+from.Tags.Len())
	n := arpnd.BuildSearch(frame, from, packet.IPFromAddr(ip), to)
	return frame[:arpnd.Mark(frame, n, from.Tags, trail)]
}

func TestSearchFromAnotherNetworkCountsAsARequest(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		trail := trailOf(1, 2, 3, 4, Blue)
		for _, tags := range []packet.Tags{0, 0x8005} {
			x := newSearchWire(t, f)
			asker := arpnd.Prober{MAC: macX, IP: packet.IPFromAddr(f.x), Tags: tags}
			x.fromPort(marked(asker, f.y.Next(), packet.MAC{}, trail))
			if got := x.w.Signals.Take(); len(got) != 1 || got[0].Kind != snoop.Unknown || got[0].Sender.MAC != macX || got[0].Trail != trail {
				t.Errorf("tags %v: got the signals %+v, want a search with the asker and its trail", tags, got)
			}
			if got := x.learned(); len(got) != 1 {
				t.Errorf("tags %v: learned %v, want the asker", tags, got)
			}
			x.expect(x.fromPort(marked(asker, f.y, packet.MAC{}, trail)), "answered")
		}
	})
}

// picot has the same MAC in both networks, so a host's answer could not return through the bridge.
func TestPicotAnswersItsOwnProbeFromAnotherNetwork(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		x := newSearchWire(t, f)
		x.changeRed(func(n *model.Network) { n.Gateway = model.Gateway{} })
		picot := arpnd.Prober{MAC: model.ReservedMAC(), IP: packet.IPFromAddr(f.x)}
		x.expect(x.fromPort(marked(picot, f.y, macGuest, trailOf(Red))), "unanswered_unknown_address")
		x.expect(x.fromPort(marked(picot, f.y, macGuest, trailOf(Blue))), "answered")
		x.w.Signals.Take()
		x.fromPort(marked(picot, f.y.Next(), packet.MAC{}, trailOf(Blue)))
		if got := x.w.Signals.Take(); len(got) != 1 || got[0].Kind != snoop.Unknown || got[0].Trail != trailOf(Blue) {
			t.Errorf("got the signals %+v, want a search with the trail", got)
		}
	})
}
