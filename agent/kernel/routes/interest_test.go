// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink/nl"
)

func TestEveryChangeInPicotsTablesIsNoticed(t *testing.T) {
	i := Interest{Owner: Owner{Table: 100, GuardTable: 101}, Prefix: func(netip.Prefix) bool { return false }}
	for table, want := range map[uint8]bool{100: true, 101: true, 102: false} {
		route := nl.RtMsg{Table: table, Dst_len: 64}
		if got := i.concernsRoute(route.Serialize()); got != want {
			t.Errorf("a route in table %d is noticed: %t", table, got)
		}
	}
}
