// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// A tenant writes spec.nat. It can so keep the routers from starting, and can restart them. A router answers no check
// before it has started, or while it stops. So their route is a problem of the cluster only if a router has worked, and
// has failed although its Network asks for no restart.

// life is what a node has seen of a router of spec.nat.
type life uint8

const (
	starting life = iota // it has not been alive yet, or the host is no such router
	working
	outdated // its Network has asked for a restart, which undoing the edit does not cancel
)

// noteWorkingRouters remembers which routers of spec.nat have been alive.
func (x *networkHops) noteWorkingRouters() {
	for _, a := range x.nat.Addresses {
		h := x.find(a)
		if h != nil && h.state == hopAlive && h.life == starting && x.nat.Trusts(h.owner.Namespace) {
			h.life = working
		}
	}
}

// setFindings reports the first host that is refused as a next hop, and the first route that has no next hop in use
// for another reason. One fault can affect thousands of routes.
func (x *networkHops) setFindings(network string, dead []*model.NetworkRoute) {
	x.findings = nil
	if !x.watched {
		return
	}
	for _, f := range slices.Concat(x.refusal(), x.deadRoute(dead)) {
		f.Object = tables.NetworkRef(network)
		x.findings = append(x.findings, f)
	}
}

func isRefused(h *nextHop) bool { return h != nil && h.state == hopRefused }

// refusal returns the finding NextHopRefused, if any. An address of spec.nat comes last, so that it hides no problem.
func (x *networkHops) refusal() finding.List {
	f := finding.Finding{
		Code: finding.NextHopRefused, Severity: finding.Problem,
		Remedy: "choose another address in spec.routes, or give that workload's namespace the role Router in spec.grants if you trust it",
	}
	i := slices.IndexFunc(x.all, func(h *nextHop) bool { return isRefused(h) && !x.nat.Reserves(h.address) })
	if i < 0 {
		i = slices.IndexFunc(x.all, isRefused)
		f.Severity = finding.Workload
		f.Remedy = "list a free address in spec.nat.addresses instead, or delete that workload"
	}
	if i < 0 {
		return nil
	}
	f.Cause = fmt.Sprintf("next hop %s is not used, because the workload with that address may not be a next hop", x.all[i].address)
	f.Private = "NetworkEndpoint " + x.all[i].owner.String()
	return finding.List{f}
}

// deadRoute returns the finding NoNextHop, if any. The routes to the routers of spec.nat come last here too.
func (x *networkHops) deadRoute(dead []*model.NetworkRoute) finding.List {
	dead = slices.DeleteFunc(dead, func(r *model.NetworkRoute) bool {
		return !slices.ContainsFunc(r.Via, func(a netip.Addr) bool { return !isRefused(x.find(a)) })
	})
	if len(dead) == 0 {
		return nil
	}
	f := finding.Finding{Code: finding.NoNextHop, Severity: finding.Problem, Remedy: "start or repair its routers; picot show routes lists them"}
	if others := slices.DeleteFunc(slices.Clone(dead), x.nat.Serves); len(others) > 0 {
		dead = others
	} else {
		f.Remedy = "read the Network's condition NATReady; picot show routes lists the routers of spec.nat"
		if !slices.ContainsFunc(dead, x.hasFailedRouter) {
			f.Severity = finding.Workload
		}
	}
	f.Cause = fmt.Sprintf("no next hop of the route to %s is alive", dead[0].To)
	if len(dead) > 1 {
		f.Cause = fmt.Sprintf("no next hop of %d routes is alive, such as the route to %s", len(dead), dead[0].To)
	}
	if h := x.find(dead[0].Via[0]); h != nil && !isRefused(h) { // the reason of a refusal names a tenant's endpoint
		f.Cause += fmt.Sprintf(" (%s: %s)", h.address, x.reason(h))
	}
	return finding.List{f}
}

// hasFailedRouter reports whether a next hop of a dead route has worked as a router of the present spec.nat.
func (x *networkHops) hasFailedRouter(r *model.NetworkRoute) bool {
	return slices.ContainsFunc(r.Via, func(a netip.Addr) bool {
		h := x.find(a)
		return h != nil && h.life == working
	})
}
