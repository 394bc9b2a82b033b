// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/learning"
)

// seesOne stands for workers that have seen only one host.
type seesOne struct {
	Workers
	mac packet.MAC
	ip  netip.Addr
	at  int64
}

func (w seesOne) LastSeen(questions []fastpath.Sighting) {
	for i, q := range questions {
		questions[i].OK = q.MAC == w.mac || q.IP.Addr() == w.ip
		questions[i].At = w.at
	}
}

// missedFrames stands for workers that have seen no host, because its port exceeded the limit of observations.
type missedFrames struct {
	Workers
	calls []string
}

func (w *missedFrames) LastSeen([]fastpath.Sighting) { w.calls = append(w.calls, "LastSeen") }

func (w *missedFrames) Limited() map[table.PortID]uint64 {
	w.calls = append(w.calls, "Limited")
	return nil
}

// A flood may end before the learner next asks for the counts on its own.
func TestMissedFramesAreCountedBeforeAHostCountsAsSilent(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		b := bench()
		b.counts = false
		b.asks = []learning.Ask{{}}
		w := new(missedFrames)
		b.RunRequests(w, nil)
		if want := []string{"Limited", "LastSeen"}; !slices.Equal(w.calls, want) {
			t.Errorf("the workers were asked for %q, want %q", w.calls, want)
		}
	})
}

func TestSightingOfOneHostKeepsNoOtherFromExpiring(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		for seen, silent := range map[uint64]int{7: 8, 8: 7} {
			b := bench()
			b.oneHost()
			b.frame(8)
			b.all()
			for _, w := range b.sink.writes {
				b.store(w)
			}
			b.all()
			b.sink.writes = nil
			b.now.Mono += int64(time.Hour)
			b.core.Tick(b.now)
			b.dispatch(b.core.Take())

			b.lastSeen(seesOne{mac: packet.MACFromUint64(2<<40 | seen), ip: b.of(int(seen)), at: b.now.Mono - b.skew}, b.asks)
			for _, call := range b.inbox.take().calls {
				call()
			}
			b.dispatch(b.core.Take())
			var deleted []string
			for _, w := range b.sink.writes {
				if w.Op == model.OpDelete {
					deleted = append(deleted, "delete "+w.Key.String())
				}
			}
			slices.Sort(deleted)
			if want := b.both("delete", silent); !slices.Equal(deleted, want) {
				t.Errorf("wrote %q, want %q", deleted, want)
			}
		}
	})
}
