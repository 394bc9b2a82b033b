// SPDX-License-Identifier: Apache-2.0

package notices

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/source"
)

// rig is a running Sender with its inputs and its output.
type rig struct {
	sender *Sender

	mu    sync.Mutex
	moves []source.OwnMove
	sent  []model.Move
}

func inRig(t *testing.T, nodes int, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{}
		r.sender = NewSender(Options{
			Moves: func() (moves []source.OwnMove) {
				r.locked(func() { moves = slices.Clone(r.moves) })
				return moves
			},
			Nodes: func() int { return nodes },
			Send:  func(m model.Move) { r.locked(func() { r.sent = append(r.sent, m) }) },
		})
		go r.sender.Run(t.Context())
		test(t, r)
	})
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// arrive starts the move of the VM with the given number.
func (r *rig) arrive(vm byte, stored bool) model.Move {
	m := model.Move{Key: model.MACKey("red", packet.MAC{2, 0, 0, 0, 0, vm}), Node: "n1", Count: 1}
	own := source.OwnMove{Move: m, Stored: stored, Until: time.Now().Add(time.Hour)}
	r.locked(func() { r.moves = append(r.moves, own) })
	r.sender.Announce(m)
	return m
}

// sentWithin waits, and returns the notices that were sent since the last call.
func (r *rig) sentWithin(d time.Duration) (sent []model.Move) {
	time.Sleep(d)
	synctest.Wait()
	r.locked(func() { sent, r.sent = r.sent, nil })
	return sent
}

func TestNoticeIsRepeatedUntilItsMoveEnds(t *testing.T) {
	inRig(t, 3, func(t *testing.T, r *rig) {
		for vm := range byte(2) {
			r.arrive(vm, false)
			if n := len(r.sentWithin(0)); n != 1 {
				t.Errorf("the node has sent %d notices at once, want 1", n)
			}
			if n := len(r.sentWithin(time.Minute)); n != int(time.Minute/repeatEvery) {
				t.Errorf("the node has sent %d notices in a minute", n)
			}
			r.locked(func() { r.moves = nil })
			if n := len(r.sentWithin(time.Minute)); n > 0 {
				t.Errorf("the node has sent %d notices after the end", n)
			}
			if n := len(r.sender.sent); n > 0 {
				t.Errorf("the Sender still remembers %d moves", n)
			}
		}
	})
}

func TestNoticesAreLimitedAndRepeatedInTimeOrNotAtAll(t *testing.T) {
	const nodes, vms = 500, 40
	const repeatable = 20
	inRig(t, nodes, func(t *testing.T, r *rig) {
		unstored := r.arrive(vms, false)
		time.Sleep(time.Millisecond)
		for vm := range byte(vms) {
			r.arrive(vm, true)
		}
		if n := len(r.sentWithin(time.Minute)) * nodes; n > 60*noticeRate+noticeBurst {
			t.Errorf("the node has sent %d packets in a minute", n)
		}
		var before map[model.Move]bool
		for range 10 {
			repeated := map[model.Move]bool{}
			for _, m := range r.sentWithin(source.NoticeLifetime - repeatEvery) {
				repeated[m] = true
			}
			if len(repeated) != repeatable || (before != nil && !maps.Equal(before, repeated)) {
				t.Fatalf("the node has repeated %d moves within a notice's lifetime, want always the same %d", len(repeated), repeatable)
			}
			if !repeated[unstored] {
				t.Fatal("the only move that is not stored gets no repeats")
			}
			before = repeated
		}
		r.arrive(99, false)
		if n := len(r.sentWithin(0)); n != 1 {
			t.Errorf("the node has sent %d notices for a new move, want 1", n)
		}
	})
}
