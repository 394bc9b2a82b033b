// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"maps"
	"net/netip"
	"slices"
)

// idRequests indexes networks by their ID, to find the networks that have the same ID. It also tracks the IDs
// whose owner must be determined again, because a change of one network affects only the networks with the
// same ID.
type idRequests struct {
	names   map[uint32]map[string]bool
	dirty   map[uint32]bool
	changed []string // the networks that have changed since the last call of idRequests.take
}

// set records whether the named Network asks for the network ID id. It also marks the ID as
// changed, so that the ID's owner is chosen again.
func (c *idRequests) set(id uint32, name string, requested bool) {
	c.dirty[id] = true
	setMember(c.names, id, name, requested)
}

// take returns the sorted names of the networks that must be resolved again: those that have changed since
// the last call, and those that ask for the same ID as a changed network.
func (c *idRequests) take() []string {
	names := c.changed
	for id := range c.dirty {
		names = slices.AppendSeq(names, maps.Keys(c.names[id]))
	}
	// Replace the map of changed IDs instead of clearing it. A cleared map keeps its size, so iterating over
	// it would stay slow.
	c.dirty = map[uint32]bool{}
	c.changed = nil
	slices.Sort(names)
	return slices.Compact(names)
}

// locatorRequests indexes nodes by the locator that they ask for. It also tracks the locators that must be
// checked for overlaps again.
//
// Two prefixes overlap only if one contains the other. So after a locator changes, it is enough to find the
// widest locator that contains the changed one, and to check all locators inside it.
type locatorRequests struct {
	names   map[netip.Prefix]map[string]bool
	count   lengths // for each prefix length, the number of different locators that nodes ask for
	dirty   map[netip.Prefix]bool
	changed []string
}

// lengths counts prefixes by their length.
type lengths [129]int

// set records whether the named node asks for the locator p, and notes that p must be checked for overlaps
// again.
func (c *locatorRequests) set(p netip.Prefix, name string, requested bool) {
	c.dirty[p] = true
	before := min(1, len(c.names[p]))
	setMember(c.names, p, name, requested)
	c.count[p.Bits()] += min(1, len(c.names[p])) - before
}

// take returns the sorted names of the nodes whose locators must be checked for conflicts again.
// These are the nodes that have changed since the last call, and the nodes whose locator may overlap that of
// a changed node.
func (c *locatorRequests) take() []string {
	names := c.changed
	areas, inAreas := map[netip.Prefix]bool{}, lengths{}
	for p := range c.dirty {
		top := c.count.first(p, func(q netip.Prefix) bool { return len(c.names[q]) > 0 || q == p })
		areas[top] = true
		inAreas[top.Bits()]++
		names = slices.AppendSeq(names, maps.Keys(c.names[top]))
	}
	c.dirty = map[netip.Prefix]bool{}
	c.changed = nil
	if c.nested(&inAreas) {
		for p, nodes := range c.names {
			if inAreas.first(p, func(q netip.Prefix) bool { return areas[q] }).IsValid() {
				names = slices.AppendSeq(names, maps.Keys(nodes))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// nested reports whether any node's locator has a greater prefix length than the shortest prefix counted in
// areas. Only then can a locator lie strictly inside one of those prefixes.
func (c *locatorRequests) nested(areas *lengths) bool {
	for bits, n := range areas {
		if n > 0 {
			return slices.ContainsFunc(c.count[bits+1:], func(n int) bool { return n > 0 })
		}
	}
	return false
}

// first returns the shortest prefix q that contains p and for which wanted(q) is true. It tries
// the prefix lengths that have a nonzero count in l, and finally p itself. It returns the zero Prefix if none
// matches.
func (l *lengths) first(p netip.Prefix, wanted func(netip.Prefix) bool) netip.Prefix {
	for bits := range p.Bits() {
		if l[bits] == 0 {
			continue
		}
		if q := netip.PrefixFrom(p.Addr(), bits).Masked(); wanted(q) {
			return q
		}
	}
	if wanted(p) {
		return p
	}
	return netip.Prefix{}
}

// setMember adds name to the set m[k] if in is true, and otherwise removes it.
func setMember[K, N comparable](m map[K]map[N]bool, k K, name N, in bool) {
	switch {
	case !in:
		delete(m[k], name)
		if len(m[k]) == 0 {
			delete(m, k)
		}
	case m[k] == nil:
		m[k] = map[N]bool{name: true}
	default:
		m[k][name] = true
	}
}
