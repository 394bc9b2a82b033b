// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"sync"

	"picot.dev/picot/internal/model"
)

// Feed is the queue that brings the learner the changes of the cluster's bindings and the results of its own
// writes. Create it first, and pass it to both its producers and the Learner.
//
// Adding a message never blocks. The queue is still bounded, because a binding's new state replaces its
// queued state, and each write has at most one result.
type Feed struct {
	ready chan struct{} // Feed.Add signals this channel to wake the learner's goroutine

	mu       sync.Mutex
	messages []*model.Feedback
	// latest points to each binding's queued update, so that a newer update of the same binding can
	// overwrite it instead of growing the queue.
	latest map[model.Key]*model.Feedback
}

// NewFeed returns an empty Feed.
func NewFeed() *Feed {
	return &Feed{ready: make(chan struct{}, 1), latest: map[model.Key]*model.Feedback{}}
}

// Add queues a message. It never blocks, and any goroutine may call it.
func (f *Feed) Add(m model.Feedback) {
	defer poke(f.ready)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch queued := f.latest[m.Key]; {
	case m.Kind == model.WriteDone:
		// The message m is the result of a write, and the binding's later updates must be queued behind it.
		// So forget the binding's queued update: a later update would otherwise overwrite that one, and
		// arrive before m.
		delete(f.latest, m.Key)
	case m.Kind == model.ServerRestored:
		// Normally a new update of a binding overwrites the queued one, and takes its place in the queue. It
		// would then overtake this ServerRestored message. To prevent that, forget which updates are queued.
		clear(f.latest)
	case queued == nil:
		f.latest[m.Key] = &m
	default:
		if m.Kind == model.BindingGone {
			// Clear the UID in the deletion, so that the deletion matches any binding with this key. The
			// deletion replaces a queued update, which the learner will never see. If that update had a new
			// UID, the learner would not recognize the UID in the deletion.
			m.Binding = &model.Binding{}
		}
		*queued = m
		return
	}
	f.messages = append(f.messages, &m)
}

// take removes and returns all queued messages, oldest first.
func (f *Feed) take() []*model.Feedback {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := f.messages
	if len(all) > 0 {
		f.messages = nil
		f.latest = map[model.Key]*model.Feedback{}
	}
	return all
}
