// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func locatorChecks(c *Config, f *Facts) []Check {
	out := objectChecks(c, f)
	if f.Routing.Err != nil {
		return append(out, subject{"locator", ""}.skipped("routes", f.Routing.Err))
	}
	out = append(out, tableChecks(c, f)...)
	out = append(out, guardCheck(c, f))
	for _, name := range slices.Sorted(maps.Keys(f.Routing.Paths)) {
		out = append(out, pathChecks(c, f, name, f.Routing.Paths[name])...)
	}
	return out
}

// objectChecks checks this node's locator, and reports every picot object, such as a Network, that is invalid
// or in conflict.
func objectChecks(c *Config, f *Facts) []Check {
	a := subject{"locator", c.Node}
	w := f.Desired
	switch {
	case w == nil:
		return []Check{a.none("own", "give the agent's --manifests or --kubeconfig to check locators, networks and next hops")}
	case w.Err != nil:
		return []Check{a.fail("own", "give a --kubeconfig with a reachable server and permission to list picot's objects (see deploy)", "%v", w.Err)}
	}
	var out []Check
	self, known := w.State.Nodes[c.Node]
	node := func(t ObjectProblem) bool { return t.Object.Kind == v1alpha1.KindSRv6Node }
	mine := slices.IndexFunc(w.Problems, func(t ObjectProblem) bool {
		return node(t) && (t.Object.Name == c.Node || t.Holder.Name == c.Node)
	})
	switch {
	case mine >= 0:
		t := w.Problems[mine]
		out = append(out, a.fail("own", cmp.Or(t.Remedy, "give each node a locator of its own"), "%s", t.Text))
	case !known:
		out = append(out, a.fail("own", "add an SRv6Node "+c.Node+" with this node's locator, or correct --node-name", "SRv6Node %s does not exist", c.Node))
	case f.Agent.Runs && f.Agent.Status.Locator != "" && f.Agent.Status.Locator != self.Locator.String():
		out = append(out, a.fail("own", "give doctor the agent's --manifests or --kubeconfig; if they are the same, run picot show status to see what the agent waits for",
			"%s, but the agent uses %s", self.Locator, f.Agent.Status.Locator))
	default:
		out = append(out, a.ok("own", "%s, used by no other node", self.Locator))
		out = append(out, hostInLocator(a, f, self.Locator))
	}
	for i, t := range w.Problems {
		if !t.Kept {
			t.Text = "rejected: " + t.Text
		}
		if i != mine {
			out = append(out, subject{"locator", t.Object.String()}.warn("object", cmp.Or(t.Remedy, "correct the object"), "%s", t.Text))
		}
	}
	return out
}

// hostInLocator fails if the host has an address inside the node's locator, because picot receives all
// packets to the locator.
func hostInLocator(a subject, f *Facts, locator netip.Prefix) Check {
	for _, x := range f.Routing.Local {
		if locator.Contains(x.Prefix.Addr()) {
			return a.fail("host address", fmt.Sprintf("ip -6 addr del %s dev %s, and use an address outside the locator", x.Prefix, x.Device),
				"the host's address %s on %s is in the locator: packets to it go to picot, not to the host", x.Prefix, x.Device)
		}
	}
	return a.ok("host address", "no host address is in the locator")
}

// protocols names the routing protocol numbers of linux/rtnetlink.h and /etc/iproute2/rt_protos.
var protocols = map[uint8]string{
	unix.RTPROT_KERNEL: "the kernel", unix.RTPROT_BOOT: "a static route (boot)", unix.RTPROT_STATIC: "a static route",
	unix.RTPROT_RA: "a router advertisement", unix.RTPROT_ZEBRA: "zebra", unix.RTPROT_BIRD: "bird", unix.RTPROT_BGP: "bgp",
	unix.RTPROT_ISIS: "isis", unix.RTPROT_OSPF: "ospf", unix.RTPROT_DHCP: "dhcp", 18: "keepalived",
}

func protocol(o routes.Owner, p uint8) string {
	if p == o.Protocol {
		return "picot"
	}
	if name, ok := protocols[p]; ok {
		return name
	}
	return fmt.Sprintf("protocol %d", p)
}

// tableChecks checks that no other program uses picot's routing tables, rule priorities or protocol number.
func tableChecks(c *Config, f *Facts) []Check {
	a, o := subject{"locator", ""}, c.Owner
	var out []Check
	taken := ""
	for _, r := range f.Routing.Routes {
		if r.Table != unix.RT_TABLE_MAIN && r.Protocol != o.Protocol {
			taken = fmt.Sprintf("table %d has a route to %s, made by %s", r.Table, r.Prefix, protocol(o, r.Protocol))
		}
	}
	if taken != "" {
		out = append(out, a.fail("tables", "remove the route, or give picot other tables with --route-table and --guard-table", "%s", taken))
	} else {
		out = append(out, a.ok("tables", "%d and %d are used only by picot", o.Table, o.GuardTable))
	}
	foreign := ""
	for _, r := range f.Routing.Routes {
		if r.Table == unix.RT_TABLE_MAIN && r.Protocol == o.Protocol {
			foreign = fmt.Sprintf("the main table has a route to %s with protocol %d, which picot did not make", r.Prefix, o.Protocol)
		}
	}
	if foreign != "" {
		out = append(out, a.fail("protocol", "give picot another --route-protocol, or change the other daemon's", "%s: another daemon uses the same number", foreign))
	} else {
		out = append(out, a.ok("protocol", "%d is used only by picot", o.Protocol))
	}
	before := ""
	for _, r := range f.Routing.Rules {
		if r.Protocol != o.Protocol && r.Priority > 0 && r.Priority <= o.Priority+2 {
			before = fmt.Sprintf("rule %d (table %d)", r.Priority, r.Table)
		}
	}
	if before != "" {
		out = append(out, a.warn("rules", "give it a higher priority number than picot's rules, or lower picot's with --rule-priority", "%s comes before picot's rules", before))
	} else {
		out = append(out, a.ok("rules", "no other rule comes before %d to %d", o.Priority, o.Priority+2))
	}
	return out
}

// guardCheck checks that a running agent has installed its guard: the routing rules and unreachable routes
// that stop the host's own traffic from reaching the nodes' locators.
func guardCheck(c *Config, f *Facts) Check {
	a, o := subject{"locator", ""}, c.Owner
	if f.Agent.Denied {
		return a.skipped("guard", f.Agent.Err)
	}
	if !f.Agent.Runs {
		return a.none("guard", "no agent runs, which makes the rules")
	}
	if !needsGuard(c, f) {
		return a.none("guard", "not needed: this node has no IPv6, or no node receives native SRv6")
	}
	remedy := "wait for the agent's --refresh, after which it restores them; if they disappear again, find the program that removes them with ip monitor rule route"
	var missing []string
	for offset, table := range map[int]int{0: o.GuardTable, 1: o.Table, 2: unix.RT_TABLE_MAIN} {
		has := slices.ContainsFunc(f.Routing.Rules, func(r routes.Rule) bool {
			return r.Priority == o.Priority+offset && r.Protocol == o.Protocol && r.Table == table && r.Mark == o.Mark && r.Not == (offset == 0)
		})
		if !has {
			missing = append(missing, fmt.Sprintf("rule %d to table %d", o.Priority+offset, table))
		}
	}
	if self, err := netip.ParsePrefix(f.Agent.Status.Locator); err == nil {
		has := slices.ContainsFunc(f.Routing.Routes, func(r routes.Route) bool { return r.Table == o.Table && r.Unreachable && r.Prefix == self })
		if !has {
			missing = append(missing, fmt.Sprintf("unreachable %s in table %d", self, o.Table))
		}
	}
	for _, locator := range locators(f) {
		has := slices.ContainsFunc(f.Routing.Routes, func(r routes.Route) bool {
			return r.Table == o.GuardTable && r.Unreachable && r.Prefix == locator
		})
		if !has {
			missing = append(missing, fmt.Sprintf("unreachable %s in table %d", locator, o.GuardTable))
		}
	}
	if len(missing) > 0 {
		slices.Sort(missing)
		return a.fail("guard", remedy, "missing: %s", strings.Join(missing, ", "))
	}
	return a.ok("guard", "the rules and routes that keep the host out of locators exist")
}

// needsGuard reports whether the running agent must have installed its guard. That is the case if the host has
// IPv6 and any node may receive native SRv6.
func needsGuard(c *Config, f *Facts) bool {
	if f.Host.IPv6 != "" {
		return false
	}
	if slices.ContainsFunc(f.Agent.Status.Uplinks, func(u status.Uplink) bool { return len(u.Sockets) > 0 }) {
		return true
	}
	if f.Desired == nil {
		return c.Transport == model.Native
	}
	for _, n := range f.Desired.State.Nodes {
		if r := n.Receives; r == nil && c.Transport != model.UDP || r != nil && r.Native {
			return true
		}
	}
	return false
}

// locators returns the locators of all nodes: from the objects if they could be read, or else from the
// agent's status.
func locators(f *Facts) (out []netip.Prefix) {
	if f.Desired != nil && f.Desired.Err == nil {
		for _, n := range f.Desired.State.Nodes {
			out = append(out, n.Locator)
		}
		return out
	}
	texts := []string{f.Agent.Status.Locator}
	for _, n := range f.Agent.Status.Nodes {
		texts = append(texts, n.Locator)
	}
	for _, t := range texts {
		if p, err := netip.ParsePrefix(t); err == nil {
			out = append(out, p)
		}
	}
	return out
}

func pathChecks(c *Config, f *Facts, node string, w Path) []Check {
	a := subject{"locator", node}
	n := f.Desired.State.Nodes[node]
	static := fmt.Sprintf("ip -6 route add %s via ROUTER dev UPLINK, or use a routing daemon or spec.nextHop of the SRv6Node", n.Locator)
	if w.Err != nil {
		return []Check{a.fail("route", static, "to %s: %v", n.Locator, w.Err)}
	}
	var out, resolved []Check
	var through, offUplink []string
	for _, h := range w.Hops {
		if !slices.Contains(c.Uplinks, h.Device) {
			offUplink = append(offUplink, fmt.Sprintf("%s dev %s", h.Gateway, h.Device))
			continue
		}
		through = append(through, fmt.Sprintf("%s dev %s", h.Gateway, h.Device))
		resolved = append(resolved, neighbourCheck(a, f, h))
	}
	switch {
	case len(through) == 0 && len(w.Hops) > 0:
		h := w.Hops[0]
		return append(out, a.fail("route", static+"; or add "+h.Device+" to --uplink", "to %s via %s dev %s, which is not an uplink; made by %s", n.Locator, h.Gateway, h.Device, protocol(c.Owner, w.Owner)))
	case len(w.Hops) == 0:
		return append(out, a.fail("route", static, "to %s: no next hop", n.Locator))
	}
	by := protocol(c.Owner, w.Owner)
	if w.Planned {
		by += "; the agent makes the route to the locator"
	}
	if len(offUplink) > 0 {
		out = append(out, a.warn("ecmp", "add its device to --uplink, or remove it from the route", "next hops that are not on an uplink are not used: %s", strings.Join(offUplink, ", ")))
	}
	out = append(out, a.ok("route", "to %s via %s; made by %s", n.Locator, strings.Join(through, ", "), by))
	out = append(out, resolved...)
	out = append(out, pingCheck(a, f, w))
	if w.Pinged && w.PingErr == nil && w.Size > 0 {
		out = append(out, sizeCheck(a, w))
	}
	return out
}

func sizeCheck(a subject, w Path) Check {
	if w.SizeErr == nil {
		return a.ok("packet size", "packets of %d bytes arrive", w.Size)
	}
	return a.fail("packet size", fmt.Sprintf("raise the MTU of the underlay's links on the path to %d, in both directions; or lower the networks' mtu", w.Size),
		"short packets get an answer, but packets of %d bytes do not: %v", w.Size, w.SizeErr)
}

func neighbourCheck(a subject, f *Facts, h Hop) Check {
	if h.Usable {
		return a.ok("next hop", "%s is %s on %s", h.Gateway, h.MAC, h.Device)
	}
	remedy := fmt.Sprintf("ping -c 1 -I %s %s; if that fails, check the router, ICMPv6 filters and the route", h.Device, h.Gateway)
	if f.Agent.Runs {
		return a.fail("next hop", remedy, "%s on %s does not answer: picot cannot send to it", h.Gateway, h.Device)
	}
	return a.warn("next hop", remedy, "%s on %s is not resolved: no process has used it yet, or it does not answer", h.Gateway, h.Device)
}

func pingCheck(a subject, f *Facts, w Path) Check {
	switch {
	case !w.Pinged:
		return a.none("echo", "not checked: an agent must run on both nodes; --ping checks anyway")
	case w.PingErr == nil:
		return a.ok("echo", "SID %s answers (RFC 9259)", w.Target)
	// If doctor lacks a capability, a permission error only means that doctor could not send the ping. With
	// all capabilities, the same error means that a firewall or a route blocked the ping.
	case isPermission(w.PingErr) && f.Host.Capabilities != nil:
		return a.skipped("echo", w.PingErr)
	}
	return a.fail("echo", "run picot doctor on that node; check that its router has a route to its locator, and that no filter drops IPv6 to it",
		"SID %s does not answer: %v", w.Target, w.PingErr)
}
