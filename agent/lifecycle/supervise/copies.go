// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/together"
)

// The supervisor holds a copy of the descriptor of each of the agent's AF_XDP and packet sockets.
//
// The last close of such a socket waits for an RCU grace period (xsk_release in net/xdp/xsk.c, packet_release in
// net/packet/af_packet.c). A dying process closes its files one by one, which takes seconds with a few hundred ports,
// and no other agent can bind to their queues meanwhile. With the copies, the last close is the supervisor's, which
// closes many sockets at once. It cannot fetch them when it needs them, because SIGKILL gives no warning.
//
// A message is a tag, followed by the agent's numbers of some descriptors, each in four bytes. The tag holdTag comes
// with the descriptors. Any other tag asks the supervisor to close its copies, and then to send that tag back.
//
// Tests: TestSupervisorClosesTheSocketsOfADeadAgent, TestNoCopyOutlivesItsPort.

const (
	// copiesKey is the environment variable with the agent's descriptor of the connection to the supervisor.
	copiesKey = "PICOT_COPIES_FD"
	holdTag   = 0
	// maxPerMessage is the number of descriptors that fit into one message (SCM_MAX_FD in include/net/scm.h).
	maxPerMessage = 253
	// queuedBytes leaves room for the messages about all ports while the supervisor waits for a CPU.
	queuedBytes = 4 << 20
	// releaseWithin is how long the agent waits for the supervisor's answer. A late supervisor still closes the copies.
	releaseWithin = time.Second
)

// Copies is the agent's connection to the supervisor that holds copies of its sockets.
type Copies struct{ fd int }

// SocketCopies returns the connection to [Run]. The result is false if this process has no supervisor.
func SocketCopies() (Copies, bool) {
	fd, err := strconv.Atoi(os.Getenv(copiesKey))
	return Copies{fd}, err == nil
}

// Hold gives the supervisor copies of descriptors. It never blocks, and any goroutine may call it.
func (c Copies) Hold(fds []int) {
	for some := range slices.Chunk(fds, maxPerMessage) {
		_ = c.send(holdTag, some, unix.UnixRights(some...)) // a missing copy only delays a restart by milliseconds
	}
}

// Release makes the supervisor close its copies of descriptors, and waits for that. Call it before closing them, and
// from one goroutine at a time.
func (c Copies) Release(fds []int) {
	for some := range slices.Chunk(fds, maxPerMessage) {
		tag := rand.Uint32() | 1 // differs from the tags of late answers
		if c.send(tag, some, nil) != nil {
			// A copy would keep its device's queue busy. At the end of the connection the supervisor closes them all.
			_ = unix.Shutdown(c.fd, unix.SHUT_WR)
			return
		}
		c.await(tag)
	}
}

func (c Copies) send(tag uint32, fds []int, rights []byte) error {
	message := binary.NativeEndian.AppendUint32(nil, tag)
	for _, fd := range fds {
		message = binary.NativeEndian.AppendUint32(message, uint32(fd))
	}
	return unix.Sendmsg(c.fd, message, rights, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
}

// await returns when the supervisor has sent the tag, or has been silent for releaseWithin.
func (c Copies) await(tag uint32) {
	for answer := make([]byte, 4); binary.NativeEndian.Uint32(answer) != tag; {
		if n, err := unix.Read(c.fd, answer); n <= 0 && !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// holdCopies holds the copies for one agent, which must inherit the returned file. Call closeAll when that agent has
// ended. It returns when the sockets are closed.
func holdCopies() (agentsEnd *os.File, closeAll func(), err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create the connection for the agent's sockets: %w", err)
	}
	ours, theirs := pair[0], pair[1]
	// The first option needs CAP_NET_ADMIN, without which an agent does not start. The second cannot fail.
	_ = unix.SetsockoptInt(theirs, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, queuedBytes)
	_ = unix.SetsockoptTimeval(theirs, unix.SOL_SOCKET, unix.SO_RCVTIMEO, new(unix.NsecToTimeval(int64(releaseWithin))))
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		held := heldCopies{}
		for held.receive(ours) {
		}
		_ = unix.Close(ours)
		_ = together.Close(slices.Collect(maps.Values(held)), unix.Close) // a descriptor is closed even after an error
	}()
	agentsEnd = os.NewFile(uintptr(theirs), "picot-copies")
	return agentsEnd, func() {
		_ = unix.Shutdown(theirs, unix.SHUT_WR)
		<-closed
		_ = agentsEnd.Close()
	}, nil
}

// heldCopies has the supervisor's descriptors, by the agent's number for the same socket.
type heldCopies map[uint32]int

// receive waits for one message and handles it. It returns false at the end of the connection.
func (h heldCopies) receive(conn int) bool {
	message := make([]byte, 4+4*maxPerMessage)
	control := make([]byte, unix.CmsgSpace(4*maxPerMessage))
	n, controlLen, _, _, err := unix.Recvmsg(conn, message, control, unix.MSG_CMSG_CLOEXEC)
	if err != nil || n == 0 {
		return errors.Is(err, unix.EINTR)
	}
	// The kernel delivers fewer descriptors, or none, if this process may open no more.
	var copies []int
	if list, _ := unix.ParseSocketControlMessage(control[:controlLen]); len(list) > 0 {
		copies, _ = unix.ParseUnixRights(&list[0])
	}
	for at := 4; at+4 <= n; at += 4 {
		number := binary.NativeEndian.Uint32(message[at:])
		if fd, ok := h[number]; ok {
			_ = unix.Close(fd)
			delete(h, number)
		}
		if len(copies) > 0 {
			h[number], copies = copies[0], copies[1:]
		}
	}
	if tag := message[:4]; binary.NativeEndian.Uint32(tag) != holdTag {
		_ = unix.Send(conn, tag, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL) // without an answer the agent continues later
	}
	return true
}
