// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"picot.dev/picot/fastpath/table"
)

// This file sends the frames that the agent builds, such as probes and DHCP answers.

// ErrNotSent means that a frame could not be sent now, for example because no chunk was free or the tx ring
// was full. The caller may retry.
var ErrNotSent = errors.New("frame not sent")

// Send transmits a frame that the agent built to a workload port. The frame counts only in the port's TX
// counters, because no port received it.
func (e *Engine) Send(port int, frame []byte) error {
	for _, s := range e.slots {
		if s != nil && s.sock.port == port && s.sock.is(anyPort) && s.sock.queue == 0 {
			sent := false
			e.runOn(s.worker, func() { sent = s.worker.inject(s.sock, frame) })
			if !sent {
				return fmt.Errorf("port %d: %w", port, ErrNotSent)
			}
			return nil
		}
	}
	return fmt.Errorf("port %d: %w", port, ErrUnknown)
}

// maxUnsent is the maximum number of frames from SendUplink that may wait for one worker. It exceeds the
// number of probes that the agent sends at one time.
const maxUnsent = 1024

// SendUplink asks a worker to transmit a frame that the agent built. The hash selects the worker.
// SendUplink does not wait, so a stuck worker cannot block the caller. The
// caller must not use frame afterwards.
//
// The worker later stores the send time in the returned integer, on the same clock as the times in
// [walk.EchoAnswer]. The integer stays 0 if the frame could not be sent.
func (e *Engine) SendUplink(uplink int, hash uint64, frame []byte) (at *atomic.Int64, err error) {
	return e.sendUplink(uplink, hash, frame, false)
}

// SendAsData is like SendUplink, but the UDP transport cuts the frame into a batch of datagrams, as it does with a
// workload's frame. SendUplink always makes one datagram.
func (e *Engine) SendAsData(uplink int, hash uint64, frame []byte) (at *atomic.Int64, err error) {
	return e.sendUplink(uplink, hash, frame, true)
}

func (e *Engine) sendUplink(uplink int, hash uint64, frame []byte, asData bool) (at *atomic.Int64, err error) {
	owner := e.uplinkSender(uplink, int(hash%uint64(len(e.workers))))
	w := e.workers[owner]
	if w.unsent.Load() >= maxUnsent {
		return nil, fmt.Errorf("uplink %d: %w", uplink, ErrNotSent)
	}
	w.unsent.Add(1)
	at = new(atomic.Int64)
	send := func() {
		w.unsent.Add(-1)
		if w.stop {
			// Do not send the frame if the worker is stopping: after a takeover, the new process may already
			// be using the socket's tx ring.
			return
		}
		if k := w.uplinkSock(uplink); k != nil {
			// Store the send time before sending the frame, because the other node's answer may arrive at
			// once.
			at.Store(e.clock())
			w.udp.asData = asData
			if !w.inject(k, frame) {
				at.Store(0)
			}
		}
	}
	if e.life.in(running) {
		w.post(send)
	} else {
		send()
	}
	return at, nil
}

// maxReplies is the maximum number of frames from Reply that may wait for one worker.
const maxReplies = 4096

// Reply is like [Engine.Send], but any goroutine may call it, and it does not wait for the worker. The frame is
// lost if the port cannot take it. The caller must not use frame afterwards.
func (e *Engine) Reply(port table.PortID, frame []byte) error {
	p := e.snapshot.Load().PortByID(port)
	if p == nil {
		return fmt.Errorf("port %d: %w", port.Index(), ErrUnknown)
	}
	w := e.workers[p.Worker]
	if !e.life.in(running) || w.replies.Load() >= maxReplies {
		return fmt.Errorf("port %d: %w", port.Index(), ErrNotSent)
	}
	w.replies.Add(1)
	w.post(func() {
		w.replies.Add(-1)
		// Meanwhile another port may have got the index, or a new process the sockets of a worker that stops.
		if k := w.byPort[port.Index()]; k != nil && !w.stop && e.snapshot.Load().PortByID(port) != nil {
			w.inject(k, frame)
		}
	})
	return nil
}

// RetryUnanswered answers recent ARP and ND requests whose targets have since appeared in the published
// snapshot. The answers count only as sent frames, because the requests were already counted as dropped.
func (e *Engine) RetryUnanswered() {
	for _, w := range e.workers {
		if !w.walk.HasUnanswered(e.clock()) {
			continue
		}
		e.runOn(w, func() {
			w.walk.RetryUnanswered(w.snap, func(port int, answer []byte) bool {
				i := slices.IndexFunc(w.socks, func(k *sock) bool { return k != nil && k.port == port })
				return i >= 0 && w.inject(cmp.Or(w.byPort[port], w.socks[i]), answer) // a further queue may only receive
			})
		})
	}
}
