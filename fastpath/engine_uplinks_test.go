// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"testing"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// widenUplink gives the first uplink n queues, and returns them.
func (s *stepped) widenUplink(n int) []*xsktest.Kernel {
	queues := []*xsktest.Kernel{s.uplink}
	s.ExpectQueues(0, n)
	for q := 1; q < n; q++ {
		xs, k := xsktest.New(s.t, s.Memory(), s.UplinkRegion(0, q), xsk.Options{})
		s.Must(s.AddUplink(0, q, xs))
		queues = append(queues, k)
	}
	s.UseQueues(0, n)
	return queues
}

func TestOnlyAWorkerWithoutAQueueHandsOffFramesForAnUplink(t *testing.T) {
	const workers = 4
	for _, n := range []int{1, 3, 4, 6} {
		t.Run(fmt.Sprint(n, " queues"), func(t *testing.T) {
			s := newStepped(t, workers)
			queues := s.widenUplink(n)
			for w := range workers {
				p := s.port(w)
				for flow := range uint16(16) {
					s.passes("to the uplink", p.queues[0], queues[w%n], UDPFrame(MACD, p.mac, false, flow, 30), 1)
				}
				if handed := s.workers[w].handoffCount; (handed == 0) != (w < n) {
					t.Errorf("worker %d handed %d frames over", w, handed)
				}
			}
		})
	}
}

func TestEachUplinkIsSentToByAWorkerWithOneOfItsQueues(t *testing.T) {
	s := newStepped(t, 3)
	for uplink, want := range [][]int{{0, 1, 0}, {1, 1, 2}} {
		s.UseQueues(uplink, 2)
		for worker := range want {
			if got := s.uplinkSender(uplink, worker); got != want[worker] {
				t.Errorf("uplink %d: worker %d sends through worker %d, want %d", uplink, worker, got, want[worker])
			}
		}
	}
}

func TestEachOfManyQueuesReceivesABurst(t *testing.T) {
	s := newStepped(t, 2)
	p := s.port(0)
	frame := Outer(t, UDPFrame(p.mac, MACD, false, 7, 30), nil, uint32(Red), 7)
	for q, k := range s.widenUplink(256) {
		s.passes(fmt.Sprint("from queue ", q), k, p.queues[0], frame, 200)
	}
}
