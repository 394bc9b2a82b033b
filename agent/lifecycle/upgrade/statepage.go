// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath"
)

// statePage is memory that both agents share during a takeover. The old agent writes the position of each
// frame into it and the new agent reads it, so nothing passes through a socket while forwarding is paused.
//
// The page comes with a token that only one process can take. That process owns the frames, so the two never
// forward at once, even if a message is late or lost.
type statePage struct {
	fds  [pageFDs]int // the descriptors of the shared memory and of the two eventfds that coordinate the takeover
	data []byte
}

// These constants index the file descriptors of a statePage, in the order in which they are sent. pageMemory
// is the shared memory. pageToken is the eventfd that serves as the token: only the first read of it
// succeeds. pageWritten is the eventfd that signals that the old agent has written its state.
const (
	pageMemory = iota
	pageToken
	pageWritten
	pageFDs
)

// newStatePage creates and maps a state page that is large enough for the data path that h describes.
func newStatePage(h *fastpath.Offer) (*statePage, error) {
	n, err := h.StateLen()
	if err != nil {
		return nil, err
	}
	fds := [pageFDs]int{-1, -1, -1}
	fds[pageMemory], err = unix.MemfdCreate("picot-state", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err == nil {
		fds[pageToken], err = unix.Eventfd(1, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	}
	if err == nil {
		fds[pageWritten], err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	}
	if err == nil {
		err = unix.Ftruncate(fds[pageMemory], int64(n))
	}
	// Seal the size of the shared memory, so that neither agent can truncate it while the other has it
	// mapped.
	if err == nil {
		_, err = unix.FcntlInt(uintptr(fds[pageMemory]), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK|unix.F_SEAL_GROW|unix.F_SEAL_SEAL)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("state page of %d bytes: %w", n, err), closeFDs(fds[:]))
	}
	return openStatePage(h, fds)
}

// closeFDs closes the descriptors that are not negative.
func closeFDs(fds []int) error {
	var err error
	for _, fd := range fds {
		if fd >= 0 {
			err = errors.Join(err, unix.Close(fd))
		}
	}
	return err
}

// openStatePage maps the shared memory through which the old agent will pass its state; the memory must still
// be empty. It writes to each page in advance, because a first access takes 20 µs on some virtual machines.
// It takes ownership of the descriptors, and closes them on an error.
func openStatePage(h *fastpath.Offer, fds [pageFDs]int) (*statePage, error) {
	fd := fds[pageMemory]
	n, err := h.StateLen()
	var st unix.Stat_t
	if err == nil {
		err = unix.Fstat(fd, &st)
	}
	if err == nil && st.Size != int64(n) {
		err = fmt.Errorf("it has %d bytes, want %d", st.Size, n)
	}
	var data []byte
	if err == nil {
		data, err = unix.Mmap(fd, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("state page: %w", err), closeFDs(fds[:]))
	}
	clear(data)
	return &statePage{fds: fds, data: data}, nil
}

// take tries to take the token that decides which of the two agents continues to forward frames. It returns
// false if the other agent has already taken it.
func (p *statePage) take() bool {
	var b [8]byte
	n, err := unix.Read(p.fds[pageToken], b[:])
	return n == len(b) && err == nil
}

// signal tells the new agent that the old agent has written its state to the shared memory.
func (p *statePage) signal() {
	one := [8]byte{1}                             // an eventfd becomes readable with any count but zero
	_, _ = unix.Write(p.fds[pageWritten], one[:]) // the first write to an eventfd cannot fail
}

// await waits until the old agent has written its state to the shared memory. It fails after the timeout d,
// or if the old agent closes the connection.
func (p *statePage) await(writer *net.UnixConn, d time.Duration) error {
	written, err := poll(writer, unix.POLLRDHUP, p.fds[pageWritten], d)
	switch {
	case err != nil:
		return fmt.Errorf("state page: %w", err)
	case !written:
		return fmt.Errorf("state page: %w", io.EOF)
	}
	return nil
}

// poll waits until conn has one of the events, or until eventfd is readable, and reports the latter. eventfd may
// be -1. poll blocks in poll(2) instead of using Go's network poller, to wake up sooner.
//
// It fails after the timeout d. A stall of this process counts as at most PollInterval, because a hypervisor that
// pauses the node also keeps the other agent from answering. Test: TestStallOfTheNodeUsesUpNoTimeout.
func poll(conn *net.UnixConn, events int16, eventfd int, d time.Duration) (readable bool, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false, err
	}
	fds := []unix.PollFd{{Fd: int32(eventfd), Events: unix.POLLIN}, {Events: events}}
	for left := d; left > 0; {
		began := time.Now()
		var n int
		closed := raw.Control(func(fd uintptr) {
			fds[1].Fd = int32(fd)
			n, err = unix.Poll(fds, int(PollInterval.Milliseconds()))
		})
		if errors.Is(err, unix.EINTR) {
			err = nil
		}
		if n > 0 || err != nil || closed != nil {
			return fds[0].Revents != 0, errors.Join(err, closed)
		}
		left -= min(time.Since(began), PollInterval)
	}
	return false, fmt.Errorf("no answer within %v: %w", d, os.ErrDeadlineExceeded)
}

func (p *statePage) close() error { return errors.Join(unix.Munmap(p.data), closeFDs(p.fds[:])) }
