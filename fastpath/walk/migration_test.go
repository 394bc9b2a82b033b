// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	. "picot.dev/picot/fastpath/walk/walktest"
)

func TestADormantPortSendsOnlyAnnouncementsOutside(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		x := newWire(t)
		x.changePort(x.PortA, func(p *table.Port) { p.Dormant = true })
		x.DeleteFDB(Red, MACA)
		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACA, Node: "node2", Segment: 7}))
		rarp := make([]byte, arpnd.RARPLen)
		arpnd.BuildRARP(rarp, MACA)
		x.expect(x.fromPort(request(t, MACA, f.a, f.x)), "external_standby")
		x.expect(x.fromPort(request(t, MACA, netip.Addr{}, f.x)), "external_standby")
		x.expect(x.fromPort(rarp), "eth1")
		x.expect(x.fromPort(announcement(t, MACA, f.a)), "eth1")
		x.expect(x.fromPort(datagram(t, macX, MACA, f.a, f.x)), "external_standby")
	})
}

func TestANodeExpectsThatItsVMRunsElsewhere(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		x := newWire(t)
		x.changePort(x.PortA, func(p *table.Port) { p.Migratable = true })
		x.expect(x.fromOutside(request(t, macX, f.x, f.a)), "a")
		x.expect(x.fromOutside(announcement(t, MACA, f.a)), "external_not_flooded")
		x.expect(x.fromOutside(datagram(t, MACB, MACA, f.a, f.y)), "external_inside_source")
	})
}
