// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/xsk"
)

// This file decides whether a worker polls or sleeps after a round without frames.

const (
	// idleTick is the longest time that a worker sleeps while work is pending. It must wake regularly then,
	// because epoll reports neither sent frames nor that a device is up again.
	idleTick = 10 * time.Millisecond
	// restTick replaces idleTick once a worker has received no frame for the duration restAfter. The longer
	// sleep saves CPU time, because each wake-up also wakes the Go runtime's monitor thread.
	restTick  = 50 * time.Millisecond
	restAfter = time.Second
	// kickTick is the longest sleep while frames wait in a tx ring that the kernel did not drain (EAGAIN). No
	// event signals when the kernel can send again.
	kickTick = time.Millisecond
)

// quietTick is the sleep of a worker for which nothing is pending. The worker then wakes only to show the agent
// that it does not hang.
const quietTick = 2 * time.Second

// spinFor is how long a worker polls for an answer before it sleeps. It is short because, on a busy CPU, the
// scheduler is slower to wake a thread that has used much CPU time.
const spinFor = 30 * time.Microsecond

// workerIdle decides whether a worker without frames polls or sleeps. Times are monotonic.
type workerIdle struct {
	sentToPort bool  // true if the worker's last frame went to a local port, and not to another node
	bulkUntil  int64 // the time until which the worker counts as carrying batches or long packets
	idleSince  int64 // the time at which the worker ran out of frames, or 0 while it has some
	spinUntil  int64 // the time until which the worker polls
}

// rest polls or sleeps after a round without frames. Only a local port can answer within spinFor. The worker does
// not poll between batches or long packets either, because their senders and receivers need the CPU more.
//
// Longer polling, with or without yielding, is slower beside busy pods. Test:
// TestWorkerPollsOnlyAfterADeliveryToALocalPort.
func (w *worker) rest(now int64) {
	switch {
	case w.idleSince == 0:
		w.idleSince = now
		w.spinUntil = now
		if w.sentToPort && now > w.bulkUntil {
			w.spinUntil += int64(spinFor)
		}
		w.sentToPort = false
	case now < w.spinUntil:
		w.pollIdle()
	default:
		w.sleep(w.tickAfter(time.Duration(now - w.idleSince)))
	}
}

// tickAfter returns how long a worker may sleep that has received no frame for the duration idle. The first sleep
// is always short, so that a worker with traffic does not check all its sockets before each sleep.
func (w *worker) tickAfter(idle time.Duration) time.Duration {
	switch {
	case idle >= idleTick && w.quiet():
		return quietTick
	case idle < restAfter:
		return idleTick
	default:
		return restTick
	}
}

// quiet reports whether epoll will report the worker's next work: the worker polls no socket, has no frame in
// flight or half received, and all its sockets have their receive buffers.
func (w *worker) quiet() bool {
	if len(w.active) > 0 || len(w.sending) > 0 || len(w.queues.socks) > 0 || w.walk.HasCopies() {
		return false
	}
	if u := w.udp.unpacker; u != nil && !u.Empty() {
		return false // the worker's ticks age the fragments
	}
	for _, k := range w.socks {
		if k != nil && k.is(anyXDP) && k.quota.LacksShare() {
			return false
		}
	}
	return true
}

// In polling mode (Config.Polling) a worker never sleeps. It still finds the frames of idle sockets with
// epoll, so that one system call covers any number of idle ports and the UDP transport.
//
// A polling worker keeps the default priority. With a raised one it would leave almost no time to other
// threads on its CPU, which include the kernel's thread that receives frames under load (ksoftirqd).
//
// Reading the rings of the last active ports instead of asking epoll is not measurably faster. The Go runtime still
// preempts a polling worker every 10 to 20 ms. Polling saves only the wake-up, so a ping still takes longer than over a
// bridge: the veth copies the frame and runs the XDP program, the worker finds the frame and decides, and the AF_XDP
// socket sends it. The benchmark "ping" compares the round-trip time with and without polling.
//
// picot does not use the kernel's busy polling (SO_BUSY_POLL), which runs a device's receive function (NAPI) in the
// reader's system call. A veth runs that function, and the XDP program in it, at once on the sender's CPU, so nothing
// is left to poll. On Linux 7.3 a socket on a veth does not even get a NAPI ID. A card stops its interrupts for a busy
// poller only if napi_defer_hard_irqs and gro_flush_timeout are set. Those settings delay the node's own traffic too,
// and belong to the node's owner. The gain on a physical card has not been measured.

// spin is called by a polling worker that found no frame. It lets any other thread that waits for this CPU
// run first, such as a worker of the new agent during a takeover. It then asks epoll for new frames.
func (w *worker) spin() {
	// Both system calls bypass the Go scheduler. Otherwise the runtime's monitor thread would often find this
	// thread in a system call, and would then wake up thousands of times per second.
	_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // sched_yield(2) cannot fail
	w.pollIdle()
}

// sleep waits in epoll for at most tick. It checks for work once more after setting the sleeping flag, so
// that no wake-up is lost.
func (w *worker) sleep(tick time.Duration) {
	if w.hasBlocked() {
		w.awaitReturns()
		return
	}
	for _, k := range w.active {
		w.watch(k)
	}
	w.sleeping.Store(true)
	defer w.sleeping.Store(false)
	if w.hasWork() {
		return
	}
	w.snapshotInUse.Store(offline)
	began := w.eng.clock()
	w.waitEvents(int(w.sleepLimit(tick) / time.Millisecond))
	w.queues.Slept(began, w.eng.clock())
	w.snapshotInUse.Store(online)
}

// sleepLimit returns how long the worker may sleep: tick, or kickTick while frames wait in a tx ring or a queue. The
// same holds while an uplink is sending many frames, because their senders are charged until the worker frees them.
func (w *worker) sleepLimit(tick time.Duration) time.Duration {
	if len(w.queues.socks) > 0 {
		return kickTick
	}
	for _, k := range w.sending {
		if k.backlogged() {
			return kickTick
		}
	}
	return tick
}

func (w *worker) hasWork() bool {
	if w.pending.Load() {
		return true
	}
	for _, r := range w.in {
		if r != nil && r.Len() > 0 {
			return true
		}
	}
	return false
}

// awaitReturns sleeps until another worker returns chunks, or for at most pauseFor. It cannot sleep in epoll, which would
// at once report the frames in a blocked socket.
func (w *worker) awaitReturns() {
	w.sleeping.Store(true)
	if !w.hasWork() && !w.chunks.HasReturns() {
		wake := [1]unix.PollFd{{Fd: int32(w.wakefd), Events: unix.POLLIN}}
		pause := unix.NsecToTimespec(int64(pauseFor))
		began := w.eng.clock()
		_, _ = unix.Ppoll(wake[:], &pause, nil) // ignore errors: a signal only shortens the sleep
		w.queues.Slept(began, w.eng.clock())
	}
	w.sleeping.Store(false)
	w.waitEvents(0) // this also resets w.wakefd
}

// Workers use epoll to find idle sockets that receive frames again. While epoll watches a socket, the kernel
// makes a wake-up call for every frame that the socket sends (sock_wfree in net/core/sock.c), which adds
// about a tenth to the cost of sending. So a worker removes a busy socket from epoll and polls it in every
// round. It adds the socket again when the socket becomes idle or the worker sleeps; epoll then reports any
// frames that arrived in between. The socket of an af_packet port stays in epoll, because polling it would take
// a system call.

// hotFrames is the number of frames after which a worker removes a socket from epoll. Removing the socket and
// adding it again later takes two epoll_ctl calls. Spread over this many frames, their cost is negligible.
const hotFrames = 1024

// watch adds k to the worker's epoll set and reports whether epoll now watches it.
func (w *worker) watch(k *sock) bool {
	if k.watched {
		return true
	}
	fd := k.xs.FD()
	if fd < 0 {
		return false
	}
	ev := unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLET, Fd: int32(k.slot)}
	if err := unix.EpollCtl(w.epfd, unix.EPOLL_CTL_ADD, fd, &ev); err != nil {
		return false // epoll refused the socket, so the caller must keep polling it
	}
	k.watched = true
	w.watching++
	k.watchedFrames = 0
	return true
}

// noteTraffic records that socket k received or sent n frames. After hotFrames frames it removes the socket
// from epoll, because being watched by epoll slows down sending. The worker then polls the socket directly.
func (w *worker) noteTraffic(k *sock, n int) {
	k.last = w.walk.Now
	k.watchedFrames += n
	if k.watchedFrames < hotFrames || !k.watched || !k.is(anyXDP) {
		return
	}
	if err := unix.EpollCtl(w.epfd, unix.EPOLL_CTL_DEL, k.xs.FD(), nil); err != nil {
		k.watchedFrames = 0
		return
	}
	k.watched = false
	w.watching--
	w.activate(k)
}

// An epoll event carries the index of a socket in worker.socks, or one of these values.
const (
	wakeEvent = -1 // another thread has woken the worker
	udpEvent  = -2 // the worker's first lane of the UDP transport has packets; its other lanes have the lower values
)

// packetEvent in the field Pad marks the event of a packet socket beside an rx ring.
const packetEvent = 1

// waitEvents waits in epoll for at most timeout milliseconds, and activates the sockets that have frames.
func (w *worker) waitEvents(timeout int) {
	n, err := unix.EpollWait(w.epfd, w.events, timeout)
	if err != nil {
		return // a signal interrupted epoll_wait (EINTR); the worker's loop will call it again
	}
	w.handleEvents(n)
}

// handleEvents handles the first n elements of w.events, which epoll has just filled.
func (w *worker) handleEvents(n int) {
	for _, e := range w.events[:n] {
		switch {
		case e.Fd == wakeEvent:
			var b [8]byte
			_, _ = unix.Read(w.wakefd, b[:])
		case e.Fd <= udpEvent:
			w.activate(w.udp.lanes[udpEvent-e.Fd])
		case e.Pad == packetEvent:
			w.socks[e.Fd].packetReadable = true
			w.activate(w.socks[e.Fd])
		default:
			w.activate(w.socks[e.Fd])
		}
	}
}

// pollIdle asks epoll, without blocking, which idle sockets have received frames, and resumes polling them.
// It skips the system call if epoll watches no socket. In that case epoll could only report a wake-up, and
// this worker is already awake.
func (w *worker) pollIdle() {
	w.looked = w.walk.Now
	if w.watching > 0 {
		w.handleEvents(xsk.ReadyEvents(w.epfd, w.events))
	}
}
