// SPDX-License-Identifier: Apache-2.0

package routes

import "net/netip"

// PrefixSet is a set of prefixes that have no host bits.
type PrefixSet map[netip.Prefix]bool

// Covers reports whether a prefix of the set contains the address a.
func (s PrefixSet) Covers(a netip.Addr) bool {
	for bits := range a.BitLen() + 1 {
		if s[netip.PrefixFrom(a, bits).Masked()] {
			return true
		}
	}
	return false
}
