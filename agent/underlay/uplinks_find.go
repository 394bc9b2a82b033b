// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file decides which device each uplink is. Each entry of --uplink is one uplink. Without that setting
// the node has one uplink, which may be any device. uplinks_attach.go decides whether to attach XDP to it.

const (
	// moveAfter is how long the routes must prefer another device before an uplink moves to that device.
	// Moving resets both cards, so an uplink must not follow a short change of the routes.
	moveAfter = 20 * time.Second
	// rereadAfter is the interval at which the agent reads the node's addresses while it finds no device for
	// an uplink. The agent also reads them again this long after a change of an uplink's device, because the
	// kernel adds the link-local address only after it has reported the carrier.
	rereadAfter = 2 * time.Second
	// sampleSize is the number of other nodes whose routes decide about the uplinks. The limit keeps the cost
	// independent of the size of the cluster.
	sampleSize = 8
)

// survey holds the facts from which the agent chooses the uplinks and the node's addresses.
type survey struct {
	stale     bool      // true if the routes or addresses in the kernel may have changed
	due       time.Time // when to read the kernel again although it reported no change; zero if never
	peers     peerSummary
	addresses map[int][]netip.Addr // the node's addresses, by device index
	paths     []routes.Path        // the routes to the nodes of peers.sample; unreachable nodes are omitted
	pathUp    bool                 // true if at least one of the paths leaves by a device that is up
	// pinned holds the names of the devices to which an earlier agent attached the uplink's XDP program. It
	// is nil until the first use.
	pinned map[string]bool
}

// find assigns a device to each uplink, and returns the time at which to call it again. It changes the kernel
// only if an attached uplink moves to another device, so a new agent may call it before the takeover.
func (u *uplinks) find(now time.Time, self *model.Node) (next time.Time) {
	s := &u.survey
	if u.nodesChanged {
		sample := s.peers.sample
		u.nodesChanged, u.dirty, s.peers = false, true, summarize(u.tables.State().Nodes, u.config.NodeName)
		s.stale = s.stale || !slices.EqualFunc(sample, s.peers.sample, func(a, b model.Node) bool {
			return a.Name == b.Name && slices.Equal(u.addressesToLookUp(&a), u.addressesToLookUp(&b))
		})
	}
	if !s.due.IsZero() && !now.Before(s.due) {
		s.stale, s.due = true, time.Time{}
	}
	if !s.stale {
		return s.due
	}
	s.stale, u.dirty = false, true
	if addresses, err := u.config.Routes.LinkAddresses(); err == nil {
		s.addresses = addresses
	} else {
		s.due = now.Add(manager.LastRetry)
	}
	u.followOverride(self)
	if !u.readPaths() || u.lacksIPv6() {
		s.due = manager.Earliest(s.due, now.Add(rereadAfter))
	}
	for _, x := range u.all {
		s.due = manager.Earliest(s.due, u.follow(now, x, u.pick(x, self)))
		if _, there := u.links.Lookup(x.name); !there && !x.unused && !x.selector.IsName() || u.overrideProblem != "" {
			s.due = manager.Earliest(s.due, now.Add(rereadAfter))
		}
	}
	return s.due
}

// lacksIPv6 reports whether an uplink of a native node is up but has no IPv6 address. The agent gets no event
// about a new link-local address, so it must then read the addresses repeatedly.
func (u *uplinks) lacksIPv6() bool {
	return u.setting() == model.Native && slices.ContainsFunc(u.all, func(x *uplink) bool {
		l := u.links.Get(x.name)
		return l.Up && !u.survey.hasIPv6(l)
	})
}

// onLink records a change of a device, and reports whether the device is an uplink or leads to another node.
func (u *uplinks) onLink(l linkmon.Link) bool {
	if !u.has(l.Name) && u.survey.pathsOver(l) == 0 {
		return false
	}
	if u.survey.addresses != nil { // the first list of devices is no change
		u.survey.due = manager.Earliest(u.survey.due, time.Now().Add(rereadAfter))
	}
	return true
}

// followOverride gives the uplinks the selectors of spec.uplink in this node's SRv6Node, or those of --uplink
// if that field is empty. A wrong spec.uplink is reported and changes nothing, so that a typo cannot
// disconnect the node.
func (u *uplinks) followOverride(self *model.Node) {
	if self == nil {
		return
	}
	u.overrideProblem = ""
	if self.Uplink == u.override {
		return
	}
	entries := u.config.Uplinks
	if self.Uplink != "" {
		entries = strings.Split(strings.ReplaceAll(self.Uplink, " ", ""), ",")
	}
	selectors, err := device.ParseSelectors(entries)
	if len(selectors) > len(u.all) {
		err = fmt.Errorf("it has %d entries, but the agent reserved memory for %d: give --uplink as many entries", len(selectors), len(u.all))
	}
	for _, s := range selectors {
		if self.Uplink != "" && len(u.matching(s)) == 0 {
			err = fmt.Errorf("no device matches %s", s)
		}
	}
	if err != nil {
		u.overrideProblem = fmt.Sprintf("spec.uplink %q is ignored: %v", self.Uplink, err)
		return
	}
	u.override = self.Uplink
	u.setSelectors(selectors)
}

// setSelectors gives each uplink the selector with its number. Without any selector, the first uplink may be
// any device.
func (u *uplinks) setSelectors(selectors []device.Selector) {
	for i, x := range u.all {
		x.selector, x.unused = device.Selector{}, i > 0 && i >= len(selectors)
		if i < len(selectors) {
			x.selector = selectors[i]
		}
		if x.unused || x.selector.IsSet() && !x.selector.Matches(x.name, u.survey.addresses[u.links.Get(x.name).Index]) {
			u.move(x, x.selector.String())
		}
	}
}

// matching returns the devices that a selector matches, sorted by name. It omits workload ports.
func (u *uplinks) matching(s device.Selector) (all []linkmon.Link) {
	for l := range u.links.All() {
		if !u.ports.IsPort(l.Name) && s.Matches(l.Name, u.survey.addresses[l.Index]) {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b linkmon.Link) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// addressesToLookUp returns the addresses whose route tells which device leads to another node, best first.
func (u *uplinks) addressesToLookUp(n *model.Node) (all []netip.Addr) {
	if n.NextHop.IsGlobalUnicast() && (u.setting() == model.Native || !receivesUDP(n)) {
		all = append(all, n.NextHop)
	}
	for _, a := range n.UDPAddresses(0) {
		all = append(all, a.Addr())
	}
	return all
}

// readPaths looks up the routes to a sample of the other nodes. If the kernel cannot answer for the moment, it
// keeps the previous routes and returns false.
func (u *uplinks) readPaths() bool {
	s := &u.survey
	var paths []routes.Path
	up := false
	searching := slices.ContainsFunc(u.all, func(x *uplink) bool { return !x.unused && !x.selector.IsName() })
	for _, n := range s.peers.sample {
		if p, ok := u.firstPath(u.addressesToLookUp(&n)...); ok {
			for l := range u.links.All() {
				up = up || l.Index == p.Link && l.Up
				if l.Index == p.Link {
					p.MTU = l.MTU - p.IPsecHeaders // the MTU of one route says nothing about the node
				}
			}
			paths = append(paths, p)
		} else if p.Err != nil {
			return false
		} else if searching && len(n.Addresses) == 0 {
			hops, _ := u.config.Routes.Lookup(u.targets(map[string]bool{n.Name: true})[n.Name], u.config.Owner.Mark)
			for _, h := range hops { // without a route to the node's locator, hops is empty
				paths = append(paths, routes.Path{Link: h.Link})
			}
		}
	}
	s.paths, s.pathUp = paths, up
	return true
}

// firstPath returns the route to the first of the addresses that has one. The path has an error only if the
// kernel cannot answer for the moment.
func (u *uplinks) firstPath(addresses ...netip.Addr) (routes.Path, bool) {
	for _, a := range addresses {
		if p := u.config.Routes.Paths(netip.AddrPortFrom(a, u.config.UDPPort))[0]; p.Err == nil || routes.IsTransient(p.Err) {
			return p, p.Err == nil
		}
	}
	return routes.Path{}, false
}

// pathsOver returns how many of the sampled routes to other nodes leave by a device.
func (s *survey) pathsOver(l linkmon.Link) (n int) {
	for _, p := range s.paths {
		if p.Link == l.Index {
			n++
		}
	}
	return n
}

// pick returns the name of the device that an uplink should be at this moment.
func (u *uplinks) pick(x *uplink, self *model.Node) string {
	if x.unused || x.selector.IsName() {
		return x.name
	}
	s := &u.survey
	free := slices.DeleteFunc(u.matching(x.selector), func(l linkmon.Link) bool { return l.Name != x.name && u.has(l.Name) })
	current, there := u.links.Lookup(x.name)
	stays := there && slices.Contains(free, current)
	if len(free) == 0 || stays && (s.pathsOver(current) > 0 || len(s.paths) == 0 && len(s.peers.sample) > 0) {
		// Keep the device while it leads to any node, and while an outage has removed all routes.
		return x.name
	}
	// Each rule gives a device a score. The first rule that gives any device a positive score decides.
	for _, score := range []func(linkmon.Link) int{
		func(l linkmon.Link) int { return one(!there && u.wasPinned(l.Name)) },
		s.pathsOver,
		func(l linkmon.Link) int { return one(stays && x.selector.IsSet() && l == current) },
		func(l linkmon.Link) int { return one(self != nil && s.hasNodeAddress(l, self)) },
		u.carriesDefaultRoute(),
		func(l linkmon.Link) int {
			return one(x.selector.IsSet()) * (1 + one(l.Up) + one(len(s.addresses[l.Index]) > 0))
		},
	} {
		if best := slices.MaxFunc(free, func(a, b linkmon.Link) int { return cmp.Compare(score(a), score(b)) }); score(best) > 0 {
			return best.Name
		}
	}
	return x.name
}

// one returns 1 for true and 0 for false.
func one(b bool) int {
	if b {
		return 1
	}
	return 0
}

// hasNodeAddress reports whether a device has one of the addresses of this node's SRv6Node. The loopback
// device and dummy devices do not count, because they lead to no other node.
func (s *survey) hasNodeAddress(l linkmon.Link, self *model.Node) bool {
	return l.Name != "lo" && l.Type != "dummy" &&
		slices.ContainsFunc(s.addresses[l.Index], func(a netip.Addr) bool { return slices.Contains(self.Addresses, a) })
}

// carriesDefaultRoute returns a function that returns 1 for the device of the default route, and 0 for other
// devices. It finds that route by looking up addresses that are reserved for documentation (RFC 5737 and RFC
// 9637), for which a node has no other route.
func (u *uplinks) carriesDefaultRoute() func(linkmon.Link) int {
	p, ok := u.firstPath(netip.MustParseAddr("203.0.113.254"), netip.MustParseAddr("3fff::1"))
	return func(l linkmon.Link) int { return one(ok && l.Index == p.Link) }
}

// wasPinned reports whether an earlier agent left the uplink's XDP program on the named device.
func (u *uplinks) wasPinned(name string) bool {
	if u.survey.pinned == nil {
		u.survey.pinned = map[string]bool{}
		pins, _ := u.config.Devices.Pins(u.config.PinDir) // the cleanup of leftover pins reports the error
		for _, pin := range pins {
			if pin.Kind == xdp.Uplink && pin.Alive {
				u.survey.pinned[pin.Name] = true
			}
		}
	}
	return u.survey.pinned[name]
}

// follow moves an uplink to the device "want" once that device has been the better one for the time moveAfter.
// An uplink without a device moves at once. The result is the time of a pending move, or zero.
func (u *uplinks) follow(now time.Time, x *uplink, want string) time.Time {
	if want != x.movingTo {
		x.movingTo, x.moveAt = want, now.Add(moveAfter)
	}
	if want == x.name {
		return time.Time{}
	}
	if _, there := u.links.Lookup(x.name); there && now.Before(x.moveAt) {
		return x.moveAt
	}
	u.log.Info("uplink found", "device", want, "before", x.name)
	u.move(x, want)
	return time.Time{}
}

// move makes another device the uplink, and removes picot's XDP program from the previous device.
func (u *uplinks) move(x *uplink, name string) {
	if name == x.name {
		return
	}
	if x.program != nil {
		if err := u.detach(x, true); err != nil {
			u.log.Error("detach uplink failed", "device", x.name, "error", err)
		}
	}
	// Without sockets, the previous device may still have a pinned program. Have the cleanup remove it.
	if x.hadProgram || u.survey.pinned[x.name] {
		u.ports.SweepAgain()
	}
	delete(u.survey.pinned, x.name)
	*x = uplink{name: name, number: x.number, selector: x.selector, unused: x.unused}
}

// has reports whether the named device is an uplink.
func (u *uplinks) has(name string) bool {
	return name != "" && slices.ContainsFunc(u.all, func(x *uplink) bool { return x.name == name })
}

// names returns the device name of each uplink, by uplink number. An uplink for which no device has been found
// has the text of its selector as its name, which may be empty.
func (u *uplinks) names() []string {
	names := make([]string, len(u.all))
	for i, x := range u.all {
		names[i] = x.name
	}
	return names
}
