// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
)

// This file checks the host's IPv6 routing for settings and for entries of other programs that conflict with picot's.

// Routing holds the parts of the kernel's IPv6 routing state that affect picot.
type Routing struct {
	Err    error
	Rules  []routes.Rule
	Routes []routes.Route // the routes in the main routing table and in picot's two routing tables
	Local  []netip.Addr   // the addresses of this node
}

func readRouting(o routes.Owner) (r Routing) {
	k, err := routes.Open(nil)
	if err != nil {
		return Routing{Err: err}
	}
	defer k.Close()
	r.Rules, err = k.Rules()
	if err != nil {
		return Routing{Err: err}
	}
	r.Routes, err = k.Routes(unix.RT_TABLE_MAIN, o.Table, o.GuardTable)
	if err != nil {
		return Routing{Err: err}
	}
	addresses, err := k.LinkAddresses()
	r.Local = slices.Concat(slices.Collect(maps.Values(addresses))...)
	r.Err = err
	return r
}

func routingChecks(c *Config, f *Facts) []Check {
	a := c.subject("routing")
	o := c.Owner
	r := &f.Routing
	guarded := slices.ContainsFunc(r.Rules, func(rule routes.Rule) bool { return rule.Protocol == o.Protocol })
	switch {
	case !f.Native && !guarded:
		return []Check{a.none("tables", "not used: only native SRv6 needs routes and rules"), seg6Check(a, f)}
	case r.Err != nil:
		return []Check{a.skipped("routes", r.Err)}
	}
	return []Check{tablesCheck(a, o, r), protocolCheck(a, o, r), rulesCheck(a, o, r), guardCheck(a, o, f, guarded), seg6Check(a, f)}
}

// tablesCheck checks that no other program uses picot's routing tables.
func tablesCheck(a subject, o routes.Owner, all *Routing) Check {
	for _, r := range all.Routes {
		if r.Table != unix.RT_TABLE_MAIN && r.Protocol != o.Protocol {
			remedy := fmt.Sprintf("ip -6 route del %s table %d proto %d, or give picot other tables with --route-table and --guard-table", r.Prefix, r.Table, r.Protocol)
			return a.problem(finding.RouteTableShared, remedy, "picot's table %d has a route to %s with the protocol %s", r.Table, r.Prefix, netlink.RouteProtocol(r.Protocol))
		}
	}
	return a.ok("tables", "%d and %d are used only by picot", o.Table, o.GuardTable)
}

// protocolCheck checks that no other program uses picot's protocol number.
func protocolCheck(a subject, o routes.Owner, all *Routing) Check {
	for _, r := range all.Routes {
		if r.Table == unix.RT_TABLE_MAIN && r.Protocol == o.Protocol {
			return a.problem(finding.RouteProtocolShared, "give picot another --route-protocol, or change the other daemon's",
				"another daemon uses picot's protocol number %d for its route to %s in the main table", o.Protocol, r.Prefix)
		}
	}
	return a.ok("protocol", "%d is used only by picot", o.Protocol)
}

// rulesCheck checks that no routing rule of another program comes before one of picot's.
func rulesCheck(a subject, o routes.Owner, all *Routing) Check {
	own := o.GuardRules()
	last := own[len(own)-1].Priority
	for _, r := range all.Rules {
		if r.Protocol != o.Protocol && r.Priority > 0 && r.Priority <= last {
			return a.note(finding.RuleBeforeGuard, fmt.Sprintf("give it the priority %d or a higher number, or lower picot's with --rule-priority", last+1),
				"rule %d (table %d) comes before picot's rules", r.Priority, r.Table)
		}
	}
	return a.ok("rules", "no other rule comes before %d to %d", o.Priority, last)
}

// guardCheck checks that no other program has removed a part of the running agent's guard: the routing rules and
// unreachable routes that stop the host's own traffic from reaching locators. guarded is true if any of the rules exists.
func guardCheck(a subject, o routes.Owner, f *Facts, guarded bool) Check {
	s := &f.Agent.Status
	switch {
	case !f.Agent.Runs:
		return a.none("guard", "no agent runs, which makes the rules")
	case !guarded && s.Transport == string(model.UDP):
		return a.none("guard", "the running agent uses the transport udp, which needs no rules")
	case !f.Reported.Ready() || len(f.Reported.WithCode(finding.RoutesContested)) > 0 || (!guarded && s.Locator == ""):
		return a.none("guard", "not checked until the agent's findings are fixed")
	}
	var missing []string
	for _, rule := range o.GuardRules() {
		if !slices.Contains(f.Routing.Rules, rule) {
			missing = append(missing, fmt.Sprintf("rule %d to table %d", rule.Priority, rule.Table))
		}
	}
	need := func(table int, locator string) {
		isGuard := func(r routes.Route) bool { return r.Table == table && r.Unreachable && r.Prefix.String() == locator }
		if locator != "" && !slices.ContainsFunc(f.Routing.Routes, isGuard) {
			missing = append(missing, fmt.Sprintf("unreachable %s in table %d", locator, table))
		}
	}
	need(o.Table, s.Locator)
	need(o.GuardTable, s.Locator)
	for _, n := range s.Nodes {
		need(o.GuardTable, n.Locator)
	}
	if len(missing) > 0 {
		return a.problem(finding.GuardMissing,
			"wait for the agent's --refresh, after which it restores them; if they disappear again, find the program that removes them with ip monitor rule route",
			"the host can send to locators, because these entries are missing: %s", strings.Join(missing, ", "))
	}
	return a.ok("guard", "the rules and routes that keep the host out of locators exist")
}

// seg6Check checks the kernel's SRv6 settings. They matter only if the spec.via of a node lists an address of
// this host, because picot encapsulates and decapsulates packets itself.
func seg6Check(a subject, f *Facts) Check {
	i := slices.IndexFunc(f.Via, func(via netip.Addr) bool { return slices.Contains(f.Routing.Local, via) })
	if i < 0 {
		return a.none("seg6", "not needed: no known path (spec.via) passes this host")
	}
	var settings []string
	if !f.Host.Seg6All {
		settings = append(settings, deviceSysctl("all", "seg6_enabled=1"))
	}
	for _, d := range f.Devices {
		if d.Uplink && !d.Faulty && !d.Seg6 {
			settings = append(settings, usertext.Shell(deviceSysctl(d.Name, "seg6_enabled=1")))
		}
	}
	if len(settings) > 0 {
		return a.problem(finding.Seg6Disabled, "sysctl -w "+strings.Join(settings, " "),
			"a path (spec.via) passes %s of this host, but the kernel drops packets with a segment list", f.Via[i])
	}
	return a.ok("seg6", "a path passes %s of this host, and the kernel accepts segment lists", f.Via[i])
}

// deviceSysctl returns the sysctl(8) name of a device's IPv6 setting, in which each dot of the device name
// becomes a slash.
func deviceSysctl(device, knob string) string {
	return "net.ipv6.conf." + strings.ReplaceAll(device, ".", "/") + "." + knob
}
