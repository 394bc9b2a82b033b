// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
)

// The tests use the write ends of pipes as sockets, because the read end shows when the last copy is closed.

// newPipes returns n pipes. The test must close the write ends.
func newPipes(t *testing.T, n int) (readers, writers []int) {
	t.Helper()
	for range n {
		var ends [2]int
		testkit.Must(t, unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK))
		t.Cleanup(func() { testkit.Must(t, unix.Close(ends[0])) })
		readers = append(readers, ends[0])
		writers = append(writers, ends[1])
	}
	return readers, writers
}

func closeEach(t *testing.T, fds []int) {
	t.Helper()
	for _, fd := range fds {
		testkit.Must(t, unix.Close(fd))
	}
}

// countOpen returns the number of pipes whose write end is open anywhere.
func countOpen(readers []int) (n int) {
	for _, fd := range readers {
		if _, err := unix.Read(fd, make([]byte, 1)); errors.Is(err, unix.EAGAIN) {
			n++
		}
	}
	return n
}

func TestSupervisorClosesTheSocketsOfADeadAgent(t *testing.T) {
	const sockets = maxPerMessage + 10
	file, closeAll, err := holdCopies()
	testkit.Must(t, err)
	readers, writers := newPipes(t, sockets)
	Copies{int(file.Fd())}.Hold(writers)
	closeEach(t, writers)
	if n := countOpen(readers); n != sockets {
		t.Errorf("the agent's end has closed %d sockets for good, want none", sockets-n)
	}
	closeAll()
	if n := countOpen(readers); n != 0 {
		t.Errorf("%d sockets are open when the next agent may start", n)
	}
}

func TestAgentClosesAReleasedSocketItself(t *testing.T) {
	const released, kept = maxPerMessage + 10, 3
	file, closeAll, err := holdCopies()
	testkit.Must(t, err)
	defer closeAll()
	c := Copies{int(file.Fd())}
	testkit.Must(t, unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, new(unix.NsecToTimeval(int64(testkit.Patience)))))
	readers, writers := newPipes(t, released+kept)
	c.Hold(writers)
	c.Release(writers[:released])
	closeEach(t, writers)
	if gone, others := countOpen(readers[:released]), countOpen(readers[released:]); gone != 0 || others != kept {
		t.Errorf("%d released and %d other sockets are open, want 0 and %d", gone, others, kept)
	}
}

// The agent continues while its supervisor is suspended, and the supervisor keeps no released copy afterwards.
func TestSuspendedSupervisorDoesNotBlockTheAgent(t *testing.T) {
	for name, holds := range map[string]int{"the release is queued": 1, "the queue is full": 1000} {
		t.Run(name, func(t *testing.T) {
			pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
			testkit.Must(t, err)
			defer closeEach(t, pair[:])
			c := Copies{pair[1]}
			testkit.Must(t, unix.SetsockoptTimeval(c.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 1}))
			testkit.Must(t, unix.SetsockoptInt(c.fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 8192), unix.SetNonblock(pair[0], true))
			_, writers := newPipes(t, 1)
			defer closeEach(t, writers)
			for range holds {
				c.Hold(writers)
			}
			c.Release(writers)

			held := heldCopies{}
			for held.receive(pair[0]) {
			}
			_, err = unix.Read(pair[0], make([]byte, 1))
			if ended := err == nil; len(held) > 0 && !ended {
				t.Errorf("the supervisor keeps %d copies", len(held))
			}
			for _, fd := range held {
				testkit.Must(t, unix.Close(fd))
			}
		})
	}
}

// The test binary plays an agent that has pipes as its sockets, and is killed.
func TestNoSocketOutlivesTheRunOfAnAgent(t *testing.T) {
	if copies, ok := SocketCopies(); ok {
		_, writers := newPipes(t, 5)
		copies.Hold(writers)
		testkit.Must(t, syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
	run := func() int {
		if err := runChild(t.Context(), []string{"-test.run=^" + t.Name() + "$"}, nil); err == nil {
			t.Fatal("the agent got no connection for its sockets")
		}
		files, err := os.ReadDir("/proc/self/fd")
		testkit.Must(t, err)
		return len(files)
	}
	if first, second := run(), run(); second > first {
		t.Errorf("the supervisor has %d files after one crash, and %d after two", first, second)
	}
}

func FuzzCopiesMessage(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 7, 0, 0, 0}, true)
	f.Add([]byte{1, 0, 0, 0, 7, 0}, false)
	f.Fuzz(func(t *testing.T, message []byte, withSocket bool) {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
		testkit.Must(t, err)
		defer closeEach(t, pair[:])
		readers, writers := newPipes(t, 1)
		var rights []byte
		if withSocket && len(message) >= 8 { // the agent names each socket that it sends
			rights = unix.UnixRights(writers...)
		}
		testkit.Must(t, unix.Sendmsg(pair[1], message[:min(len(message), 4096)], rights, nil, 0))
		closeEach(t, writers)
		held := heldCopies{}
		held.receive(pair[0])
		for _, fd := range held {
			testkit.Must(t, unix.Close(fd))
		}
		if countOpen(readers) > 0 {
			t.Error("the supervisor has lost track of a copy")
		}
	})
}
