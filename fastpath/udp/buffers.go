// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/xsk"
)

// A fast flow needs a deep receive buffer while its worker does not run, but such buffers for all lanes would take too
// much memory. So each lane has a small buffer, and each worker lends one more to its lanes by their recent traffic.
// The sizes are in bytes of kernel memory.
//
// Each lane has a socket of its own, so that the worker can serve quiet flows before bulk ones. Sixteen deep buffers
// would take 200 MiB.
const (
	laneBuffer = 1 << 20
	// sharedBuffer holds 100 ms of full-size datagrams at 50,000 per second.
	sharedBuffer = 12 << 20
	// pauseLoan is the least loan of every lane during an upgrade, when no worker can react to a new flow. The lane then
	// holds as many full-size datagrams as a port's ring holds frames. No lane gets it if the memory limit is near.
	// Test: TestFlowThatBeginsInThePauseOfATakeoverLosesNothing.
	pauseLoan = 3 << 20
	// PauseMemory is how much more than MaxQueued can then wait in the sockets.
	PauseMemory = esp.Lanes * pauseLoan
	// lendingUnit keeps small changes of the traffic from causing system calls.
	lendingUnit = 256 << 10
	// handshakeBuffer holds a message of each node of a large cluster, because all answer at once after a start.
	handshakeBuffer = 2 << 20

	// datagramMemory is the kernel memory that a full-size datagram takes.
	datagramMemory = 2304
	// idleWeight is added to each lane's recent datagrams, so that a few probes move no memory.
	idleWeight = 16
	// pauseCalls is the number of calls of Lend within which the worker stops after Widen.
	pauseCalls = 10
)

// MaxQueued returns the number of bytes that can wait in the sockets of a node with the given number of workers. The
// kernel charges them to the cgroup of the process.
func MaxQueued(workers int) int {
	return esp.Lanes*laneBuffer + min(workers, esp.Lanes)*sharedBuffer + handshakeBuffer
}

// Lender divides one worker's shared buffer among the sockets of its lanes.
type Lender struct {
	lanes []loan
	fresh bool // true until the Lender has read the sizes of the buffers
	skip  int  // the number of calls of Lend that leave the buffers as they are
}

// loan is a Lender's state for one lane.
type loan struct {
	fd     int
	recent int // the number of received datagrams, of which each call of Lend forgets an eighth
	lent   int
}

// NewLender returns a Lender for the given receiving sockets.
func NewLender(fds []int) *Lender {
	l := &Lender{fresh: true}
	for _, fd := range fds {
		l.lanes = append(l.lanes, loan{fd: fd})
	}
	return l
}

// Note records that the socket with the given index has received some datagrams.
func (l *Lender) Note(index, datagrams int) { l.lanes[index].recent += datagrams }

// Lend adapts the buffers to the traffic. Call it about every 10 ms. It does not allocate.
func (l *Lender) Lend() {
	if l.skip > 0 {
		l.skip--
		return
	}
	l.resume()
	free := sharedBuffer
	weights := 0
	for i := range l.lanes {
		free -= l.lanes[i].lent
		weights += l.lanes[i].recent + idleWeight
	}
	due := func(n *loan) int {
		return sharedBuffer / lendingUnit * (n.recent + idleWeight) / weights * lendingUnit
	}
	for i := range l.lanes {
		if n := &l.lanes[i]; due(n) < n.lent {
			// The lane keeps the memory that its waiting datagrams occupy.
			free += n.set(max(due(n), min(n.lent, xsk.SocketBacklog(n.fd))))
		}
	}
	for i := range l.lanes {
		n := &l.lanes[i]
		if due(n) > n.lent && free > 0 {
			free += n.set(min(due(n), n.lent+free))
		}
		n.recent -= (n.recent + 7) / 8
	}
}

// Widen prepares all lanes for the pause of an upgrade. Lend takes the memory back after the pause, in this process or
// in the next.
func (l *Lender) Widen() {
	l.resume()
	for i := range l.lanes {
		n := &l.lanes[i]
		n.set(max(n.lent, pauseLoan))
	}
	l.skip = pauseCalls
}

// resume makes a new Lender continue with the loans that the sockets have. In an upgrade, a loan above pauseLoan shows
// that its lane has had traffic.
func (l *Lender) resume() {
	if !l.fresh {
		return
	}
	l.fresh = false
	for i := range l.lanes {
		n := &l.lanes[i]
		size, _ := unix.GetsockoptInt(n.fd, unix.SOL_SOCKET, unix.SO_RCVBUF) // this cannot fail for an open socket
		n.lent = max(0, size-laneBuffer)
		n.recent += max(0, n.lent-pauseLoan) / datagramMemory
	}
}

// set changes the size of the loan, and returns the number of bytes that this frees.
func (n *loan) set(size int) (freed int) {
	freed = n.lent - size
	n.lent = size
	setReceiveBuffer(n.fd, laneBuffer+size)
	return freed
}

// setReceiveBuffer asks for half the size, because the kernel doubles it.
func setReceiveBuffer(fd, size int) { xsk.SetBuffer(fd, unix.SO_RCVBUFFORCE, unix.SO_RCVBUF, size/2) }
