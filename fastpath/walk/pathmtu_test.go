// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"testing"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
)

// tooBigs is a walk that gets Packet Too Big messages about a frame that A sent to D.
type tooBigs struct {
	t     *testing.T
	s     *table.Snapshot
	w     *walk.Walk
	quote []byte // of that frame: from the outer IPv6 header on
}

func newTooBigs(t *testing.T, d netip.Addr, fixed bool) *tooBigs {
	n := NewNode(t)
	e, err := srv6.NewEncap(srv6.EncapConfig{
		SrcMAC: UplinkMAC, DstMAC: RouterMAC, Source: SelfLocator, Dest: OtherLocator, Function: srv6.DefaultFunction, FixedSource: fixed,
	})
	n.Must(err)
	n.Must(n.SetNode(table.Node{Name: "node2", Locator: OtherLocator, Alive: true, NextHops: []table.NextHop{{Encap: e, MTU: 1500}}}))
	x := &tooBigs{t: t, s: n.Snapshot(), w: walk.New(16, walk.DefaultLimits())}
	sent := Run(t, x.s, x.s.Ports[n.PortA.Index()], x.w, Case{Frame: UDPTo(t, MACD, d, 9)})
	x.quote = append([]byte{}, sent.Bytes()[14:]...)
	return x
}

// forged is the quote with other bits at one place.
func (x *tooBigs) forged(at int, bits byte) []byte {
	q := append([]byte{}, x.quote...)
	q[at] ^= bits
	return q
}

// take has the walk receive a Packet Too Big with that quote.
func (x *tooBigs) take(q []byte, mtu uint16) (got []walk.PathMTU, r walk.DropReason) {
	x.t.Helper()
	b := UnderlayICMP(x.t, Addr("2001:db8:ff::1"), srv6.SID(x.quote[8:24]).Addr(), 2, append([]byte{0, 0, byte(mtu >> 8), byte(mtu)}, q...))
	f := Run(x.t, x.s, table.Port{}, x.w, Case{Frame: b, Uplink: true})
	if f.Next != walk.Free {
		x.t.Fatalf("%v", f.Verdict)
	}
	got = x.w.PathMTUs.Take()
	return got, f.Reason
}

func TestPacketTooBigLowersOnlyWhatWeSent(t *testing.T) {
	for _, f := range Families {
		for name, fixed := range map[string]bool{"": false, " fixed source": true} {
			t.Run(f.Name+name, func(t *testing.T) {
				x := newTooBigs(t, f.D, fixed)
				if got, r := x.take(x.quote, 1400); len(got) != 1 || got[0].MTU != 1400 || x.s.Nodes[got[0].Node].Name != "node2" || r != walk.ReasonOuterICMP {
					t.Fatalf("report: %+v, %v", got, r)
				}
				noEntropy := x.forged(22, 0)
				noEntropy[22], noEntropy[23] = 0, 1
				forged := map[string][]byte{
					"label": x.forged(3, 1), "destination": x.forged(31, 0x40), "source": x.forged(23, 2), "source's function": x.forged(17, 1), "source's locator": x.forged(15, 1),
					"inner flow": x.forged(40+14+15, 1), // a bit of an inner source address
				}
				if !fixed {
					forged["entropy 1"] = noEntropy
				}
				for name, q := range forged {
					if got, r := x.take(q, 1300); len(got) != 0 || r != walk.ReasonTooBigRefused {
						t.Errorf("forged %s: %+v, %v", name, got, r)
					}
				}
				if got, _ := x.take(x.quote, 1200); len(got) != 0 {
					t.Errorf("MTU below 1280 was believed: %+v", got)
				}
			})
		}
	}
}

// TestGuessesAtThePathMTUAreLimited: after a burst of guesses nothing is believed
// until a token is back; genuine messages cost none.
func TestGuessesAtThePathMTUAreLimited(t *testing.T) {
	for _, c := range []struct {
		name        string
		fixed       bool
		rate, burst int
	}{{"entropy", false, tooBigRate, tooBigBurst}, {"fixed source", true, tooBigFixedRate, tooBigFixedBurst}} {
		t.Run(c.name, func(t *testing.T) {
			x := newTooBigs(t, IP6D, c.fixed)
			believed := func() bool {
				got, _ := x.take(x.quote, 1400)
				return len(got) == 1
			}
			for i := range 2 * tooBigBurst {
				if !believed() {
					t.Fatalf("genuine message %d was refused", i)
				}
			}
			for range c.burst {
				if !believed() {
					t.Fatal("refused before the burst was used up")
				}
				x.take(x.forged(3, 1), 1300)
			}
			if believed() {
				t.Error("checked after a burst of guesses")
			}
			x.w.Now += int64(1e9)/int64(c.rate) - 1000
			if believed() {
				t.Error("checked before a token was back")
			}
			x.w.Now += 1000
			if !believed() {
				t.Error("not checked once a token was back")
			}
		})
	}
}
