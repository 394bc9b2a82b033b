// SPDX-License-Identifier: Apache-2.0

package model

import (
	"net/netip"
	"testing"

	"picot.dev/picot/internal/packet"
)

func TestBindingPassesOnlyWithinItsNamespaceAndVM(t *testing.T) {
	virtual := netip.MustParseAddr("10.0.0.100")
	for name, c := range map[string]struct {
		change           func(*Endpoint)
		migrates, shares bool
	}{
		"the same VM":        {func(*Endpoint) {}, true, true},
		"another namespace":  {func(e *Endpoint) { e.Namespace = "bank" }, false, false},
		"another VM":         {func(e *Endpoint) { e.InstanceID = "other" }, false, true},
		"another card":       {func(e *Endpoint) { e.MAC[5]++ }, false, true},
		"no virtual address": {func(e *Endpoint) { e.VirtualAddresses = nil }, true, false},
	} {
		e := Endpoint{Network: "red", InstanceID: "vm", MAC: packet.MAC{2}, VirtualAddresses: []netip.Addr{virtual},
			Namespace: "shop"}
		b := Binding{Static: true, Virtual: true, Endpoint: e.EndpointRef, InstanceID: e.InstanceID, MAC: e.MAC}
		c.change(&e)
		if got := b.MayMigrateTo(&e); got != c.migrates {
			t.Errorf("%s: may migrate: %t", name, got)
		}
		if got := e.Shares(AddrKey("red", virtual), &b); got != c.shares {
			t.Errorf("%s: shares: %t", name, got)
		}
	}
}
