// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/mtu"
)

// nodes maintains the paths to other nodes: picot's routes and rules in the kernel, and the next hops to
// every node.
type nodes struct {
	*inputs
	uplinks   *uplinks
	udp       *udpTransport
	transport *transport
	resolver  *routes.Resolver
	driver    *routes.Driver

	dirty bool // true if the next hops of all nodes must be looked up
	// changed names the nodes whose next hops must be looked up again. It matters only if no lookup of all
	// nodes is due.
	changed map[string]bool
	next    time.Time               // when the next hops of all nodes are next looked up; zero if that is not scheduled
	plans   map[string]*plan        // by the name of the other node
	routed  map[string]netip.Prefix // the locator of each other node, as it was last given to the route driver
	refused error                   // the reason why the route driver rejected some of the desired routes
	// The field "attached" holds the interface index of each uplink. It is recorded whenever the next hops of
	// all nodes are looked up.
	attached []int
	// ipv6 holds the indexes of the devices that have an IPv6 address. It is empty if IPv6 is disabled on this
	// node, and nil if the kernel's addresses have never been read.
	ipv6    map[int]bool
	guarded bool // true if picot's routes and rules were needed at the last lookup; see needsGuard
	// guardUntil is the time at which picot's routes and rules are removed after the last node has left native
	// SRv6, or zero.
	guardUntil time.Time
	// mainTable holds the prefixes that the main routing table had when it was last read, without the default
	// routes. It is nil before the first read.
	mainTable routes.PrefixSet
	// noSourceSince is the time since which the kernel has had no source address for some node, or zero.
	noSourceSince time.Time

	clearRoutes bool                   // if true, picot's routes and rules are removed while this node has no SRv6Node
	failed      error                  // the errors of reading or writing picot's routes
	badHops     map[netip.Prefix]error // the kernel's error for each locator whose next hop it rejects
	// logged holds the last logged error about each subject, so that an error is not logged twice.
	logged map[string]string

	paths map[string]Path
	// faults holds the reason why a node has no next hop, unless a fault of this node explains that.
	faults map[string]finding.Finding
	// onUDP has an entry for each node to which packets travel by UDP. While the path is changing to native SRv6,
	// the entry is the deadline for that change.
	onUDP map[string]time.Time
	limit mtu.Limit // the narrowest part of the underlay
}

// plan holds what one lookup found out about another node.
type plan struct {
	addresses []address // the node's addresses that the kernel can reach, with the preferred one first
	// noAddress is the reason why the kernel reaches none of the node's addresses. It is nil if the node has no
	// address at all.
	noAddress error

	transport  model.Transport  // the transport that the settings call for
	reason     string           // the reason for that transport
	route      routes.NodeRoute // the route that picot installs to the node's locator, if that has a NextHop
	ignoredHop string           // the reason why the node's spec.nextHop is not used, or empty
}

func newNodes(in *inputs, ups *uplinks, udp *udpTransport, t *transport) *nodes {
	c := &in.config
	return &nodes{
		inputs: in, uplinks: ups, udp: udp, transport: t, dirty: true,
		resolver: routes.NewResolver(c.Routes, c.Owner), driver: routes.NewDriver(c.Routes, c.Owner),
		changed: map[string]bool{}, plans: map[string]*plan{}, routed: map[string]netip.Prefix{},
		paths: map[string]Path{}, faults: map[string]finding.Finding{}, onUDP: map[string]time.Time{},
		logged: map[string]string{},
	}
}

// usesLink reports whether a next hop or the route to another node's address is on the device with this index.
func (n *nodes) usesLink(index int) bool {
	for _, p := range n.plans {
		if slices.ContainsFunc(p.addresses, func(a address) bool { return a.path.Link == index }) {
			return true
		}
	}
	return n.resolver.UsesLink(index)
}

// onDesired marks the changed nodes, so that their next hops are looked up again.
func (n *nodes) onDesired(d model.Delta) {
	for name := range d.Nodes {
		n.changed[name] = true
		n.dirty = n.dirty || name == n.config.NodeName
	}
}

// setClearRoutes chooses what happens to picot's routes and rules while this node has no SRv6Node. If forget
// is true, they are removed from the kernel.
func (n *nodes) setClearRoutes(forget bool) {
	n.dirty = n.dirty || forget != n.clearRoutes
	n.clearRoutes = forget
}

// due reports whether the next hops of any node must be looked up now.
func (n *nodes) due(now time.Time) bool {
	return n.dirty || len(n.changed) > 0 || manager.Reached(now, n.next)
}

// sync updates the routes and next hops of the nodes that changed. It updates all nodes when a change may
// affect all of them or a retry is due. It returns the time at which to call it again.
func (n *nodes) sync(now time.Time) (next time.Time) {
	n.dirty = n.dirty || !slices.Equal(n.attached, n.uplinks.attached())
	if !n.due(now) {
		return n.next
	}
	self, known := n.tables.State().Nodes[n.config.NodeName]
	all := n.dirty || manager.Reached(now, n.next) || !known || n.failed != nil || n.refused != nil || n.guarded != n.needsGuard(now)
	names := n.changed
	if all {
		names = n.startOver(now)
	}
	delete(names, n.config.NodeName)
	n.dirty, n.changed = false, map[string]bool{}
	n.makePlans(now, names)
	if known || n.clearRoutes {
		n.syncRoutes(now, names, self.Locator, known, all)
	}
	targets := n.targets(names)
	maps.DeleteFunc(targets, func(name string, _ netip.Addr) bool {
		return n.plans[name].transport != model.Native || n.noIPv6() || !known && n.clearRoutes
	})
	resolve := n.resolver.Add
	if all {
		resolve = n.resolver.Resolve
	}
	results, err := resolve(now, slices.Collect(maps.Values(targets)))
	n.failed = errors.Join(n.failed, err)
	var unmanaged error
	for _, f := range n.resolver.Failures() {
		unmanaged = errors.Join(unmanaged, f.Err)
	}
	n.logChange("managed neighbours", unmanaged)
	n.retryIfTransient(now, n.failed)
	for _, retry := range []func() (time.Time, bool){n.driver.NextRetry, n.resolver.NextRetry} {
		if t, ok := retry(); ok {
			n.scheduleLookup(t)
		}
	}
	for name := range names {
		n.updatePath(now, name, results[targets[name]], known)
	}
	n.limit = n.narrowest()
	if now.Before(n.guardUntil) {
		n.scheduleLookup(n.guardUntil)
	}
	return n.next
}

// startOver prepares a lookup of all nodes. It returns their names, including those of deleted nodes.
func (n *nodes) startOver(now time.Time) map[string]bool {
	names := maps.Clone(n.changed)
	for name := range n.tables.State().Nodes {
		names[name] = true
	}
	for name := range n.routed {
		names[name] = true
	}
	n.next = time.Time{}
	n.attached = n.uplinks.attached()
	n.readIPv6()
	n.guarded = n.needsGuard(now)
	return names
}

// makePlans replaces the plans of the named nodes, and deletes the plans of those that no longer exist.
func (n *nodes) makePlans(now time.Time, names map[string]bool) {
	var existing []*model.Node
	previous := map[netip.AddrPort]routes.Path{}
	for name := range names {
		if old := n.plans[name]; old != nil {
			for _, a := range old.addresses {
				previous[a.AddrPort] = a.path
			}
		}
		delete(n.plans, name)
		if node, ok := n.tables.State().Nodes[name]; ok {
			n.plans[name] = &plan{route: routes.NodeRoute{Locator: node.Locator}}
			existing = append(existing, &node)
		}
	}
	paths := n.askKernel(now, existing, previous)
	n.awaitSource(now, paths)
	locators, native := n.locatorSet(), n.newNativePlanner(now, paths)
	for _, node := range existing {
		p := n.plans[node.Name]
		p.addresses, p.noAddress = n.reachableAddresses(node, paths, locators)
		p.transport, p.reason = n.transport.between(node)
		native.plan(node, p)
	}
}

// scheduleLookup schedules a lookup of the next hops of all nodes for the time t, unless an earlier lookup is
// already scheduled.
func (n *nodes) scheduleLookup(t time.Time) { n.next = manager.Earliest(n.next, t) }

// retryIfTransient schedules another lookup if err shows that the kernel could not answer for the moment. It
// reports whether it has done so.
func (n *nodes) retryIfTransient(now time.Time, err error) bool {
	transient := routes.IsTransient(err)
	if transient {
		n.scheduleLookup(now.Add(manager.EarlyRetry))
	}
	return transient
}

// syncRoutes updates picot's routes and rules for the named nodes. If all is true, names contains every node.
func (n *nodes) syncRoutes(now time.Time, names map[string]bool, self netip.Prefix, known, all bool) {
	var gone []netip.Prefix
	var wanted []routes.NodeRoute
	for name := range names {
		if old, ok := n.routed[name]; ok {
			gone = append(gone, old)
			delete(n.routed, name)
		}
		if p := n.plans[name]; p != nil {
			wanted = append(wanted, p.route)
			n.routed[name] = p.route.Locator
		}
	}
	switch {
	case !known || !n.guarded:
		n.refused = nil
		n.driver.Clear()
	case all:
		n.refused = n.driver.Set(routes.Desired{Self: self, Nodes: wanted})
	default:
		n.refused = n.driver.Change(gone, wanted)
	}
	_, applied := n.driver.Apply(now)
	n.repairs += device.LogRepairs(n.log, "", n.driver.Repaired())
	n.failed, n.badHops = applied, map[netip.Prefix]error{}
	for _, err := range n.driver.Failures() {
		if bad := new(routes.NextHopError); errors.As(err, &bad) {
			n.badHops[bad.Locator] = err
		} else {
			n.failed = errors.Join(n.failed, err)
		}
	}
	n.logChange("routes", n.refused)
}

// encap returns the outer headers for packets to a node, given the fields of c that depend on the next hop.
func (n *nodes) encap(node *model.Node, c srv6.EncapConfig) (_ *srv6.Encap, err error) {
	if c.Source, err = srv6.LocatorFrom(n.tables.State().Nodes[n.config.NodeName].Locator); err != nil {
		return nil, err
	}
	if c.Dest, err = srv6.LocatorFrom(node.Locator); err != nil {
		return nil, err
	}
	c.Function, c.FixedSource = n.config.Function, n.config.FixedSource
	return srv6.NewEncap(c)
}

// logChange logs an error about a subject only when the error changes, and logs once when it is resolved.
func (n *nodes) logChange(about string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if n.logged[about] == text {
		return
	}
	n.logged[about] = text
	if err != nil {
		n.log.Warn("unresolved", "about", about, "error", err)
	} else {
		n.log.Info("resolved", "about", about)
	}
}
