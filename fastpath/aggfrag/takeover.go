// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// At a takeover, the old process may have read only the first datagram of a packet. So the fragments pass to the new
// process while neither forwards. Each has one record:
//
//	2 bytes    the fragment's length
//	2 + 2      left and payloadLen
//	1 + 1      begins and ecn
//	8 + 8 + 4  peer, stream and seq
//	           the fragment's bytes
//
// A record with the length 0 ends the list. In place of seq, it has the number of lost packets that are not yet counted.

const (
	// StateLen is the number of bytes for Save. It is enough for 350 full fragments on a path with the MTU 1500. A
	// path that keeps the order leaves one for each stream.
	StateLen = 512 << 10

	recordHead = 28
)

// Save writes the fragments into b, which must have StateLen bytes. If they do not fit, it leaves out the oldest, whose
// packets are the most likely to be lost already. The next process counts them as lost. Test:
// TestUpgradeKeepsHalfReceivedFrames.
func (r *Reassembler) Save(b []byte) {
	r.storeHeld()
	var all []index
	size := recordHead
	for a := range r.accounts {
		for i := r.accounts[a].oldest; i != none; i = r.fragments[i].newer {
			all = append(all, i)
			size += recordHead + r.fragments[i].length
		}
	}
	age := func(i index) uint32 { return r.now - r.fragments[i].born }
	slices.SortStableFunc(all, func(i, j index) int { return cmp.Compare(age(j), age(i)) })
	lost := r.lost
	for ; size > StateLen; all = all[1:] {
		if r.before(all[0]) == none {
			lost++
		}
		size -= recordHead + r.fragments[all[0]].length
	}
	b = b[:0]
	for _, i := range all {
		b = r.appendData(appendHead(b, &r.fragments[i]), i)
	}
	appendHead(b, &fragment{key: key{seq: uint32(lost)}})
}

func appendHead(b []byte, f *fragment) []byte {
	le := binary.LittleEndian
	begins := byte(0)
	if f.begins {
		begins = 1
	}
	b = le.AppendUint16(b, uint16(f.length))
	b = le.AppendUint16(b, uint16(f.left))
	b = le.AppendUint16(b, uint16(f.payloadLen))
	b = append(b, begins, f.ecn)
	b = le.AppendUint64(b, f.peer)
	b = le.AppendUint64(b, f.stream)
	return le.AppendUint32(b, f.seq)
}

// Restore adds the fragments that another process has saved in b.
func (r *Reassembler) Restore(b []byte) {
	le := binary.LittleEndian
	for len(b) >= recordHead {
		length := int(le.Uint16(b))
		f := fragment{
			key:        key{peer: le.Uint64(b[8:]), stream: le.Uint64(b[16:]), seq: le.Uint32(b[24:]), begins: b[6] == 1},
			ecn:        b[7],
			left:       int(le.Uint16(b[2:])),
			payloadLen: int(le.Uint16(b[4:])),
		}
		b = b[recordHead:]
		if length == 0 {
			r.lost += int(f.seq)
			return
		}
		if length > len(b) {
			return
		}
		if blocksFor(length) <= r.free {
			r.insert(&f, b[:length])
		}
		b = b[length:]
	}
}
