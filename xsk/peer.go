// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Peer is the kernel's side of a socket whose rings are in ordinary memory. It checks nothing, so that
// package xsktest, its only user, can also simulate a faulty kernel. Its addresses are byte offsets from the
// start of the region, as on a real ring.
//
// Besides the socket's owner, one goroutine may use each ring.
type Peer struct {
	// These hooks are called in place of the simulated socket's system calls. If a
	// hook is nil, its system call succeeds.
	OnKick     func() unix.Errno
	OnWakeFill func() unix.Errno
	OnStats    func() Stats

	fill, completion shared[ringAddr]
	rx, tx           shared[ringDesc]
}

// NewPeer creates a simulated socket, whose rings are in ordinary memory, and the [Peer] that plays the
// kernel's part. The argument first is the initial value of all ring indices. Only tests use NewPeer.
func NewPeer(m *Memory, r Region, o Options, first uint32) (*Socket, *Peer, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	if err := m.check(r); err != nil {
		return nil, nil, err
	}
	s := newSocket(-1, r, o)
	p := &Peer{
		fill:       plainRing[ringAddr](o.Fill, first),
		completion: plainRing[ringAddr](o.Completion, first),
		rx:         plainRing[ringDesc](o.RX, first),
		tx:         plainRing[ringDesc](o.TX, first),
	}
	s.kernel = p
	s.attach(p.fill, p.completion, p.rx, p.tx)
	s.negotiated.TXBudget = max(o.TXBudget, KernelTXBudget)
	return s, p, nil
}

func (p *Peer) kick() unix.Errno {
	if p.OnKick == nil {
		return 0
	}
	return p.OnKick()
}

func (p *Peer) wakeFill() unix.Errno {
	if p.OnWakeFill == nil {
		return 0
	}
	return p.OnWakeFill()
}

func (p *Peer) stats() (Stats, error) {
	if p.OnStats == nil {
		return Stats{}, nil
	}
	return p.OnStats(), nil
}

func (p *Peer) close() error { return nil }

// take returns the oldest entry of a ring, or false if the ring is empty. If advance is true, it also removes
// the entry.
func take[E ringAddr | ringDesc](r shared[E], advance bool) (e E, ok bool) {
	c := atomic.LoadUint32(r.consumer)
	if atomic.LoadUint32(r.producer) == c {
		return e, false
	}
	e = r.entries[c&uint32(len(r.entries)-1)]
	if advance {
		atomic.StoreUint32(r.consumer, c+1)
	}
	return e, true
}

// put appends the entry e to a ring. It returns false if the ring is full.
func put[E ringAddr | ringDesc](r shared[E], e E) bool {
	p := atomic.LoadUint32(r.producer)
	if p-atomic.LoadUint32(r.consumer) >= uint32(len(r.entries)) {
		return false
	}
	r.entries[p&uint32(len(r.entries)-1)] = e
	atomic.StoreUint32(r.producer, p+1)
	return true
}

// TakeFill removes and returns the oldest address in the fill ring. ok is false if the ring is empty.
func (p *Peer) TakeFill() (addr uint64, ok bool) {
	a, ok := take(p.fill, true)
	return uint64(a), ok
}

// PeekTX returns the oldest descriptor in the TX ring without removing it. ok is false if the ring is empty.
func (p *Peer) PeekTX() (addr uint64, n, options uint32, ok bool) {
	d, ok := take(p.tx, false)
	return uint64(d.addr), d.len, d.options, ok
}

// TakeTX removes and returns the oldest descriptor in the TX ring. ok is false if the ring is empty.
func (p *Peer) TakeTX() (addr uint64, n, options uint32, ok bool) {
	d, ok := take(p.tx, true)
	return uint64(d.addr), d.len, d.options, ok
}

// PutRX adds a received descriptor to the RX ring. It returns false if the ring is full.
func (p *Peer) PutRX(addr uint64, n, options uint32) bool {
	return put(p.rx, ringDesc{addr: ringAddr(addr), len: n, options: options})
}

// PutCompletion adds an address to the completion ring. It returns false if the ring is full.
func (p *Peer) PutCompletion(addr uint64) bool { return put(p.completion, ringAddr(addr)) }

// CompletionFree is the number of free completion entries.
func (p *Peer) CompletionFree() int {
	return len(p.completion.entries) - int(atomic.LoadUint32(p.completion.producer)-atomic.LoadUint32(p.completion.consumer))
}

// Indices returns pointers to a ring's two indices, so that a test can store impossible values. Access them
// atomically.
func (p *Peer) Indices(r RingKind) (producer, consumer *uint32) {
	switch r {
	case FillRing:
		return p.fill.producer, p.fill.consumer
	case CompletionRing:
		return p.completion.producer, p.completion.consumer
	case RXRing:
		return p.rx.producer, p.rx.consumer
	}
	return p.tx.producer, p.tx.consumer
}

// RingKind names one of the four rings.
type RingKind uint8

// These constants name the four rings of an AF_XDP socket.
const (
	FillRing RingKind = iota
	CompletionRing
	RXRing
	TXRing
)

// SetWakeup stores the need-wakeup flags of the fill and TX ring.
func (p *Peer) SetWakeup(fill, tx bool) {
	for _, f := range []struct {
		word *uint32
		on   bool
	}{{p.fill.flags, fill}, {p.tx.flags, tx}} {
		v := uint32(0)
		if f.on {
			v = ringNeedWakeup
		}
		atomic.StoreUint32(f.word, v)
	}
}
