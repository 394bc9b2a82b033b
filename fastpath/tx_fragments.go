// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"picot.dev/picot/fastpath/fragment"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/internal/packet"
)

// This file keeps datagrams whole at the limits that apply after a frame's batch has ended, when package walk no longer
// knows the frame. The first fragment decides for the rest.

// lateDatagrams is the number of fragmented datagrams whose outcome a worker remembers for those limits.
const lateDatagrams = 1024

// An outcome tells whether a datagram's first fragment has passed a limit.
type outcome uint8

const (
	refused outcome = iota
	passed
)

// A socket decides about a datagram when it takes the frames, and again when they leave its queue.
const (
	entering = iota
	leaving
)

// admitFrame applies a limit of socket k to a frame from the given sender. It returns the result of
// "admit", or false if the limit has refused the datagram's first fragment. If that has passed, the argument of "admit" is true.
func (w *worker) admitFrame(k *sock, limit uint64, from ledger.Sender, frame []byte, admit func(completes bool) bool) bool {
	var f fragment.Fragment
	ok := packet.MayBeFragment(frame)
	if ok {
		f, ok = w.datagrams.Read(frame, uint64(from))
	}
	if !ok {
		return admit(false)
	}
	f = f.At(uint64(k.port)<<1 | limit)
	if !f.First {
		first, known := w.datagrams.Follow(f, w.walk.Now)
		return (!known || first == passed) && admit(known)
	}
	first := refused
	if admit(false) {
		first = passed
	}
	w.datagrams.Decide(f, first, w.walk.Now)
	return first == passed
}

// isFragment reports whether the frame, of which only the headers are needed, holds an IP fragment.
func isFragment(frame []byte) bool {
	var l packet.Layout
	return packet.MayBeFragment(frame) && packet.ParseFragment(frame, &l)
}
