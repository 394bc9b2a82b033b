// SPDX-License-Identifier: Apache-2.0

package fastpath

import "golang.org/x/sys/unix"

// do runs f on the worker's thread between two iterations of its loop, and waits until f returns.
func (w *worker) do(f func()) {
	done := make(chan struct{})
	w.post(func() {
		f()
		close(done)
	})
	<-done
}

// post queues f to run on the worker's thread between two iterations of its loop, and does not wait.
func (w *worker) post(f func()) {
	w.mu.Lock()
	w.queue = append(w.queue, f)
	w.pending.Store(true)
	w.mu.Unlock()
	w.wake()
}

// wake interrupts the worker's sleep. Any goroutine may call it.
func (w *worker) wake() {
	if w.sleeping.Load() {
		one := [8]byte{1} // writing any 8-byte value other than zero to the eventfd wakes the worker
		_, _ = unix.Write(w.wakefd, one[:])
	}
}

func (w *worker) runCommands() {
	w.mu.Lock()
	queue := w.queue
	w.queue = nil
	w.pending.Store(false)
	w.mu.Unlock()
	for _, f := range queue {
		f()
		w.publishHandoffs()
	}
}
