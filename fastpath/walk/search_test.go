// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/snoop"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
)

func TestFramesThatMakePicotSearch(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		unknown := f.y.Next()
		for name, c := range map[string]struct {
			outside  bool
			frame    []byte
			security model.PortSecurity
			want     bool
		}{
			"request":                      {false, request(t, MACA, f.a, unknown), model.SecurityMAC, true},
			"probe":                        {false, request(t, MACA, netip.Addr{}, unknown), model.SecurityMAC, true},
			"routed packet":                {false, datagram(t, GatewayMAC, MACA, f.a, unknown), model.SecurityMAC, true},
			"outside request":              {true, request(t, macX, f.x, unknown), model.SecurityMAC, false},
			"known address":                {false, request(t, MACA, f.a, f.y), model.SecurityMAC, false},
			"address outside the prefixes": {false, request(t, MACA, f.a, f.far), model.SecurityMAC, false},
			"picot's own probe":            {false, request(t, GatewayMAC, f.gateway, unknown), model.SecurityMAC, false},
			"only MACAndIP":                {false, request(t, MACA, f.a, unknown), model.SecurityMACAndIP, false},
		} {
			x := newSignalWire(t, f)
			x.changeRed(func(n *model.Network) {
				n.PortSecurity = c.security
				n.External.NodeSelector = "lan" // so that a request on the LAN cannot replace the search
			})
			if c.outside {
				x.fromOutside(c.frame)
			} else {
				x.fromPort(c.frame)
			}
			searches := slices.ContainsFunc(x.w.Signals.Take(), func(s snoop.Signal) bool { return s.Kind == snoop.Unknown })
			if searches != c.want {
				t.Errorf("%s: picot searches: %t, want %t", name, searches, c.want)
			}
		}
	})
}

// An ICMP error would end the connection whose next packet finds its host.
func TestGatewaySendsNoErrorWhilePicotSearches(t *testing.T) {
	x := newWire(t)
	x.changeRed(func(n *model.Network) {
		n.External = model.External{}
		n.PortSecurity = model.SecurityMAC
	})
	for _, want := range []string{"gateway_no_neighbor", "gateway_no_neighbor", "gateway_no_neighbor", "gateway_no_neighbor, ICMP"} {
		x.expect(x.fromPort(datagram(t, GatewayMAC, MACA, IPA, ipY)), want)
		x.w.Now += int64(time.Second)
	}
}
