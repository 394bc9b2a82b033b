// SPDX-License-Identifier: Apache-2.0

package fastpath

import "golang.org/x/sys/unix"

// In polling mode (Config.Polling) a worker never sleeps. It still finds the frames of idle sockets with
// epoll, so that one system call covers any number of idle ports and the UDP transport.
//
// A polling worker keeps the default priority. With a raised one it would leave almost no time to other
// threads on its CPU, which include the kernel's thread that receives frames under load (ksoftirqd).

// spin is called by a polling worker that found no frame. It lets any other thread that waits for this CPU
// run first, such as a worker of the new agent during a takeover. It then asks epoll for new frames.
func (w *worker) spin() {
	// Both system calls bypass the Go scheduler. Otherwise the runtime's monitor thread would often find this
	// thread in a system call, and would then wake up thousands of times per second.
	_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // sched_yield(2) cannot fail
	w.pollIdle()
}
