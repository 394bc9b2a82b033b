// SPDX-License-Identifier: Apache-2.0

package mtu

import (
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestEachAdviceOfTheRemedyClearsTheFinding(t *testing.T) {
	ipv6 := []netip.Prefix{netip.MustParsePrefix("fd00::/64")}
	for _, c := range []struct {
		cause         string
		network       model.Network
		pod, underlay int
		lower, raise  int // the advised MTUs of the Network and of the underlay; 0 if there is no such advice
	}{
		{"", model.Network{MTU: 1406}, 1406, 1500, 0, 0},
		{"", model.Network{MTU: 9000}, 9000, 0, 0, 0},
		{"its MTU is 1407", model.Network{MTU: 1407}, 1407, 1500, 1406, 1501},
		{"its MTU is 1446", model.Network{MTU: 1446}, 1500, 1500, 1406, 1594},
		{"shop/a has the MTU 1446", model.Network{MTU: 1406}, 1446, 1500, 1406, 1540},
		{"need an MTU of 1280", model.Network{Prefixes: ipv6}, 1280, 1373, 0, 1374},
	} {
		check := func(n model.Network, pod, underlay int) string {
			f, _ := Limit{"node a", underlay, 94}.Check(&n, Workload{model.EndpointKey{Namespace: "shop", Name: "a"}, pod})
			return f.Cause + f.Remedy
		}
		text := check(c.network, c.pod, c.underlay)
		advised := func(before string) (n int) {
			if m := regexp.MustCompile(before + `(\d+)`).FindStringSubmatch(text); m != nil {
				n, _ = strconv.Atoi(m[1])
			}
			return n
		}
		if !strings.Contains(text, c.cause) || advised("mtu: ") != c.lower || advised("underlay to ") != c.raise {
			t.Errorf("%+v: %q", c, text)
		}
		if left := check(c.network, c.pod, c.raise) + check(model.Network{MTU: c.lower}, c.lower, c.underlay); left != "" {
			t.Errorf("%+v: after the remedy: %q", c, left)
		}
	}
}
