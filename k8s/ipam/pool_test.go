// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func networkOf(prefixes, ranges, exclude []v1alpha1.Prefix, gateway ...v1alpha1.IPAddress) *v1alpha1.Network {
	n := &v1alpha1.Network{Spec: v1alpha1.NetworkSpec{ID: 1, Prefixes: prefixes, Allocation: &v1alpha1.Allocation{Ranges: ranges, Exclude: exclude}}}
	n.Name = "red"
	if len(gateway) > 0 {
		n.Spec.Gateway = &v1alpha1.Gateway{Addresses: gateway, MAC: "02:00:00:00:00:fe"}
	}
	return n
}

func poolOf(t *testing.T, o *v1alpha1.Network) *Pool {
	t.Helper()
	n, err := validate(o)
	testkit.Must(t, err)
	return PoolOf(n)
}

func external(n *v1alpha1.Network) *v1alpha1.Network {
	n.Spec.External = &v1alpha1.ExternalPort{}
	n.Spec.External.Device = "eth1"
	return n
}

func TestPoolHoldsExactlyWhatMayBeAllocated(t *testing.T) {
	type list = []v1alpha1.Prefix
	for name, c := range map[string]struct {
		network    *v1alpha1.Network
		size4      uint64
		size6      uint64
		yes, never []string
	}{
		"whole prefix":               {networkOf(list{"10.0.0.0/24"}, nil, nil, "10.0.0.1"), 253, 0, []string{"10.0.0.2", "10.0.0.254"}, []string{"10.0.0.0", "10.0.0.1", "10.0.0.255", "10.0.1.1", "fd00::1"}},
		"range":                      {networkOf(list{"10.0.0.0/24"}, list{"10.0.0.128/25"}, nil), 127, 0, []string{"10.0.0.128", "10.0.0.254"}, []string{"10.0.0.127", "10.0.0.255"}},
		"exclude":                    {networkOf(list{"10.0.0.0/24"}, nil, list{"10.0.0.0/28", "10.0.0.53/32"}), 238, 0, []string{"10.0.0.16", "10.0.0.52", "10.0.0.54"}, []string{"10.0.0.15", "10.0.0.53"}},
		"external, no range":         {external(networkOf(list{"10.0.0.0/24", "fd00::/64"}, nil, nil)), 0, 0, nil, []string{"10.0.0.5", "fd00::5"}},
		"all excluded":               {networkOf(list{"10.0.0.0/24"}, nil, list{"10.0.0.0/16"}), 0, 0, nil, []string{"10.0.0.5"}},
		"overlapping":                {networkOf(list{"10.0.0.0/24"}, list{"10.0.0.0/25", "10.0.0.64/26", "10.0.0.0/24"}, nil), 254, 0, nil, nil},
		"range outside the prefixes": {networkOf(list{"10.0.0.0/24"}, list{"10.9.0.0/24"}, nil), 0, 0, nil, []string{"10.9.0.5"}},
		"two prefixes":               {networkOf(list{"10.0.0.0/30", "10.0.1.0/30"}, nil, nil), 4, 0, []string{"10.0.0.1", "10.0.1.2"}, []string{"10.0.1.0", "10.0.0.3"}},
		"point to point":             {networkOf(list{"10.0.0.0/31", "fd00::/127"}, nil, nil), 2, 2, []string{"10.0.0.0", "fd00::1"}, nil},
		"both families":              {networkOf(list{"10.0.0.0/24", "fd00::/120"}, nil, list{"fd00::80/121"}, "fd00::1"), 254, 126, []string{"fd00::2", "fd00::7f"}, []string{"fd00::", "fd00::1", "fd00::80"}},
		"IPv6 of many":               {networkOf(list{"fd00::/64"}, nil, nil), 0, maxSize, []string{"fd00::1"}, []string{"fd00::"}},
		"IPv6 end of space":          {networkOf(list{"fd00::/64"}, list{"fd00:0:0:0:ffff:ffff:ffff:fff0/124"}, nil), 0, 16, []string{"fd00::ffff:ffff:ffff:ffff"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			p := poolOf(t, c.network)
			if p.families[0].size != c.size4 || p.families[1].size != c.size6 {
				t.Errorf("the pool has %d IPv4 and %d IPv6 addresses, want %d and %d", p.families[0].size, p.families[1].size, c.size4, c.size6)
			}
			for _, a := range c.yes {
				if !p.Allocates(netip.MustParseAddr(a)) {
					t.Errorf("the pool does not contain %s", a)
				}
			}
			for _, a := range c.never {
				if p.Allocates(netip.MustParseAddr(a)) {
					t.Errorf("the pool contains %s, but must not", a)
				}
			}
			for i := range p.families {
				f, seen := &p.families[i], map[netip.Addr]bool{}
				for n := range min(f.size, 1000) {
					a := f.at(n)
					if seen[a] || !p.Allocates(a) || p.Usable(a) != nil {
						t.Fatalf("address number %d is %s, which is a duplicate or must not be allocated", n, a)
					}
					seen[a] = true
				}
			}
		})
	}
}

// Different endpoint names rarely get the same first candidate address, and one name always gets the same candidates.
func TestCandidatesSpread(t *testing.T) {
	p := poolOf(t, networkOf([]v1alpha1.Prefix{"10.0.0.0/16"}, nil, nil))
	f := &p.families[0]
	seen := map[netip.Addr]bool{}
	const names = 1000
	for i := range names {
		name := "red/default/pod-" + string(rune('a'+i%26)) + "-" + netip.AddrFrom4([4]byte{0, 0, byte(i >> 8), byte(i)}).String()
		a := f.candidate(name, 0)
		if a != f.candidate(name, 0) || (a == f.candidate(name, 1) && a == f.candidate(name, 2)) {
			t.Errorf("the candidates of %s differ between calls, or are the same for all attempts", name)
		}
		seen[a] = true
	}
	if len(seen) < names*97/100 { // on average 8 of 1000 names collide
		t.Errorf("%d names have only %d first candidates", names, len(seen))
	}
}
