// SPDX-License-Identifier: Apache-2.0

package xsktest

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"picot.dev/picot/xsk"
)

func (k *Kernel) indices(r xsk.RingKind) (producer, consumer uint32) {
	p, c := k.peer.Indices(r)
	return atomic.LoadUint32(p), atomic.LoadUint32(c)
}

// kick simulates the kernel's xsk_generic_xmit (net/xdp/xsk.c).
func (k *Kernel) kick() unix.Errno {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.kicks++
	switch {
	case len(k.failures) > 0:
		e := k.failures[0]
		k.failures = k.failures[1:]
		return e
	case k.gone:
		return unix.ENXIO
	case k.down:
		return unix.ENETDOWN
	}
	return k.transmit()
}

func (k *Kernel) transmit() unix.Errno {
	for range k.budget {
		addr, n, options, ok := k.peer.PeekTX()
		switch {
		case !ok:
			return 0
		case !k.valid(addr, n, options):
			k.peer.TakeTX()
			k.stats.TXInvalid++
			continue
		case k.peer.CompletionFree() <= len(k.inflight):
			return unix.EAGAIN
		}
		k.peer.TakeTX()
		if k.busy > 0 {
			k.busy--
			k.complete(addr)
			return unix.EBUSY
		}
		k.send(addr, n, options)
		k.complete(addr)
	}
	if _, _, _, more := k.peer.PeekTX(); more {
		return unix.EAGAIN
	}
	return 0
}

// valid checks a TX descriptor as the kernel's xp_aligned_validate_desc does.
func (k *Kernel) valid(addr uint64, n, options uint32) bool {
	return n > 0 && addr < uint64(k.region.Len()) && addr%xsk.ChunkSize+uint64(n) <= xsk.ChunkSize && options&^xsk.OptionContinues == 0
}

func (k *Kernel) send(addr uint64, n, options uint32) {
	k.partial = append(k.partial, k.bytes(addr, int(n))...)
	if options&xsk.OptionContinues == 0 {
		k.sent = append(k.sent, k.partial)
		k.partial = nil
	}
}

func (k *Kernel) complete(addr uint64) {
	if k.hold {
		k.inflight = append(k.inflight, addr)
		return
	}
	k.peer.PutCompletion(addr)
}
