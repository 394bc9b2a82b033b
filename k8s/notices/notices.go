// SPDX-License-Identifier: Apache-2.0

// Package notices tells the other nodes that a VM has migrated to this node, so that traffic does not wait for the API
// server. It sends each notice at once, and repeats it within a rate limit for as long as the move is in effect.
//
// Package source decides which moves are in effect, and applies the notices of other nodes.
//
// docs/guides/migrate-vm.md lists the cases in which traffic still waits for the API server. Three more are rare:
//
//   - Another agent restarts while it cannot reach the API server. Until it can, it keeps the entries of its checkpoint,
//     also those that came from a notice. If the migration fails meanwhile, that node does not return to the source.
//   - The watch shows the move before the first notice arrives. The learned MACs then wait for their own writes.
//   - The target is cut off from the API server when the source's pod ends, so the source's node releases the VM's
//     Neighbors. After a further migration in that time, other nodes follow only when the move is stored.
package notices

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/source"
)

const (
	// repeatEvery is the time between two notices of a move. The rate limit can extend it to maxPause, which must be
	// less than [source.NoticeLifetime].
	repeatEvery, maxPause = 500 * time.Millisecond, 2 * time.Second

	// A node sends at most noticeRate notices per second, where each receiver counts. Repeats leave half of
	// noticeBurst to new moves. A small cluster counts as minReceivers nodes, which limits what one node receives.
	noticeRate, noticeBurst = 5000, 20_000
	minReceivers            = 25
)

// Options connects a Sender to the rest of the agent. All fields are required.
type Options struct {
	// Moves returns the moves to this node that are in effect.
	Moves func() []source.OwnMove
	// Nodes returns the number of nodes in the cluster.
	Nodes func() int
	// Send sends one notice to all other nodes. It must not block.
	Send func(model.Move)
}

// Sender sends the notices of one node. It is safe for concurrent use.
type Sender struct {
	o       Options
	started chan struct{} // signalled when a move has started

	mu    sync.Mutex
	limit *rate.Limiter
	sent  map[model.Move]time.Time // when the last notice of each move was sent
}

// NewSender returns a Sender, which repeats no notice until Run is called.
func NewSender(o Options) *Sender {
	return &Sender{
		o:       o,
		started: make(chan struct{}, 1),
		limit:   rate.NewLimiter(noticeRate, noticeBurst),
		sent:    map[model.Move]time.Time{},
	}
}

// Announce sends the first notice of a move that [source.Source.StartMove] has returned. It does not block.
func (s *Sender) Announce(m model.Move) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.send(m, s.receivers(), 0)
	select {
	case s.started <- struct{}{}:
	default:
	}
}

// Run repeats the notices until ctx ends.
func (s *Sender) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.started:
		}
		for remain := true; remain && retry.Sleep(ctx, repeatEvery); {
			remain = s.repeat()
		}
	}
}

// repeat sends the notices again. It reports whether any move is still in effect.
func (s *Sender) repeat() (remain bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	moves := s.o.Moves()
	receivers := s.receivers()
	sent := make(map[model.Move]time.Time, len(moves))
	for _, m := range moves {
		sent[m.Move] = s.sent[m.Move]
	}
	s.sent = sent

	// A notice that is repeated too rarely would expire and return again and again. So if the rate limit is too low
	// for all moves, the least urgent ones get no repeats.
	slices.SortFunc(moves, byUrgency)
	repeated := moves[:min(len(moves), int(noticeRate*maxPause.Seconds())/receivers)]
	slices.SortFunc(repeated, func(a, b source.OwnMove) int { return sent[a.Move].Compare(sent[b.Move]) })
	for _, m := range repeated {
		s.send(m.Move, receivers, noticeBurst/2)
	}
	return len(moves) > 0
}

// byUrgency orders the moves that are not stored yet before the others, and then the newest first.
func byUrgency(a, b source.OwnMove) int {
	switch {
	case a.Stored == b.Stored:
		return cmp.Or(b.Until.Compare(a.Until), cmp.Compare(a.Key.String(), b.Key.String()))
	case a.Stored:
		return 1
	}
	return -1
}

// receivers returns how often one notice counts in the rate limit.
func (s *Sender) receivers() int { return max(s.o.Nodes(), minReceivers) }

// send sends the notice of m, unless the rate limit would then allow fewer further notices than the reserve. The
// caller must hold s.mu.
func (s *Sender) send(m model.Move, receivers, reserve int) {
	if s.limit.Tokens() >= float64(receivers+reserve) && s.limit.AllowN(time.Now(), receivers) {
		s.sent[m] = time.Now()
		s.o.Send(m)
	}
}
