// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
)

// This file handles the datagrams of the UDP transport that no worker sees. The kernel drops forged ones. A
// goroutine reads the handshake messages, checks their envelopes, and passes them to the agent.

// outsideWorkers is the engine's state for those datagrams.
type outsideWorkers struct {
	// These fields belong to the goroutine while it runs.
	receiver *udp.Receiver
	messages *outbox.Box[esp.Message]
	flows    *flowlog.Log
	logged   *ledger.Counters // the counters whose drops are in flows

	stopfd  int           // an eventfd that ends the goroutine
	stopped chan struct{} // the goroutine closes it; nil while there is no goroutine

	// mu guards row, and the changes of Engine.udp against the readers of counters.
	mu  sync.Mutex
	row ledger.Row // counts the handshake messages, and what the filter dropped at ports that are now closed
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
	if o.logged == nil {
		o.logged = new(e.outsideCounters()) // after a takeover, the filter has the counts of the previous agent
	}
	go func() {
		defer close(stopped)
		defer e.logOutsideDrops()
		var opener esp.Receiver
		for loggedAt := time.Now(); fds[0].Revents == 0; {
			// The kernel reports no datagram that it drops, so only its counters tell about them.
			if time.Since(loggedAt) >= flowlog.Period {
				e.logOutsideDrops()
				loggedAt = time.Now()
			}
			_, _ = unix.Poll(fds, int(flowlog.Period.Milliseconds())) // after a signal, the loop polls again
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
		o.row.Add(ledger.RXBytes, uint64(len(datagram)))
		o.row.AddEnded(reason, 1)
		o.mu.Unlock()
	}
}

// countRefused adds the datagrams that the kernel has dropped at the sockets s to the counters r.
func countRefused(r *ledger.Row, s *udp.Sockets) {
	refused, _ := s.Refused() // reading an open map cannot fail
	for verdict, n := range refused {
		r.AddEnded(datagramReason(verdict), n)
	}
}

// outsideCounters counts the datagrams that no worker has seen. Any goroutine may call it.
func (e *Engine) outsideCounters() (c ledger.Counters) {
	e.outside.mu.Lock()
	defer e.outside.mu.Unlock()
	e.outside.row.AddTo(&c)
	var refused ledger.Row
	for _, s := range e.udp {
		countRefused(&refused, s)
	}
	refused.AddTo(&c)
	return c
}

// newOutsideDrops returns how many of those datagrams were dropped for each reason since the counters "last", and updates these.
func (e *Engine) newOutsideDrops(last *ledger.Counters) map[walk.DropReason]uint64 {
	now, drops := e.outsideCounters(), map[walk.DropReason]uint64{}
	for reason := range walk.NumReasons {
		if now.Drops[reason] > last.Drops[reason] && reason.Verdict() == walk.Dropped {
			drops[reason] = now.Drops[reason] - last.Drops[reason]
		}
	}
	*last = now
	return drops
}

// logOutsideDrops reports the result of newOutsideDrops as flows without addresses.
func (e *Engine) logOutsideDrops() {
	flows, now := e.outside.flows, e.clock()
	for reason, datagrams := range e.newOutsideDrops(e.outside.logged) {
		flows.Add(&flowlog.Key{Sender: flowlog.Sender{Uplink: uint8(e.UDPUplink())}, Reason: reason}, int(datagrams), now)
	}
	flows.Flush(now)
}

// maxMessages is the number of handshake messages that may wait for the agent. After a start, all nodes answer at once.
const maxMessages = 2048
