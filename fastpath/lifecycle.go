// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// phase is where an engine is in its life.
//
//	New ───── stopped ── Start ─┬─ running ── Stop, or Freeze and Leave ─┬─ stopped
//	Prepare ─ held ───┬─ Adopt ─┘                                        │
//	                  └─ Abandon ────────────────────────────────────────┘
type phase int32

const (
	stopped phase = iota // no worker threads: the control goroutine runs their commands
	held                 // the threads wait and run only commands: another process has the rings
	running
)

// lifecycle is an engine's phase and what is needed to leave it.
type lifecycle struct {
	phase atomic.Int32
	began chan int64    // when each worker left the phase held, by monotonic; nil: never held
	thaw  func()        // ends a Freeze
	ended chan struct{} // closed when all threads have ended
}

func (l *lifecycle) in(p phase) bool { return l.phase.Load() == int32(p) }
func (l *lifecycle) enter(p phase)   { l.phase.Store(int32(p)) }

// awaitEnd waits for workers that were asked to stop.
func (l *lifecycle) awaitEnd() {
	<-l.ended
	l.enter(stopped)
}

// Start starts the workers, or none: if one cannot run, those that could are
// ended before it returns.
func (e *Engine) Start() error {
	err := e.launch()
	if err == nil {
		e.life.enter(running)
	}
	return err
}

func (e *Engine) launch() error {
	ready := make([]chan error, len(e.workers))
	ended := make(chan struct{}, len(e.workers))
	for i, w := range e.workers {
		ready[i] = make(chan error, 1)
		go func() {
			w.run(ready[i])
			ended <- struct{}{}
		}()
	}
	go func() {
		for range e.workers {
			<-ended
		}
		close(e.life.ended)
	}()
	var err error
	var launched []*worker
	for i, w := range e.workers {
		if werr := <-ready[i]; werr != nil {
			err = errors.Join(err, fmt.Errorf("worker %d: %w", i, werr))
			continue
		}
		launched = append(launched, w)
	}
	if err == nil {
		return nil
	}
	if e.life.in(held) {
		return err // Abandon ends those that run
	}
	for _, w := range launched {
		w.do(func() { w.stop = true })
	}
	e.life.awaitEnd()
	return err
}

// Stop closes every socket, ends the workers and frees the memory. A port
// whose program stays attached then has an empty slot: closed.
func (e *Engine) Stop() error {
	_, err := e.remove(func(*sock) bool { return true })
	if e.life.in(running) {
		for _, w := range e.workers {
			w.do(func() { w.stop = true })
		}
		e.life.awaitEnd()
	}
	return errors.Join(err, e.close())
}

func (e *Engine) close() error {
	e.pages.stop()
	var err error
	for _, w := range e.workers {
		err = errors.Join(err, unix.Close(w.epfd), unix.Close(w.wakefd))
		if w.gso != nil {
			err = errors.Join(err, w.gso.Close())
		}
	}
	return errors.Join(err, e.mem.Close())
}
