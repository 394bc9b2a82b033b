// SPDX-License-Identifier: Apache-2.0

package table

import (
	"math/bits"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/packet"
)

// prefixTable finds the longest matching prefix for the addresses of one family. It is immutable.
//
// The first and last addresses of n prefixes cut the address space into at most 2n+1 ranges, and all addresses
// of a range have the same longest match. A lookup is a binary search for the range (Lampson, Srinivasan and
// Varghese, "IP Lookups Using Multiway and Multicolumn Search", 1998). Unlike in a trie, neither its time nor
// the table's size depends on the lengths of the prefixes: 10,000 take at most 15 steps and 400 KB.
//
//	prefixes   [──────────── a ────────────]
//	                 [── b ──]
//	ranges   ──┼─ a ─┼── b ──┼───── a ─────┼── noMatch ──
type prefixTable struct {
	starts []packet.IP // the first address of each range, in ascending order; the first range starts at zero
	values []int32     // for each range, the value of its longest prefix, or noMatch
}

// noMatch is the value of an address that no prefix contains.
const noMatch = -1

// prefixValue is one entry of a prefixTable.
type prefixValue struct {
	prefix netip.Prefix
	value  int32
}

// newPrefixTable builds a table from prefixes of one family whose host bits are zero. It reorders the list.
func newPrefixTable(list []prefixValue) prefixTable {
	// This order puts each prefix before the prefixes that it contains.
	slices.SortFunc(list, func(a, b prefixValue) int { return a.prefix.Compare(b.prefix) })
	t := prefixTable{starts: []packet.IP{{}}, values: []int32{noMatch}}
	// open holds the prefixes that contain the current address, with the longest one last.
	open := []prefixValue{{value: noMatch}}
	closeLongest := func() {
		ended := compilePrefix(open[len(open)-1].prefix)
		open = open[:len(open)-1]
		lo, carry := bits.Add64(ended.ip.Lo|^ended.mask.Lo, 1, 0)
		if hi, overflow := bits.Add64(ended.ip.Hi|^ended.mask.Hi, 0, carry); overflow == 0 {
			t.startRange(packet.IP{Hi: hi, Lo: lo}, open[len(open)-1].value)
		}
	}
	for _, e := range list {
		for len(open) > 1 && !open[len(open)-1].prefix.Contains(e.prefix.Addr()) {
			closeLongest()
		}
		open = append(open, e)
		t.startRange(packet.IPFromAddr(e.prefix.Addr()), e.value)
	}
	for len(open) > 1 {
		closeLongest()
	}
	return t
}

// startRange appends a range. It replaces the last range if that starts at the same address.
func (t *prefixTable) startRange(start packet.IP, value int32) {
	if last := len(t.starts) - 1; t.starts[last] == start {
		t.values[last] = value
		return
	}
	t.starts = append(t.starts, start)
	t.values = append(t.values, value)
}

// lookup returns the value of the longest prefix that contains ip, or noMatch.
func (t *prefixTable) lookup(ip packet.IP) int32 {
	at := 0
	for n := len(t.starts); n > 1; {
		half := n / 2
		// Advance by half unless ip is below that range. The borrow of a subtraction replaces a branch, which
		// the CPU would mispredict every second time.
		start := &t.starts[at+half]
		_, below := bits.Sub64(ip.Lo, start.Lo, 0)
		_, below = bits.Sub64(ip.Hi, start.Hi, below)
		at += half & int(below-1)
		n -= half
	}
	return t.values[at]
}
