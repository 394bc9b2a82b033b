// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// phase is the stage of an engine's lifecycle.
//
//	New ───── stopped ── Start ─┬─ running ── Stop, or Freeze and Leave ─┬─ stopped
//	Prepare ─ held ───┬─ Adopt ─┘                                        │
//	                  └─ Abandon ────────────────────────────────────────┘
type phase int32

const (
	// stopped means that no worker threads exist. Functions that would run on a worker's thread then run on
	// the caller's goroutine.
	stopped phase = iota
	// The phase "held" applies to a new process during a takeover. Its worker threads exist but do not
	// forward, because the old process still uses the sockets.
	held
	running
)

// lifecycle holds an engine's phase (stopped, held or running), and the state that is needed to start and
// stop its workers.
type lifecycle struct {
	phase atomic.Int32
	// After a takeover, each worker sends on the channel "began" the monotonic time at which it started to
	// forward. The channel is nil unless the engine takes over from an old process.
	began chan int64
	thaw  func()        // resumes the workers after Freeze
	ended chan struct{} // a channel that is closed when all worker threads have ended
}

func (l *lifecycle) in(p phase) bool { return l.phase.Load() == int32(p) }
func (l *lifecycle) enter(p phase)   { l.phase.Store(int32(p)) }

// awaitEnd waits until all worker threads have ended. The caller must have asked them to stop.
func (l *lifecycle) awaitEnd() {
	<-l.ended
	l.enter(stopped)
}

// Start starts all workers. If one cannot start, Start stops the others and returns the error.
func (e *Engine) Start() error {
	err := e.launch()
	if err == nil {
		e.life.enter(running)
		e.startHandshakes()
	}
	return err
}

func (e *Engine) launch() error {
	ready := make([]chan error, len(e.workers))
	ended := make(chan struct{}, len(e.workers))
	for i, w := range e.workers {
		ready[i] = make(chan error, 1)
		go func() {
			offMainThread(func() { w.run(ready[i]) })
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
		// During a takeover, leave the workers that have already started running. The caller stops them with
		// Engine.Abandon.
		return err
	}
	for _, w := range launched {
		w.do(func() { w.stop = true })
	}
	e.life.awaitEnd()
	return err
}

// Stop closes all sockets, stops the workers and frees the memory. A port whose XDP program stays attached
// then drops all frames.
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
	e.stopHandshakes()
	err := unix.Close(e.outside.stopfd)
	for _, w := range e.workers {
		err = errors.Join(err, unix.Close(w.epfd), unix.Close(w.wakefd))
	}
	e.outside.mu.Lock()
	defer e.outside.mu.Unlock()
	for _, s := range e.udp {
		err = errors.Join(err, s.Close())
	}
	return errors.Join(err, e.queues.pool.Close(), e.mem.Close())
}

// offMainThread runs f on any thread but the main thread, whose name ps shows as that of the process.
func offMainThread(f func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Gettid() != unix.Getpid() {
		f()
		return
	}
	var other sync.WaitGroup
	other.Go(f)
	other.Wait()
}

// runOn runs f on w's thread and waits for it. If the workers are not running, it calls f directly.
func (e *Engine) runOn(w *worker, f func()) {
	if e.life.in(running) {
		w.do(f)
		return
	}
	f()
}

// paused runs f while all workers are paused between two iterations of their loops.
func (e *Engine) paused(f func()) {
	resume := e.pause()
	f()
	resume()
}

// pause stops every worker between two iterations of its loop, until resume is called. In the meantime the
// caller must not ask a worker to run a function.
func (e *Engine) pause() (resume func()) { return e.pauseThen(func() {}) }

// pauseThen pauses all workers, as the method pause does, and then calls f. f runs on the thread of the
// worker that stopped last.
func (e *Engine) pauseThen(f func()) (resume func()) {
	if !e.life.in(running) {
		f()
		return func() {}
	}
	var left atomic.Int32
	left.Store(int32(len(e.workers)))
	paused := make(chan struct{})
	again := make(chan struct{})
	for _, w := range e.workers {
		w.post(func() {
			if left.Add(-1) == 0 {
				f()
				close(paused)
			}
			<-again
		})
	}
	<-paused
	return func() { close(again) }
}

// hold keeps the workers from forwarding until Engine.release is called. Meanwhile they still run
// the functions that are queued with worker.post. Call it during a takeover, before the worker threads start.
func (e *Engine) hold() {
	e.life.began = make(chan int64, len(e.workers))
	e.life.enter(held)
}

// release lets the workers start forwarding after Engine.hold has kept them waiting. Any goroutine may call
// it.
func (e *Engine) release() {
	e.life.enter(running)
	for _, w := range e.workers {
		w.wake()
	}
}

// monotonic returns CLOCK_MONOTONIC in nanoseconds, which is comparable between processes.
func monotonic() int64 {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) != nil {
		return 0 // reading CLOCK_MONOTONIC cannot fail
	}
	return t.Nano()
}
