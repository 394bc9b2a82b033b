// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
)

// noteNextHop reports whether m, which port p received, is the answer of a route's next hop to the agent's ARP
// request or Neighbor Solicitation. If so, it sets the flag from which the agent learns that the next hop is
// alive. Only the port that has the next hop's MAC can set that flag.
func (w *Walk) noteNextHop(s *table.Snapshot, p *table.Port, v *table.NetworkView, m *arpnd.Message) bool {
	if len(v.NextHops) == 0 || m.EtherDst != v.Gateway.MAC || !isReply(m) {
		return false
	}
	r := v.Router(claimed(m).Addr())
	if t := s.FDB(p.Net, r.MAC.Uint64()); r.Heard == nil || t.Kind() != table.KindLocal || t.Index() != p.ID.Index() {
		return false
	}
	if !w.tracing {
		r.Heard.Store(true)
	}
	return true
}
