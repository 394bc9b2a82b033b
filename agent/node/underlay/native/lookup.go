// SPDX-License-Identifier: Apache-2.0

package native

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
)

// This file keeps picot's routes and rules in the kernel, and asks the kernel for the next hops to each locator.
// The rules keep the host and its pods from forging native packets; see package routes.

// plan holds what the last lookup found out about another node.
type plan struct {
	route      routes.NodeRoute // the route that picot installs to the node's locator, if that has a NextHop
	ignoredHop string           // the reason why the node's spec.nextHop is not used, or empty
	result     routes.Result    // the kernel's next hops to the node's locator
}

// target returns the outer destination address of packets to a node. This is the first SID of spec.via if that is
// set, and otherwise the node's SID. The result is not ok for an invalid locator, which the tables report.
func (t *Transport) target(n *model.Node) (_ netip.Addr, ok bool) {
	l, err := srv6.LocatorFrom(n.Locator)
	if err != nil {
		return netip.Addr{}, false
	}
	if len(n.Via) > 0 {
		return n.Via[0], true
	}
	return srv6.NewSID(l, t.config.Function, 0, 0).Addr(), true
}

// waypoints returns the addresses whose routes tell which device leads to a node: a global spec.nextHop, and then the
// node's own addresses.
func waypoints(n *model.Node) []netip.Addr {
	if n.NextHop.IsGlobalUnicast() {
		return append([]netip.Addr{n.NextHop}, n.UnderlayAddresses()...)
	}
	return n.UnderlayAddresses()
}

// PathsTo returns the route to the first waypoint of a node that has one. For a node without addresses, it falls back
// to the routes to its locator, if these can decide about an uplink.
func (t *Transport) PathsTo(n *model.Node) ([]routes.Path, error) {
	paths, err := t.uplinks.FirstPath(waypoints(n)...)
	if err != nil || len(paths) > 0 || len(n.Addresses) > 0 || !t.uplinks.Searches() {
		return paths, err
	}
	if to, ok := t.target(n); ok {
		hops, _ := t.config.Routes.Lookup(to, t.config.Owner.Mark) // without a route, hops is empty
		for _, h := range hops {
			paths = append(paths, routes.Path{Link: h.Link})
		}
	}
	return paths, nil
}

// UsesLink reports whether a next hop or the route to another node's address is on the device with this index.
func (t *Transport) UsesLink(index int) bool {
	return t.addresses.UsesLink(index) || t.resolver.UsesLink(index)
}

// UsesNeighbor reports whether a neighbour is a next hop. Any goroutine may call it.
func (t *Transport) UsesNeighbor(k routes.NeighborKey) bool { return t.resolver.Relevant(k) }

// noIPv6 reports whether IPv6 is disabled on this node. It can then neither send nor route a native packet.
func (t *Transport) noIPv6() bool {
	return t.uplinks.KnowsAddresses() && !t.uplinks.HasAddress(netip.Addr.Is6)
}

// LookUp updates picot's routes and the next hops of the given nodes.
func (t *Transport) LookUp(now time.Time, nodes map[string]*model.Node, all bool) (next time.Time) {
	if all {
		t.lookedUp = t.linkStates()
		t.driver.Resync()
	}
	t.retryAt = t.addresses.Update(now, t.destinations(nodes), t.config.Routes.Paths)
	gone, wanted := t.makePlans(now, nodes)
	self := t.tables.Self()
	if self != nil || t.clearRoutes {
		t.syncRoutes(now, self, gone, wanted, all)
	}
	unused := t.noIPv6() || (self == nil && t.clearRoutes)
	if unused {
		nodes = nil
	}
	t.resolve(now, nodes, all)
	t.retryIfTransient(now, t.failed)
	for _, nextRetry := range []func() (time.Time, bool){t.driver.NextRetry, t.resolver.NextRetry} {
		if at, ok := nextRetry(); ok {
			t.retryAt = manager.Earliest(t.retryAt, at)
		}
	}
	return t.retryAt
}

// destinations returns the waypoints of each node, in the form that the kernel needs for a route lookup.
func (t *Transport) destinations(nodes map[string]*model.Node) map[string][]netip.AddrPort {
	all := make(map[string][]netip.AddrPort, len(nodes))
	for name, n := range nodes {
		all[name] = nil
		if n == nil {
			continue
		}
		for _, a := range waypoints(n) {
			all[name] = append(all[name], netip.AddrPortFrom(a, t.config.UDPPort))
		}
	}
	return all
}

// makePlans replaces the plans of the given nodes. It returns their previous locators, and their new routes.
func (t *Transport) makePlans(now time.Time, nodes map[string]*model.Node) (gone []netip.Prefix, wanted []routes.NodeRoute) {
	planner := t.newPlanner(now)
	for name, n := range nodes {
		if old := t.plans[name]; old != nil {
			gone = append(gone, old.route.Locator)
			delete(t.plans, name)
		}
		if n != nil {
			t.plans[name] = planner.plan(n)
			wanted = append(wanted, t.plans[name].route)
		}
	}
	return gone, wanted
}

// syncRoutes updates picot's routes and rules. If all is true, wanted has the route of every other node.
func (t *Transport) syncRoutes(now time.Time, self *model.Node, gone []netip.Prefix, wanted []routes.NodeRoute, all bool) {
	switch {
	case self == nil || t.noIPv6():
		t.rejected = nil
		t.driver.Clear()
	case all:
		t.rejected = t.driver.Set(routes.Desired{Self: self.Locator, Nodes: wanted})
	default:
		t.rejected = t.driver.Change(gone, wanted)
	}
	t.logChange("routes", t.rejected)
	_, t.failed = t.driver.Apply(now)
	t.repairs += device.LogRepairs(t.config.Log, "", t.driver.Repaired())
	t.badHops = map[netip.Prefix]error{}
	for _, err := range t.driver.Failures() {
		if bad, ok := errors.AsType[*routes.NextHopError](err); ok {
			t.badHops[bad.Locator] = err
		} else {
			t.failed = errors.Join(t.failed, err)
		}
	}
}

// resolve asks the kernel for the next hops to the given nodes, and has it keep their MACs resolved.
func (t *Transport) resolve(now time.Time, nodes map[string]*model.Node, all bool) {
	targets := make(map[string]netip.Addr, len(nodes))
	for name, n := range nodes {
		if n == nil {
			continue
		}
		if to, ok := t.target(n); ok {
			targets[name] = to
		}
	}
	resolve := t.resolver.Add
	if all {
		resolve = t.resolver.Resolve
	}
	results, err := resolve(now, slices.Collect(maps.Values(targets)))
	t.failed = errors.Join(t.failed, err)
	for name, to := range targets {
		t.plans[name].result = results[to]
	}
	var unmanaged error
	for _, f := range t.resolver.Failures() {
		unmanaged = errors.Join(unmanaged, f.Err)
	}
	t.logChange("managed neighbours", unmanaged)
}

// retryIfTransient schedules another lookup if err shows that the kernel could not answer for the moment.
func (t *Transport) retryIfTransient(now time.Time, err error) {
	if routes.IsTransient(err) {
		t.retryAt = manager.Earliest(t.retryAt, now.Add(manager.EarlyRetry))
	}
}

// logChange logs an error about a subject only when the error changes, and logs once when it is resolved.
func (t *Transport) logChange(about string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if t.logged[about] == text {
		return
	}
	t.logged[about] = text
	if err != nil {
		t.config.Log.Warn("unresolved", "about", about, "error", err)
	} else {
		t.config.Log.Info("resolved", "about", about)
	}
}
