// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"net/netip"
	"testing"
)

func TestLinkLocalAddressFollowsFromTheMAC(t *testing.T) {
	for _, tt := range []struct {
		ip  string
		mac MAC // the zero MAC means that the address is not derived from a MAC
	}{
		{"fe80::3656:78ff:fe9a:bcde", MAC{0x34, 0x56, 0x78, 0x9a, 0xbc, 0xde}}, // this is the example of RFC 2464 section 4
		{"fe80::ff:fe00:1", MAC{2, 0, 0, 0, 0, 1}},
		{ip: "fe80::1"},
		{ip: "fd00::ff:fe00:1"},
		{ip: "fe80::200:ff:fe00:0"},
		{ip: "10.0.0.1"},
		{ip: "::"},
	} {
		ip := IPFromAddr(netip.MustParseAddr(tt.ip))
		mac, ok := ip.LinkLocalMAC()
		if ok == tt.mac.IsZero() || (ok && (mac != tt.mac || mac.LinkLocal() != ip)) {
			t.Errorf("%s: got %s, %t, want %s", tt.ip, mac, ok, tt.mac)
		}
	}
}
