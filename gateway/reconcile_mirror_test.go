// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"net/netip"
	"testing"

	"picot.dev/picot/gateway/static"
)

func TestOneAddressOnTwoBridgesIsMirroredOnEach(t *testing.T) {
	c := &Controller{}
	address := []static.Address{{IP: netip.MustParseAddr("192.0.2.1"), MAC: "02:00:00:00:00:01"}}
	c.unshared.Store(&map[string][]static.Address{"first": address, "second": address})
	m := &mirrorReconciler{c: c}
	if rows := m.withStatic(nil); len(rows) != 2 {
		t.Errorf("got the rows %v, want one for each source", rows)
	}
}
