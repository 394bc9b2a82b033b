// SPDX-License-Identifier: Apache-2.0

// Package wiretest lets a test answer the frames of a real network stack with a Go function, without running
// the data path.
//
// That function runs on one goroutine, which ends before the test's cleanup does. Tagged frames are not
// supported, because packet sockets strip VLAN tags.
package wiretest

import (
	"errors"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/test/lab/testnet"
)

// Wire is a packet socket through which a test receives and sends the frames of one network device.
type Wire struct {
	fd int
}

// Attach calls the function answer for each frame that the device named link receives, and passes the frame
// as chunk[:n]. To reply, the function writes a frame into chunk and returns its length; otherwise it returns
// 0.
func Attach(t testing.TB, ns *testnet.NS, link string, answer func(chunk []byte, n int) int) *Wire {
	t.Helper()
	w := &Wire{fd: -1}
	index := ns.Link(t, link).Attrs().Index
	ns.Run(t, func() {
		var err error
		w.fd, err = open(index)
		if err != nil {
			t.Fatalf("packet socket on %s: %v", link, err)
		}
	})
	stop := make(chan struct{})
	var done sync.WaitGroup
	done.Go(func() { w.serve(answer, stop) })
	t.Cleanup(func() {
		close(stop)
		done.Wait()
		unix.Close(w.fd)
	})
	return w
}

// open binds a packet socket to the device with the given index. The socket has a receive timeout, so that
// the reading goroutine can be stopped.
func open(index int) (int, error) {
	// A packet socket takes its protocol number, here ETH_P_ALL, in network byte order.
	const all = unix.ETH_P_ALL<<8&0xff00 | unix.ETH_P_ALL>>8
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	err = errors.Join(
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 20_000}),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: index}),
	)
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

func (w *Wire) serve(answer func([]byte, int) int, stop <-chan struct{}) {
	chunk := make([]byte, 4096)
	for {
		select {
		case <-stop:
			return
		default:
		}
		n, _, err := unix.Recvfrom(w.fd, chunk, 0)
		if err != nil {
			continue // reading from the packet socket timed out, or its device is down; try again
		}
		if m := answer(chunk, n); m > 0 {
			// Ignore an error from sending the reply: if the device has gone down, the reply is lost as on a
			// real wire.
			_, _ = unix.Write(w.fd, chunk[:m])
		}
	}
}

// Send transmits a frame through the Wire's device, and fails the test on an error.
func (w *Wire) Send(t testing.TB, frame []byte) {
	t.Helper()
	if _, err := unix.Write(w.fd, frame); err != nil {
		t.Fatalf("send: %v", err)
	}
}
