// SPDX-License-Identifier: Apache-2.0

package model

import "testing"

func TestRatesAreQuantitiesOfBitsPerSecond(t *testing.T) {
	for text, want := range map[string]Rate{"": 0, "1000": 1e3, "100M": 100e6, "2.5G": 2.5e9, "1Mi": 1 << 20, "1P": MaxRate} {
		if got, err := ParseRate(text); got != want || err != nil {
			t.Errorf("parse %q: got %d and the error %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"0", "100", "100m", "10K", "100Mbit", "1 G", "-1M", "1e9", "2P", "M"} {
		if got, err := ParseRate(text); err == nil {
			t.Errorf("%q is accepted as %d", text, got)
		}
	}
}

func FuzzParseRate(f *testing.F) {
	f.Add("2.5G")
	f.Add("1.001Ki")
	f.Fuzz(func(t *testing.T, text string) {
		r, _ := ParseRate(text)
		if again, err := ParseRate(r.String()); again != r || err != nil {
			t.Errorf("%q is %d, but is printed as %q, which is %d, %v", text, r, r, again, err)
		}
	})
}

func TestAPodCanOnlyLowerItsLimit(t *testing.T) {
	for _, c := range []struct{ network, granted, requested, want Rate }{
		{0, 0, 0, 0}, {5, 0, 0, 5}, {0, 0, 3, 3},
		{5, 0, 3, 3}, {5, 0, 9, 5},
		{5, 2, 0, 2}, {5, 8, 0, 8}, {5, 8, 7, 7}, {5, 8, 9, 8},
	} {
		for _, in := range []func(Rate) Bandwidth{
			func(r Rate) Bandwidth { return Bandwidth{Ingress: r} },
			func(r Rate) Bandwidth { return Bandwidth{Egress: r} },
		} {
			n := &Network{Bandwidth: in(c.network), Grants: []Grant{{Namespaces: []string{"a"}, Bandwidth: in(c.granted)}}}
			if got := n.RightsOf("a", nil).Bandwidth.Lower(in(c.requested)); got != in(c.want) {
				t.Errorf("%+v: got the wrong limits %+v", c, got)
			}
		}
	}
}
