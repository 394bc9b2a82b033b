// SPDX-License-Identifier: Apache-2.0

package nft

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

func TestSetIsTheUnionOfItsPrefixes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	// The lowest and the highest addresses have no neighbor on one side.
	for _, base := range []string{"0.0.0.0", "255.255.255.0", "::", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ff00"} {
		address := func(last int) netip.Addr {
			b := netip.MustParseAddr(base).AsSlice()
			b[len(b)-1] = byte(last)
			a, _ := netip.AddrFromSlice(b)
			return a
		}
		for range 100 {
			var prefixes []netip.Prefix
			for range 1 + random.IntN(30) {
				a := address(random.IntN(256))
				prefixes = append(prefixes, netip.PrefixFrom(a, a.BitLen()-random.IntN(6)).Masked())
			}
			set := NewSet("test", prefixes)
			starts := 0
			for last := range 256 {
				a := address(last)
				want := slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
				if set.Contains(a) != want {
					t.Fatalf("the set of %v: got %t for %s", prefixes, !want, a)
				}
				if want && !set.Contains(a.Prev()) {
					starts++
				}
			}
			if len(set.ranges) != starts {
				t.Fatalf("the set of %v has ranges that touch or overlap: %v", prefixes, set.ranges)
			}
		}
	}
}
