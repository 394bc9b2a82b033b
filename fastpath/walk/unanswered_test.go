// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// retry lets the Walk retry its unanswered ARP and ND requests, and returns the source MACs of the answers to port A.
// If accept is false, sending the answers fails.
func (l *learner) retry(accept bool) (from []packet.MAC) {
	l.w.RetryUnanswered(l.Snapshot(), func(port int, answer []byte) bool {
		if port != l.PortA.Index() {
			l.T.Errorf("an answer for port %d", port)
		}
		from = append(from, packet.MAC(answer[6:]))
		return accept
	})
	return from
}

func TestWhichRequestsAreAnsweredLater(t *testing.T) {
	const waits = int64(3 * time.Second)
	for family, ask := range AskFor {
		for _, c := range []struct {
			name   string
			length int
			change func(l *learner)
			want   int
		}{
			{"in time", 128, func(l *learner) { l.w.Now += waits - 1 }, 1},
			{"too late", 128, func(l *learner) { l.w.Now += waits }, 0},
			{"too late, while a newer one waits", 128, func(l *learner) {
				l.w.Now += waits
				l.send(ARPFrame(t, packet.Broadcast, MACUnknown, 1, IPA, Addr("10.0.0.99")), nil)
			}, 0},
			{"too long", 129, func(*learner) {}, 0},
			{"at the sender's own port", 128, func(l *learner) { BindVM(l.Node, l.PortA) }, 0},
			{"no longer observed", 128, func(l *learner) { l.w.StopSnooping(l.PortA.Index()) }, 0},
			{"the port is gone", 128, func(l *learner) { l.DeletePort(l.PortA) }, 0},
		} {
			t.Run(family+" "+c.name, func(t *testing.T) {
				l := newLearner(t, snoop.DefaultSuppressorOptions())
				frame := make([]byte, c.length)
				copy(frame, ask(t, MACUnknown))
				l.send(frame, nil)
				l.send(frame, nil)
				if got := l.retry(true); got != nil {
					t.Fatalf("answered by %v before any host has the address", got)
				}
				BindVM(l.Node, l.PortB)
				c.change(l)
				want := slices.Repeat([]packet.MAC{MACVM}, c.want)
				refused := l.retry(false)
				sent := l.retry(true)
				again := l.retry(true)
				if !slices.Equal(refused, want) || !slices.Equal(sent, want) || again != nil {
					t.Errorf("answers %v, %v, %v; want %v until one is sent", refused, sent, again, want)
				}
				if o := l.w.Observations.Take(); len(o) > 0 {
					t.Errorf("learned from a kept request: %+v", o)
				}
			})
		}
	}
}

func TestSixteenRequestsAreKeptForThreeSeconds(t *testing.T) {
	l := newLearner(t, snoop.DefaultSuppressorOptions())
	l.send(ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPA), nil)
	if l.w.HasUnanswered(0) {
		t.Error("an announcement waits for an answer")
	}
	for i := range byte(40) {
		ip := netip.AddrFrom4([4]byte{10, 0, 0, 100 + i})
		l.send(ARPFrame(t, packet.Broadcast, MACA, 1, IPA, ip), nil)
		l.Must(l.SetNeighbor(Red, table.NeighborEntry{IP: ip, MAC: MACD}))
	}
	if end := int64(3 * time.Second); !l.w.HasUnanswered(end-1) || l.w.HasUnanswered(end) {
		t.Error("an unanswered request is not kept for exactly three seconds")
	}
	if got := len(l.retry(true)); got != 16 {
		t.Errorf("%d answers, want 16", got)
	}
}

func TestNewPortGetsNoAnswerToTheOldPortsRequest(t *testing.T) {
	l := newLearner(t, snoop.DefaultSuppressorOptions())
	l.send(request(t, MACA, IPA, ipY), nil)
	replacePort(l.Node, l.PortA)
	l.Must(l.SetNeighbor(Red, table.NeighborEntry{IP: ipY, MAC: MACD}))
	if got := l.retry(true); got != nil {
		t.Errorf("the new port got answers from %v", got)
	}
}
