// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
)

func TestOnlyDHCPWithAServerIsExemptFromPolicies(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	c.network.DHCP.ServerInNetwork = true
	c.Must(c.SetNetwork(c.network))
	c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('e'), Node: "node2", Segment: 'e', Roles: model.RoleDHCPServer}))
	c.allow('a', nothing, nothing)
	for to, want := range map[byte]string{'e': "node2", 'f': "policy_egress", 'b': "policy_egress"} {
		frame := DHCPFrame(t, hostMAC(to), hostMAC('a'), hostMAC('a'), c.address('a'), c.address(to), 67)
		c.want("to "+string(to), 'a', frame, want)
	}
}
