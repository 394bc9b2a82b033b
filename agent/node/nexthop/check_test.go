// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"testing"

	"picot.dev/picot/internal/model"
)

func TestNewHostAtANextHopsAddressIsCheckedAnew(t *testing.T) {
	s := newHopSite(t)
	var d model.Delta
	d.SetBinding(model.AddrKey("red", hopAddress(1)), s.state.Neighbors[model.AddrKey("red", hopAddress(0))])
	s.apply(d)
	if h := s.nodes[2].networks["red"].find(hopAddress(1)); h.mac != hopMAC(0) || h.state != hopUnchecked {
		t.Errorf("the next hop has the MAC %v and the state %d", h.mac, h.state)
	}
}
