// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"sync/atomic"

	"golang.org/x/sys/unix"
)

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

// waitHeld makes a worker of the new agent wait during a takeover, until Engine.release allows it to forward
// frames. Meanwhile it runs the functions that other goroutines send to the worker.
//
// It waits in poll(2), so that the kernel wakes the thread directly. A wake-up through the Go scheduler would
// involve two more threads.
func (w *worker) waitHeld() {
	w.sleeping.Store(true)
	wake := []unix.PollFd{{Fd: int32(w.wakefd), Events: unix.POLLIN}}
	for w.eng.life.in(held) {
		if !w.pending.Load() {
			_, _ = unix.Poll(wake, -1)
			var b [8]byte
			// Reset the worker's wake-up eventfd. If a signal rather than a wake-up ended the wait, there is
			// nothing to read, and the error is harmless.
			_, _ = unix.Read(w.wakefd, b[:])
		}
		w.runCommands()
	}
	w.sleeping.Store(false)
	w.eng.life.began <- monotonic()
}

// monotonic returns CLOCK_MONOTONIC in nanoseconds, which is comparable between processes.
func monotonic() int64 {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) != nil {
		return 0 // reading CLOCK_MONOTONIC cannot fail
	}
	return t.Nano()
}
