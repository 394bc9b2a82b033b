// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// The choice is compared with a test of each address. The prefixes may overlap each other and the excluded ones.
func TestChoiceIsThePartOfThePoolInTheMembersPrefixes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	prefix := func() netip.Prefix {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(random.IntN(2)), byte(random.IntN(256))}), 24+random.IntN(9)).Masked()
	}
	for range 300 {
		exclude := []v1alpha1.Prefix{v1alpha1.Prefix(prefix().String())}
		whole := poolOf(t, networkOf([]v1alpha1.Prefix{"10.0.0.0/24", "10.0.1.0/24"}, nil, exclude, "10.0.0.1"))
		var within []netip.Prefix
		for range 1 + random.IntN(3) {
			within = append(within, prefix())
		}
		p := whole.For(Member{Within: within, AnyAddress: true})
		var got, want []netip.Addr
		for ip := netip.MustParseAddr("10.0.0.0"); ip != netip.MustParseAddr("10.0.2.0"); ip = ip.Next() {
			if p.Allocates(ip) != whole.Allocates(ip) {
				t.Fatalf("the prefixes %v change whether %s is in the pool", within, ip)
			}
			if whole.Allocates(ip) && slices.ContainsFunc(within, func(x netip.Prefix) bool { return x.Contains(ip) }) {
				want = append(want, ip)
			}
		}
		f, err := p.choice(&p.families[0])
		for i := uint64(0); err == nil && i < f.size; i++ {
			got = append(got, f.at(i))
		}
		if !slices.Equal(got, want) || (err != nil) != (len(want) == 0) {
			t.Fatalf("%v without %v: got %v and %v, want %v", within, exclude, got, err, want)
		}
	}
}

// The pool uses only the first 2^32 addresses of an IPv6 range, but a member may choose any part of that range.
func TestChoiceReachesTheEndOfAnIPv6Prefix(t *testing.T) {
	end := netip.MustParsePrefix("fd00::ffff:0:0:0/80")
	p := poolOf(t, networkOf([]v1alpha1.Prefix{"fd00::/64"}, nil, nil)).For(Member{Within: []netip.Prefix{end}})
	f, err := p.choice(&p.families[1])
	testkit.Must(t, err)
	if ip := f.candidate("db", 0); !end.Contains(ip) {
		t.Errorf("got %s, want an address in %s", ip, end)
	}
}
