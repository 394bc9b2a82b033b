// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"testing"
)

func TestSavedTicketBelongsToOneNetworkAddressAndMAC(t *testing.T) {
	saved := savedKey("red", &nextHop{address: hopAddress(1), mac: hopMAC(1)})
	for name, other := range map[string]string{
		"Network": savedKey("blue", &nextHop{address: hopAddress(1), mac: hopMAC(1)}),
		"address": savedKey("red", &nextHop{address: hopAddress(2), mac: hopMAC(1)}),
		"MAC":     savedKey("red", &nextHop{address: hopAddress(1), mac: hopMAC(2)}),
	} {
		if other == saved {
			t.Errorf("a next hop with another %s gets the ticket", name)
		}
	}
}
