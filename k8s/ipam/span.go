// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"encoding/binary"
	"math/bits"
	"net/netip"
)

// span is an inclusive range of addresses of one IP family.
type span struct{ first, last netip.Addr }

// spanOf returns the addresses of a prefix.
func spanOf(p netip.Prefix) span {
	b := p.Masked().Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return span{p.Masked().Addr(), last}
}

func spansOf(prefixes []netip.Prefix) (list []span) {
	for _, p := range prefixes {
		list = append(list, spanOf(p))
	}
	return list
}

func (s span) contains(a netip.Addr) bool { return !a.Less(s.first) && !s.last.Less(a) }

// without returns what remains of the address range s after removing the range x: zero, one or two ranges.
func (s span) without(x span) (left []span) {
	if s.first.Is4() != x.first.Is4() || x.last.Less(s.first) || s.last.Less(x.first) {
		return []span{s}
	}
	if s.first.Less(x.first) {
		left = append(left, span{s.first, x.first.Prev()})
	}
	if x.last.Less(s.last) {
		left = append(left, span{x.last.Next(), s.last})
	}
	return left
}

// withoutAll returns the ranges that remain of s after removing all of the cuts, in ascending order.
func (s span) withoutAll(cuts []span) []span {
	left := []span{s}
	for _, x := range cuts {
		var next []span
		for _, part := range left {
			next = append(next, part.without(x)...)
		}
		left = next
	}
	return left
}

// maxSize limits how many addresses of one address range are used, so that sizes fit into 64 bits even for
// IPv6.
const maxSize = 1 << 32

// size returns the number of addresses, at most maxSize.
func (s span) size() uint64 {
	firstHigh, firstLow := halves(s.first)
	lastHigh, lastLow := halves(s.last)
	low, borrow := bits.Sub64(lastLow, firstLow, 0)
	high, _ := bits.Sub64(lastHigh, firstHigh, borrow)
	if high > 0 || low >= maxSize {
		return maxSize
	}
	return low + 1
}

// at returns the address at an offset into the span. The offset must be below s.size().
func (s span) at(offset uint64) netip.Addr {
	high, low := halves(s.first)
	low, carry := bits.Add64(low, offset, 0)
	high += carry
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], high)
	binary.BigEndian.PutUint64(b[8:], low)
	if s.first.Is4() {
		return netip.AddrFrom4([4]byte(b[12:]))
	}
	return netip.AddrFrom16(b)
}

// halves returns an address as a 128-bit number. An IPv4 address is in the lowest 32 bits.
func halves(a netip.Addr) (high, low uint64) {
	if a.Is4() {
		b := a.As4()
		return 0, uint64(binary.BigEndian.Uint32(b[:]))
	}
	b := a.As16()
	return binary.BigEndian.Uint64(b[:8]), binary.BigEndian.Uint64(b[8:])
}
