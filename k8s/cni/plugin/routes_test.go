// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"net/netip"
	"slices"
	"testing"

	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestRoutesLeadByAGatewayThatThePodReaches(t *testing.T) {
	network := func(addresses ...string) *cniapi.Attachment {
		a := &cniapi.Attachment{}
		for _, g := range []string{"10.0.0.1", "10.0.1.1", "fe80::1"} {
			a.Gateways = append(a.Gateways, netip.MustParseAddr(g))
		}
		for _, p := range []string{"10.0.0.0/24", "10.0.1.0/24", "fd00::/64"} {
			a.Prefixes = append(a.Prefixes, netip.MustParsePrefix(p))
		}
		for _, p := range addresses {
			a.Addresses = append(a.Addresses, netip.MustParsePrefix(p))
		}
		return a
	}
	assigned := network("10.9.0.5/32")
	assigned.Assigned = true
	assigned.Prefixes = nil
	oneGateway := network("10.0.1.5/24")
	oneGateway.Gateways = oneGateway.Gateways[:1]
	withoutGateway := network("10.0.0.5/24")
	withoutGateway.Gateways = nil
	for name, c := range map[string]struct {
		a         *cniapi.Attachment
		isDefault bool
		want      []string
	}{
		"first prefix":                {network("10.0.0.5/24", "fd00::5/64"), false, []string{"10.0.1.0/24 by 10.0.0.1"}},
		"second prefix":               {network("10.0.1.5/24", "fd00::5/64"), true, []string{"10.0.0.0/24 by 10.0.1.1", "0.0.0.0/0 by 10.0.1.1", "::/0 by fe80::1"}},
		"addresses of both":           {network("10.0.0.5/24", "10.0.1.5/24"), false, nil},
		"by an IPAM plugin":           {assigned, true, []string{"0.0.0.0/0 by 10.0.0.1"}},
		"a gateway in another prefix": {oneGateway, false, []string{"10.0.0.0/24 by 10.0.0.1"}},
		"no gateway":                  {withoutGateway, true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			call := &call{}
			call.IsDefaultGateway = c.isDefault
			var got []string
			for _, r := range call.routes(c.a) {
				got = append(got, r.Dst.String()+" by "+r.GW.String())
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got the routes %q, want %q", got, c.want)
			}
		})
	}
}
