// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"fmt"
	"strings"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// explainRoute adds steps to the trace's result that show the route to ip, an address outside the network, and
// the next hop that the gateway chose.
func (x *run) explainRoute(net table.NetIndex, ip packet.IP) {
	v := x.snap.Networks[net]
	r, ok := v.Route(ip)
	switch {
	case !ok && !ip.IsRoutable():
		x.step("route", "routers do not forward packets to %s", ip)
		return
	case !ok:
		x.step("route", "%s is outside the network, and no route matches it", ip)
		if v.NAT.Inactive() {
			x.note("spec.nat adds no route, because picot is installed without nat.enabled")
		}
		return
	}
	x.step("route", "%s", describeRoute(v, r))
	router := x.trace.Router
	if router == nil {
		return
	}
	x.step("next hop", "this flow takes %s, MAC %s", router.Address, router.MAC)
	if len(v.Routes[r].Via) > 1 && v.Routes[r].Spread {
		x.note("a flow with other addresses or ports may take another next hop")
	}
	target := x.snap.FDB(net, router.MAC.Uint64())
	x.explainFDB(net, router.MAC, target)
	x.explainIsolation(net, target)
	x.explainPath(target)
}

// explainSource adds a step to the trace's result if port security compared the source address of the frame from
// port p with a route.
func (x *run) explainSource(p *table.Port) {
	var l packet.Layout
	if p.Security != model.SecurityMACAndIP || p.Net == 0 || !packet.Parse(x.frame, &l) || l.L3Len == 0 {
		return
	}
	v := x.snap.Networks[p.Net]
	switch r, ok := v.Route(l.Source); {
	case !ok:
	case x.trace.Reason == walk.ReasonSpoofedIP:
		x.step("source", "only the next hops of its route may send from %s: %s", l.Source, describeRoute(v, r))
	case v.LeadsTo(r, p.MAC):
		x.step("source", "the port may send from %s, because it is a next hop to %s", l.Source, v.Routes[r].To)
	}
}

// mayForward reports whether picot lets the workload of a port send the packets of other hosts.
func mayForward(p *table.Port) bool {
	return p.Roles&model.RoleRouter != 0 || p.Security != model.SecurityMACAndIP
}

// describeRoute returns a text such as "0.0.0.0/0 via 10.0.0.2 (active), 10.0.0.3 (down)".
func describeRoute(v *table.NetworkView, route table.Route) string {
	r := &v.Routes[route]
	hops := make([]string, len(r.Via))
	for i, a := range r.Via {
		hops[i] = fmt.Sprintf("%s (%s)", a, v.State(route, a))
	}
	text := fmt.Sprintf("%s via %s", r.To, strings.Join(hops, ", "))
	if v.NAT.Serves(r) {
		text += ": the routers of spec.nat"
	}
	return text
}
