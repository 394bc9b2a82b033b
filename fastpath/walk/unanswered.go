// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// An ARP or ND request for an unknown address is stored, and is answered as soon as the forwarding tables
// have the address. This helps because a request often arrives just before picot has learned the address. The
// requester would otherwise lose a second until its retry (RETRANS_TIMER in RFC 4861 section 10; Linux does
// the same for ARP).

const (
	// retryWindow is how long a host waits for an answer: it sends three requests, one second apart (RFC 4861
	// section 10).
	retryWindow = 3 * int64(time.Second)
	// maxRequests is the number of requests that are stored per port, and must be a power of two.
	// maxRequestLen is the maximum length of a stored request; a Neighbor Solicitation with two VLAN tags, a
	// link-layer address and a nonce has 102 bytes.
	maxRequests   = 16
	maxRequestLen = 128
)

// request is a stored ARP or ND request for an unknown address.
type request struct {
	until int64 // the time at which the sender of the ARP or ND request stops waiting for an answer
	n     int
	frame [maxRequestLen]byte
}

// requests holds the unanswered requests of one port, indexed by the low bits of the requested address. A new
// request replaces the older one at its index.
type requests [maxRequests]request

// keepUnanswered stores an ARP or ND request for an unknown address, so that it can be answered later. b is
// the request's frame, and p is the port on which it arrived.
func (w *Walk) keepUnanswered(p *table.Port, b []byte, target packet.IP) {
	o := w.snoopedPort(p.ID)
	if o == nil || len(b) > maxRequestLen {
		return
	}
	q := &o.unanswered[target.Lo%maxRequests]
	q.until = w.Now + retryWindow
	q.n = copy(q.frame[:], b)
	o.unansweredUntil = q.until
	w.learn.unansweredUntil.Store(q.until)
}

// HasUnanswered reports whether any stored request is still unexpired at time now. Any goroutine may call it.
func (w *Walk) HasUnanswered(now int64) bool { return now < w.learn.unansweredUntil.Load() }

// RetryUnanswered processes the stored requests again with snapshot s, and calls send with each answer and
// the index of its port. A request stays stored if send returns false.
func (w *Walk) RetryUnanswered(s *table.Snapshot, send func(port int, answer []byte) bool) {
	buf := make([]byte, 2*maxRequestLen)
	w.retrying = true
	defer func() { w.retrying = false }()
	for i, o := range w.learn.ports[:min(len(w.learn.ports), len(s.Ports))] {
		if w.Now >= o.unansweredUntil || s.Ports[i].ID != o.id {
			continue
		}
		// Turn off learning for the port while its stored ARP and ND requests are retried, because their
		// source addresses were already reported when they first arrived.
		w.StopSnooping(i)
		for j := range o.unanswered {
			q := &o.unanswered[j]
			if w.Now >= q.until {
				continue
			}
			f := []Frame{{Buf: buf, Len: copy(buf, q.frame[:q.n])}}
			w.FromPort(s, &s.Ports[i], f)
			if f[0].Verdict != Answered {
				continue
			}
			if w.lanMayHaveAnswered(s, &s.Ports[i]) || send(i, f[0].Bytes()) {
				*q = request{}
			}
		}
		w.learn.ports[i] = o
	}
}

// lanMayHaveAnswered reports whether an outside host may have answered the current request of port p. A later answer
// from the tables would replace that host's MAC in the asker's cache.
func (w *Walk) lanMayHaveAnswered(s *table.Snapshot, p *table.Port) bool {
	in := &w.ingress
	return mayBroadcastOutside(s, p, in) && !s.HidesOutside(p, in.message.Target)
}
