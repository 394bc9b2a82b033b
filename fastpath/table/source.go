// SPDX-License-Identifier: Apache-2.0

package table

import (
	"slices"

	"picot.dev/picot/fastpath/srv6"
)

// sourceTable is an immutable hash table that maps the locators of one prefix length to their nodes.
type sourceTable struct {
	mask  uint64 // the netmask that all locators in this hash table share
	shift uint8
	slots []sourceSlot
}

// sourceSlot maps one locator to its node. Node 0 marks an empty slot.
type sourceSlot struct {
	hi   uint64
	node NodeIndex
}

func (t *sourceTable) home(hi uint64) uint64 { return hi * 0x9e3779b97f4a7c15 >> (t.shift & 63) }

func (t *sourceTable) get(hi uint64) NodeIndex {
	hi &= t.mask
	mask := uint64(len(t.slots)) - 1
	for i := t.home(hi); i < uint64(len(t.slots)); i = (i + 1) & mask {
		p := &t.slots[i]
		if p.hi == hi || p.node == 0 {
			return p.node
		}
	}
	return 0
}

// compileSources builds one table per prefix length from the locators of all known nodes. It omits locators
// that overlap the local node's.
func compileSources(nodes []NodeView, self srv6.Locator) []sourceTable {
	byBits := map[uint8][]NodeIndex{}
	for i := range nodes {
		n := &nodes[i]
		if n.Known && !n.Locator.Overlaps(self) {
			byBits[n.Locator.Bits] = append(byBits[n.Locator.Bits], NodeIndex(i))
		}
	}
	var tables []sourceTable
	for bits, list := range byBits {
		t := sourceTable{mask: srv6.Locator{Bits: bits}.Mask(), shift: 63}
		size := 2
		for size < 2*len(list)+1 {
			size *= 2
			t.shift--
		}
		t.slots = make([]sourceSlot, size)
		for _, n := range list {
			hi := nodes[n].Locator.Hi
			i := t.home(hi)
			for t.slots[i].node != 0 {
				i = (i + 1) & uint64(size-1)
			}
			t.slots[i] = sourceSlot{hi, n}
		}
		tables = append(tables, t)
	}
	// The locators are kept in one hash table for each prefix length. Put the largest table first, so that
	// most lookups succeed in the first table.
	slices.SortFunc(tables, func(a, b sourceTable) int { return len(b.slots) - len(a.slots) })
	return tables
}
