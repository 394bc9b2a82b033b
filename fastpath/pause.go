// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// pause.go stops workers between two rounds, and holds them before the first one.

// paused runs f while no worker is in a round.
func (e *Engine) paused(f func()) {
	resume := e.pause()
	f()
	resume()
}

// pause stops every worker between two rounds until resume is called. Until
// then nothing may be asked of a worker.
func (e *Engine) pause() (resume func()) { return e.pauseThen(func() {}) }

// pauseThen is pause, and the worker that stops last runs f first.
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

// hold has the workers that are launched next wait, and do only what they are asked.
func (e *Engine) hold() {
	e.life.began = make(chan int64, len(e.workers))
	e.life.enter(held)
}

// release lets them go. Any goroutine.
func (e *Engine) release() {
	e.life.enter(running)
	for _, w := range e.workers {
		w.wake()
	}
}

// waitHeld waits in the kernel, which wakes the thread by itself: through the Go
// scheduler it would take two other threads.
func (w *worker) waitHeld() {
	w.sleeping.Store(true)
	wake := []unix.PollFd{{Fd: int32(w.wakefd), Events: unix.POLLIN}}
	for w.eng.life.in(held) {
		if !w.pending.Load() {
			_, _ = unix.Poll(wake, -1)
			var b [8]byte
			_, _ = unix.Read(w.wakefd, b[:]) // there is no count after a signal
		}
		w.runCommands()
	}
	w.sleeping.Store(false)
	w.eng.life.began <- monotonic()
}

// monotonic is a time that is the same for all processes, CLOCK_MONOTONIC in ns.
func monotonic() int64 {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) != nil {
		return 0 // it has no way to fail
	}
	return t.Nano()
}
