// SPDX-License-Identifier: Apache-2.0

package xsk

import "golang.org/x/sys/unix"

// The kernel's documentation does not describe the following cases. The list applies to Linux 6.18 with veth, copy mode
// and native XDP. A test on real devices checks each case, so a kernel that differs is noticed.
//
//   - One sendto sends 32 descriptors, or the budget of the option XDP_MAX_TX_SKB_BUDGET, and returns EAGAIN if more
//     remain. So measure progress by TXQueued and not by the errno, and kick again (TestKickBudgetAndRekick).
//   - If the completion ring is full, sendto returns EAGAIN and sends nothing. Read the completions, and then kick
//     (TestKickAgainOnFullCompletionRing).
//   - It does the same if packets in flight fill SO_SNDBUF. So that buffer is sized for one chunk per TX entry
//     (TestSendBufferBoundsPacketsInFlight).
//   - If the peer is down, sendto returns EBUSY and consumes one frame. Count the frame, and stop if the device has no
//     carrier (TestKickBusyDropsOneAndCompletesIt).
//   - It returns ENETDOWN while the device is down, and works again afterwards. The worker marks the port as down
//     (TestKickDownAndUpAgain).
//   - It returns ENXIO after the device is deleted. The agent closes the port (TestKickGoneAfterDeletion).
//   - XDP_PKT_CONTD in a wrong place joins two frames. So it is rejected unless multi-buffer was negotiated
//     (TestMultiBuffer, TestWithoutMultiBuffer).
//   - A completion has the exact address that was sent. Round it down with Addr.Chunk (TestShardAndWholeTogether).
//   - A completion arrives when the packet is freed, which a traffic shaper can delay. Allow for that delay in the
//     number of chunks (TestCompletionWhenPacketIsFreed).
//   - Such a packet, and rings that are still mapped, keep the queue busy after close. So Close unmaps first, and Open
//     waits and retries (TestOpenBusyQueue, TestReopenSameQueue).
//   - bind can be repeated after EBUSY or a rejected XDP_ZEROCOPY, so Open retries with the same socket
//     (TestOpenWaitsForQueue, TestZeroCopyFallsBackToCopy).
//   - poll does not wake up when the link goes down or is deleted. Use a timeout and the link monitor
//     (TestPollIsDeafToLinkDown).
//   - Another process can map the rings of a bound socket again, so an upgrade passes the descriptor
//     (TestFromFDCarriesOn).
//   - A frame of more than MAX_SKB_FRAGS fragments is not sent, but completed, so no chunk is lost
//     (TestTooManyFragmentsAreCompleted).
//   - Without a free chunk a frame counts in rx_dropped and rx_fill_ring_empty_descs, and with a full RX ring only in
//     rx_ring_full. So add rx_dropped and rx_ring_full (TestStatsCountEveryLoss).
//   - In copy mode NEED_WAKEUP is always set for TX, and never for the fill ring. So kick once per batch
//     (TestNeedWakeup).
//
// Linux 6.12 differs in two ways. It updates the TX ring's consumer index late, so a worker also counts completions as
// progress. That kernel also loses the chunks of a frame with too many fragments, which the maximum MTU prevents.

// KickResult classifies the errno of a Kick or WakeFill.
type KickResult uint8

const (
	// KickOK means that the call succeeded. Frames may still wait in the TX ring; see TXQueued.
	KickOK KickResult = iota
	// KickAgain (EAGAIN) means that the kernel stopped before it had sent all frames: it reached its limit
	// per call, or the completion ring, the send buffer or the device's queue is full. Call Complete and then
	// Kick again. If that makes no progress, retry later.
	KickAgain
	// KickBusy (EBUSY) means that the device dropped one frame, whose chunk the kernel returns on the
	// completion ring. Count the drop and call Kick again, unless the device has no carrier.
	KickBusy
	// KickDown (ENETDOWN) means that the device is administratively down. The socket works again once it is
	// up.
	KickDown
	// KickGone (ENXIO, EBADF) means that the device was deleted or the socket closed. Close the port.
	KickGone
	// KickPoisoned (EINVAL) means that the kernel rejects the socket's queue or the first frame in its TX ring,
	// so that no frame can leave. Close and reopen the socket.
	KickPoisoned
	// KickNoBufs (ENOBUFS, ENOMEM) means that the kernel had no memory for the packet. No frame is lost;
	// retry later.
	KickNoBufs
	// KickOther is any other errno; see Socket.Errno. Count it and handle it like KickAgain.
	KickOther
	// NumKickResults is the number of results, for an array of counters.
	NumKickResults
)

var kickNames = [NumKickResults]string{"ok", "again", "busy", "down", "gone", "poisoned", "no-bufs", "other"}

func (k KickResult) String() string {
	if k < NumKickResults {
		return kickNames[k]
	}
	return "invalid"
}

// classify maps the errnos of xsk_sendmsg and xsk_recvmsg (net/xdp/xsk.c) to results.
func classify(e unix.Errno) KickResult {
	switch e {
	case 0:
		return KickOK
	case unix.EAGAIN, unix.EINTR:
		return KickAgain
	case unix.EBUSY:
		return KickBusy
	case unix.ENETDOWN:
		return KickDown
	case unix.ENXIO, unix.EBADF:
		return KickGone
	case unix.EINVAL:
		return KickPoisoned
	case unix.ENOBUFS, unix.ENOMEM:
		return KickNoBufs
	}
	return KickOther
}

// Kick makes the kernel send the frames in the TX ring, at most Options.TXBudget of them, on the calling
// thread. It is one non-blocking sendto. It bypasses the Go scheduler, because the call is short and
// releasing the processor would cost more.
func (s *Socket) Kick() KickResult {
	s.errno = s.kernel.kick()
	return classify(s.errno)
}

// WakeFill makes the kernel check the fill ring again. It is one non-blocking recvfrom.
func (s *Socket) WakeFill() KickResult {
	s.errno = s.kernel.wakeFill()
	return classify(s.errno)
}

// Errno is the errno of the last Kick or WakeFill, 0 if it succeeded.
func (s *Socket) Errno() unix.Errno { return s.errno }
