// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"sync"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/udp"
)

// This file handles the datagrams of the UDP transport that no worker sees. The kernel drops forged ones. A
// goroutine reads the handshake messages, checks their envelopes, and passes them to the agent.

// outsideWorkers is the engine's state for those datagrams.
type outsideWorkers struct {
	// These fields belong to the goroutine while it runs.
	receiver *udp.Receiver
	messages *outbox.Box[esp.Message]

	stopfd  int           // an eventfd that ends the goroutine
	stopped chan struct{} // the goroutine closes it; nil while there is no goroutine

	// mu guards row, and the changes of Engine.udp against the readers of counters.
	mu  sync.Mutex
	row row // counts the handshake messages, and what the filter dropped at ports that are now closed
}

// startHandshakes starts the goroutine for the open ports. Only the process that forwards may run it.
func (e *Engine) startHandshakes() {
	o := &e.outside
	if len(e.udp) == 0 {
		return
	}
	if o.receiver == nil {
		o.receiver = udp.NewReceiver()
	}
	fds := []unix.PollFd{{Fd: int32(o.stopfd), Events: unix.POLLIN}}
	for _, s := range e.udp {
		fds = append(fds, unix.PollFd{Fd: int32(s.Handshakes()), Events: unix.POLLIN})
	}
	stopped := make(chan struct{})
	o.stopped = stopped
	go func() {
		defer close(stopped)
		var opener esp.Receiver
		for fds[0].Revents == 0 {
			_, _ = unix.Poll(fds, -1) // after a signal, the loop polls again
			for _, socket := range fds[1:] {
				e.readHandshakes(&opener, int(socket.Fd))
			}
		}
	}()
}

// stopHandshakes ends the goroutine, if it runs. Later messages wait in their socket.
func (e *Engine) stopHandshakes() {
	o := &e.outside
	if o.stopped == nil {
		return
	}
	one := [8]byte{1}
	_, _ = unix.Write(o.stopfd, one[:]) // an eventfd fails only if its counter is full or empty
	<-o.stopped
	_, _ = unix.Read(o.stopfd, one[:])
	o.stopped = nil
}

func (e *Engine) readHandshakes(opener *esp.Receiver, fd int) {
	o := &e.outside
	o.receiver.Read(fd, udp.MaxRead)
	keys := e.keys.Load()
	for datagram, _, ok := o.receiver.Next(); ok; datagram, _, ok = o.receiver.Next() {
		reason := endDatagram(opener.Unwrap(keys, datagram, e.clock()), &opener.Message, o.messages)
		o.mu.Lock()
		o.row.add(cellRXBytes, uint64(len(datagram)))
		o.row.addEnded(reason, 1)
		o.mu.Unlock()
	}
}

// countRefused adds the datagrams that the kernel has dropped at the sockets s to the counters r.
func countRefused(r *row, s *udp.Sockets) {
	refused, _ := s.Refused() // reading an open map cannot fail
	for verdict, n := range refused {
		r.addEnded(datagramReason(verdict), n)
	}
}

// addOutsideCounters adds the datagrams that no worker has seen to c. Any goroutine may call it.
func (e *Engine) addOutsideCounters(c *Counters) {
	e.outside.mu.Lock()
	defer e.outside.mu.Unlock()
	e.outside.row.addTo(c)
	var refused row
	for _, s := range e.udp {
		countRefused(&refused, s)
	}
	refused.addTo(c)
}

// maxMessages is the number of handshake messages that may wait for the agent. After a start, all nodes answer at once.
const maxMessages = 2048
