// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/containernetworking/plugins/pkg/netlinksafe"
	"github.com/containernetworking/plugins/pkg/ns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// If the routes of two interfaces overlap, replies such as those to the kubelet's probes could leave through the wrong
// interface. So each interface gets a source table: a routing table for packets from its own addresses. UDP replies
// first need the right source address (package replies).
//
// A source table routes a packet only where the main table chooses another interface. For other destinations it has
// no route, or one of the type throw, and the kernel continues with the next rule. A copy of the main table's route would
// hide the path's MTU: the kernel stores that with the route for the packet's source (__ip_rt_update_pmtu in
// net/ipv4/route.c), but a socket without an address looks for it in the main table.
//
// The routes with routeProtocol follow from the main table, and ADD and DEL rewrite them. All other routes of a source
// table are fixed. They include the copies that a pod got from release 0.3.0.
//
// Call the functions of this file in the pod's network namespace, except deleteTables.
const (
	rulePriority = 7069
	// firstTable is the base for the numbers of a pod's routing tables. An interface's own table has the
	// number firstTable + the interface's index.
	firstTable = 7069 << 16
	// entryMetric is the metric of the routes that follow from the main table.
	entryMetric = networkMetric
)

// routeBySource sets up source-based routing if the routes of a new interface overlap with those of other
// interfaces. hasHiddenDefault is true if the new interface has a default route that is only in its source table.
func routeBySource(index int, a *cniapi.Attachment, hasHiddenDefault bool) error {
	routes, err := podRoutes()
	if err != nil {
		return err
	}
	links := overlapping(routes, index, a)
	// The pod or Multus may give the new interface a default route after ADD.
	defaultFollows := podAddsDefaultRoute(a) || (a.Launcher && a.MultusDefaultRoute)
	// A Router Advertisement adds the LAN's prefixes after ADD, and the node's own address may be in one of them.
	prefixesFollow := a.SLAAC && len(links) > 0
	for _, r := range routes {
		if r.LinkIndex == 0 || r.LinkIndex == index {
			continue
		}
		if hasHiddenDefault {
			links[r.LinkIndex] = true
		}
		mainChanges := defaultFollows || (prefixesFollow && r.Family == netlink.FAMILY_V6)
		if mainChanges && isDefault(r) { // the other interface cannot rely on the main table
			links[r.LinkIndex] = true
			fixed := copyOf(r)
			fixed.Dst = r.Dst
			if err := netlink.RouteAdd(&fixed); err != nil && !errors.Is(err, unix.EEXIST) {
				return fmt.Errorf("add a default route to routing table %d in the pod: %w", fixed.Table, err)
			}
		}
	}
	if len(links) == 0 {
		return rewriteTables()
	}
	links[index] = true
	for _, i := range slices.Sorted(maps.Keys(links)) {
		if err := addSourceRules(i); err != nil {
			return err
		}
	}
	routeUDPReplies()
	return rewriteTables()
}

// overlapping returns the other interfaces whose routes overlap those of the interface with the given index.
//
// A default route would overlap everything. So it counts only against another default route, or against a route that
// leads out of the network: that may contain the node's address, from which the kubelet sends its probes. With
// an external port, every route leads out.
func overlapping(routes []netlink.Route, index int, a *cniapi.Attachment) map[int]bool {
	own, others := map[netip.Prefix]bool{}, map[netip.Prefix][]int{}
	for _, r := range routes {
		if to := prefixOf(r.Dst); r.LinkIndex == index {
			own[to] = own[to] || a.External || (r.Protocol != unix.RTPROT_KERNEL && !slices.Contains(a.Prefixes, to))
		} else if r.LinkIndex != 0 {
			others[to] = append(others[to], r.LinkIndex)
		}
	}
	links := map[int]bool{}
	add := func(to netip.Prefix) {
		for _, i := range others[to] {
			links[i] = true
		}
	}
	// A pod can have thousands of routes, so look up the prefixes around each route instead of comparing all pairs.
	for to, leadsOut := range own {
		for bits := to.Bits(); bits > 0 || (bits == 0 && leadsOut); bits-- {
			add(netip.PrefixFrom(to.Addr(), bits).Masked())
		}
	}
	for to := range others {
		for bits := to.Bits(); bits >= 0; bits-- {
			if _, ok := own[netip.PrefixFrom(to.Addr(), bits).Masked()]; ok {
				add(to)
			}
		}
	}
	return links
}

// addSourceRules adds the rules that select an interface's table for packets from the interface's addresses.
func addSourceRules(index int) error {
	addresses, err := netlinksafe.AddrList(&netlink.Device{Index: index}, netlink.FAMILY_ALL)
	if err != nil {
		return fmt.Errorf("list the pod's addresses: %w", err)
	}
	for _, a := range addresses {
		if !a.IP.IsGlobalUnicast() {
			continue
		}
		rule := netlink.NewRule()
		rule.Priority = rulePriority
		rule.Table = firstTable + index
		rule.Src = netlink.NewIPNet(a.IP)
		if err := netlink.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the routing rule for packets from %s in the pod: %w", a.IP, err)
		}
	}
	return nil
}

// sourceRules returns the rules that select a source table, in the order in which the kernel reads them.
func sourceRules() ([]netlink.Rule, error) {
	rules, err := netlinksafe.RuleList(netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list the pod's routing rules: %w", err)
	}
	return slices.DeleteFunc(rules, func(r netlink.Rule) bool { return r.Priority != rulePriority || r.Table <= firstTable }), nil
}

// rewriteTables fits all source tables to the main table.
func rewriteTables() error {
	rules, err := sourceRules()
	if err != nil || len(rules) == 0 {
		return err
	}
	all, errAll := routesOfAllTables()
	routes, err := podRoutes()
	if err := errors.Join(errAll, err); err != nil {
		return err
	}
	for t, serving := range servingLinks(rules) {
		old := filter(all, func(r netlink.Route) bool { return r.Table == t.number && r.Family == t.family })
		ofFamily := filter(routes, func(r netlink.Route) bool { return r.Family == t.family })
		fixed := filter(old, func(r netlink.Route) bool { return r.Protocol != routeProtocol })
		if err := replaceEntries(old, tableEntries(t.number-firstTable, serving, ofFamily, fixed)); err != nil {
			return fmt.Errorf("write routing table %d in the pod: %w", t.number, err)
		}
	}
	return nil
}

// sourceTable identifies a source table. Each address family has its own.
type sourceTable struct{ number, family int }

// servingLinks returns, for each table, the interfaces to which the main table may send that table's packets. These are
// the table's own interface, and earlier ones with the same address. An earlier interface must win, but a packet that
// its table leaves to the main table passes the later table first.
func servingLinks(rules []netlink.Rule) map[sourceTable][]int {
	links := map[sourceTable][]int{}
	for i, r := range rules {
		t := sourceTable{r.Table, r.Family}
		for _, other := range rules[:i+1] {
			sameAddress := r.Src != nil && other.Src != nil && r.Src.IP.Equal(other.Src.IP)
			if sameAddress || other.Table == r.Table {
				links[t] = append(links[t], other.Table-firstTable)
			}
		}
	}
	return links
}

// tableEntries returns the routes that the source table of an interface needs besides its fixed ones.
func tableEntries(index int, serving []int, routes, fixed []netlink.Route) map[netip.Prefix]netlink.Route {
	own := preferred(filter(routes, func(r netlink.Route) bool { return r.LinkIndex == index }))
	chosen := preferred(routes)
	table := preferred(fixed)
	throw := netlink.Route{Table: firstTable + index, Type: unix.RTN_THROW}
	entries := map[netip.Prefix]netlink.Route{}
	for _, to := range slices.SortedFunc(maps.Keys(chosen), func(a, b netip.Prefix) int { return a.Bits() - b.Bits() }) {
		way, leadsThere := longestMatch(own, to)
		if _, isFixed := table[to]; isFixed || !leadsThere {
			continue
		}
		entry := copyOf(way)
		if slices.Contains(serving, chosen[to].LinkIndex) {
			entry = throw
		}
		// A Network can have thousands of routes. Leave out those for which a shorter prefix has the same effect.
		around, found := longestMatch(table, to)
		if !found {
			around = throw
		}
		if sameWay(around, entry) {
			continue
		}
		entry.Dst = chosen[to].Dst
		entry.Priority = entryMetric
		entry.Protocol = routeProtocol
		table[to] = entry
		entries[to] = entry
	}
	return entries
}

// replaceEntries makes entries the only routes with routeProtocol in the table that has the routes old.
func replaceEntries(old []netlink.Route, entries map[netip.Prefix]netlink.Route) error {
	written := preferred(filter(old, func(r netlink.Route) bool { return r.Protocol == routeProtocol }))
	for to, entry := range entries {
		if r, found := written[to]; !found || !sameWay(r, entry) {
			if err := netlink.RouteReplace(&entry); err != nil {
				return fmt.Errorf("add the route to %s: %w", to, err)
			}
		}
		delete(written, to)
	}
	return deleteRoutes(slices.Collect(maps.Values(written)))
}

// longestMatch returns the most specific of the routes that lead to all addresses of a prefix.
func longestMatch(routes map[netip.Prefix]netlink.Route, to netip.Prefix) (r netlink.Route, found bool) {
	for bits := to.Bits(); bits >= 0 && !found; bits-- {
		r, found = routes[netip.PrefixFrom(to.Addr(), bits).Masked()]
	}
	return r, found
}

// copyOf returns a route without a destination that takes the same way as r, for the source table of r's interface.
func copyOf(r netlink.Route) netlink.Route {
	return netlink.Route{
		Table: firstTable + r.LinkIndex, LinkIndex: r.LinkIndex, Gw: r.Gw, Via: r.Via, Scope: r.Scope,
		MTU: r.MTU, AdvMSS: r.AdvMSS, Flags: r.Flags & unix.RTNH_F_ONLINK,
	}
}

// sameWay reports whether two routes of a source table treat a packet alike.
func sameWay(a, b netlink.Route) bool {
	if a.Type == unix.RTN_THROW || b.Type == unix.RTN_THROW {
		return a.Type == b.Type
	}
	return reflect.DeepEqual(copyOf(a), copyOf(b))
}

// deleteTables removes the effects of interfaces that the pod no longer has: their source tables and rules, and their
// override of the default routes. If only one table would remain, it is deleted too, because its routes no longer overlap
// with those of another interface.
func deleteTables(netns string) error {
	return ns.WithNetNSPath(netns, func(ns.NetNS) error {
		errs := []error{endOverride()}
		rules, err := sourceRules()
		if err != nil || len(rules) == 0 {
			return errors.Join(append(errs, err)...)
		}
		used, unused := map[int]bool{}, map[int]bool{}
		for _, r := range rules {
			if _, err := netdev.LinkByIndex(r.Table - firstTable); err == nil {
				used[r.Table] = true
			}
		}
		for _, r := range rules {
			if !used[r.Table] || len(used) == 1 {
				unused[r.Table] = true
				errs = append(errs, netlink.RuleDel(&r))
			}
		}
		all, err := routesOfAllTables()
		errs = append(errs, err, deleteRoutes(filter(all, func(r netlink.Route) bool { return unused[r.Table] })), rewriteTables())
		routeUDPReplies()
		return errors.Join(errs...)
	})
}

func deleteRoutes(routes []netlink.Route) error {
	var errs []error
	for _, r := range routes {
		r.Flags = 0 // the kernel refuses the flags that it has set itself, such as linkdown
		if err := netlink.RouteDel(&r); err != nil {
			errs = append(errs, fmt.Errorf("delete the route to %s from table %d: %w", r.Dst, r.Table, err))
		}
	}
	return errors.Join(errs...)
}
