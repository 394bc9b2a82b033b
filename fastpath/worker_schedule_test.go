// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	. "picot.dev/picot/fastpath/walk/walktest"
)

// onSend simulates a slow uplink: each system call advances the clock by perFrame for each frame that it sends. onSend
// also passes the sent frames to f.
func (s *stepped) onSend(perFrame time.Duration, f func(sent [][]byte)) {
	peer := s.uplink.Peer()
	kick := peer.OnKick
	peer.OnKick = func() unix.Errno {
		errno, sent := kick(), s.uplink.Sent()
		s.time.advance(perFrame * time.Duration(len(sent)))
		f(sent)
		return errno
	}
}

func TestQuietPortWaitsForOneTurnHoweverManyPortsAreBusy(t *testing.T) {
	const long, short = 1000, 30
	for busy := 1; busy <= 3; busy++ {
		s := newStepped(t, 1)
		quiet := s.port(0)
		for range busy {
			p := s.port(0)
			offer(p.queues[0], p.frame(MACD, long), 2*burst)
		}
		// The quiet port's frame arrives after the worker has served each busy port once.
		var lengths []int
		arrival := 0
		s.onSend(lookEvery/minBatch, func(sent [][]byte) {
			for _, f := range sent {
				lengths = append(lengths, len(f))
			}
			if arrival == 0 && len(lengths) > busy*batch {
				arrival = len(lengths)
				offer(quiet.queues[0], quiet.frame(MACD, short), 1)
			}
		})
		s.run()
		if at := slices.IndexFunc(lengths, func(n int) bool { return n < long }); at < arrival || at-arrival > batch {
			t.Errorf("%d busy ports: the frame arrived after %d others, and was sent after %d", busy, arrival, at)
		}
		if len(lengths) != busy*2*burst+1 {
			t.Errorf("%d busy ports: %d frames were sent", busy, len(lengths))
		}
	}
}

// A bulk flow is not busy while the worker keeps up with it, but each of its turns is long.
func TestIdleSocketPassesPortsWhoseTurnsEmptyThem(t *testing.T) {
	const perTurn = batch / 2
	s := newStepped(t, 1)
	node2 := useUDP(t, s.Engine, s.Node)
	s.SetNode2(9200) // the bulk flows leave through the slow uplink
	receiver := s.port(0)
	for range 3 {
		p := s.port(0)
		offer(p.queues[0], p.frame(MACD, 1000), perTurn)
	}
	sent, waitedFor := 0, 0
	s.onSend(lookEvery/minBatch, func(frames [][]byte) {
		if sent == 0 {
			node2.send(ownPort, node2.datagram(Red, UDPFrame(receiver.mac, MACD, false, 1, 30)))
		}
		sent += len(frames)
	})
	peer := receiver.queues[0].Peer()
	kick := peer.OnKick
	peer.OnKick = func() unix.Errno {
		waitedFor = sent
		return kick()
	}
	s.run()
	s.workers[0].pollIdle() // as the worker's loop does after a round
	s.run()
	if waitedFor != perTurn {
		t.Errorf("the frame arrived during the first %d of %d frames, and was sent after %d", perTurn, sent, waitedFor)
	}
}

func TestQueuesOfAPortShareOneBurst(t *testing.T) {
	for _, queues := range []int{1, 2, 8} {
		t.Run(fmt.Sprint(queues), func(t *testing.T) {
			s := newStepped(t, 2)
			p := s.port(0)
			for len(p.queues) < queues {
				s.addQueue(p, 0)
			}
			for _, k := range p.queues {
				offer(k, p.frame(MACUnknown, 30), burst)
			}
			s.workers[0].loadSnapshot()
			if got := s.workers[0].round(); got != burst {
				t.Errorf("the worker took %d frames in one round, want %d", got, burst)
			}
		})
	}
}

func TestQuietFlowFromAnotherNodePassesBulkFlows(t *testing.T) {
	const bulkLanes, quietLane = 4, 9
	r := newStillRig(t, Config{Workers: 1, ChunksPerShard: 2432})
	p := useUDP(t, r.Engine, r.Node)
	r.publish()
	capture, err := r.StartCapture(ledger.CaptureOptions{Device: ledger.UplinkDevice(r.UDPUplink())})
	r.Must(err)
	defer r.EndCapture(capture)
	bulk := Outer(t, UDPFrame(MACA, MACD, false, 1, 1000), nil, uint32(Red), 7)
	quiet := Outer(t, UDPFrame(MACB, MACD, false, 2, 30), nil, uint32(Red), 7)
	r.paused(func() {
		for i := range bulkLanes * burst {
			p.send(ownPort, seal(p.session, i%bulkLanes, bulk))
		}
		p.send(ownPort, seal(p.session, quietLane, quiet))
	})
	for i, c := range drained(t, capture, bulkLanes*burst+1) {
		if len(c.data) != len(quiet) {
			continue
		}
		if i > bulkLanes*batch {
			t.Errorf("the quiet frame waited for %d others, want at most one turn of each bulk flow", i)
		}
		return
	}
	t.Error("the quiet frame was lost")
}
