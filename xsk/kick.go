// SPDX-License-Identifier: Apache-2.0

package xsk

import "golang.org/x/sys/unix"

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
