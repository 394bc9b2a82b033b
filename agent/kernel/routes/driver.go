// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/delta"
	"picot.dev/picot/internal/retry"
)

// Desired lists the locators for which the driver installs routes. The driver makes all of them, including
// this node's own locator, unreachable for the host and its pods.
type Desired struct {
	Self  netip.Prefix // the locator of this node
	Nodes []NodeRoute
}

// NodeRoute is another node's locator, with a next hop if picot installs the route to that locator.
type NodeRoute struct {
	Locator netip.Prefix
	// NextHop is the next hop of the route that picot installs to the locator. If it is the zero value, picot
	// installs no route, and FRR or a static route must provide one.
	NextHop netip.Addr
	Uplink  int // the index of the route's outgoing device; if it is 0, the kernel chooses the device
}

// Report counts the routes and rules that one call of Apply handled.
type Report struct {
	Mutations int // the number of routes and rules that were written or deleted
	Failed    int // the number of routes and rules that could not be written or deleted
	// Waiting is the number of routes and rules that Apply skipped because an earlier attempt failed and the
	// retry is not due yet.
	Waiting int
}

// Driver maintains picot's routes and rules in the kernel. Set and Change only store the desired state. Apply
// reads the kernel's state if necessary, and writes the difference.
type Driver struct {
	kernel Kernel
	owner  Owner
	routes *delta.Tracker[routeKey, target]
	rules  *delta.Tracker[Rule, struct{}]

	// foreign holds the routes that other programs have put into picot's routing tables, each with its route
	// protocol number.
	foreign map[routeKey]uint8
	stale   bool // true if Apply must read the kernel's routes and rules again before it writes any
	contest contest
	damaged []string   // describes the changes by other programs that the last Apply has found
	guards  []routeKey // the desired "unreachable" routes, sorted; they keep the host and its pods from sending to locators
}

// routeKey identifies a route in the kernel. Desired routes always have the Owner's metric, but routes left
// by an earlier configuration may have another metric.
type routeKey struct {
	table  int
	prefix netip.Prefix
	metric int
}

func (k routeKey) compare(o routeKey) int {
	return cmp.Or(cmp.Compare(k.table, o.table), k.prefix.Addr().Compare(o.prefix.Addr()), cmp.Compare(k.prefix.Bits(), o.prefix.Bits()), cmp.Compare(k.metric, o.metric))
}

// target is the next hop of a route, or marks the route as unreachable.
type target struct {
	unreachable bool
	gateway     netip.Addr
	link        int
}

// satisfied reports whether a route in the kernel has the desired next hop. If the desired next hop names no
// outgoing device, any device matches.
func (want target) satisfied(is target) bool {
	if want.link == 0 {
		is.link = 0
	}
	return want == is
}

// NewDriver returns a Driver with an empty desired state. Its first Apply reads the kernel's state.
func NewDriver(k Kernel, o Owner) *Driver {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	return &Driver{
		kernel: k, owner: o, stale: true,
		routes: delta.New(delta.Options[routeKey, target]{Compare: routeKey.compare, Equal: target.satisfied, Backoff: backoff}),
		rules: delta.New(delta.Options[Rule, struct{}]{
			Compare: Rule.compare, Equal: func(struct{}, struct{}) bool { return true }, Backoff: backoff,
		}),
	}
}

// Set replaces the desired state. It skips invalid locators and next hops, names them in the error, and
// accepts the rest.
func (d *Driver) Set(want Desired) error {
	routes, err := d.plan(want)
	d.guards = d.guards[:0]
	for _, k := range slices.SortedFunc(maps.Keys(routes), routeKey.compare) {
		if routes[k].unreachable {
			d.guards = append(d.guards, k)
		}
	}
	d.routes.ReplaceDesired(maps.All(routes))
	d.rules.ReplaceDesired(maps.All(d.guardRules()))
	return err
}

// Change updates a part of the desired state: it removes the routes to the locators listed in gone, and then
// adds the routes for the given nodes. Unlike Set, its cost depends only on the size of its arguments. The
// arguments must not contain this node's own locator.
func (d *Driver) Change(gone []netip.Prefix, nodes []NodeRoute) error {
	for _, p := range gone {
		d.routes.DeleteDesired(d.key(d.owner.Table, p))
		d.routes.DeleteDesired(d.key(d.owner.GuardTable, p))
	}
	routes, err := d.plan(Desired{Nodes: nodes})
	for k, to := range routes {
		d.routes.SetDesired(k, to)
	}
	return err
}

// Clear empties the desired state, so that the next Apply removes all of picot's routes and rules.
func (d *Driver) Clear() {
	d.routes.ReplaceDesired(maps.All(map[routeKey]target{}))
	d.rules.ReplaceDesired(maps.All(map[Rule]struct{}{}))
}

// Resync makes the next Apply read the kernel's routes and rules before it writes.
func (d *Driver) Resync() { d.stale = true }

// plan computes the desired routes, and returns an error for each invalid locator or next hop.
func (d *Driver) plan(want Desired) (map[routeKey]target, error) {
	routes := map[routeKey]target{}
	var errs []error
	if checkLocator(want.Self) == nil {
		routes[d.key(d.owner.Table, want.Self)] = target{unreachable: true}
		routes[d.key(d.owner.GuardTable, want.Self)] = target{unreachable: true}
	} else if want.Self.IsValid() {
		errs = append(errs, fmt.Errorf("own locator: %w", checkLocator(want.Self)))
	}
	for _, n := range want.Nodes {
		if err := checkLocator(n.Locator); err != nil {
			errs = append(errs, err)
			continue
		}
		routes[d.key(d.owner.GuardTable, n.Locator)] = target{unreachable: true}
		if !n.NextHop.IsValid() {
			continue
		}
		if err := checkNextHop(n); err != nil {
			errs = append(errs, err)
			continue
		}
		key := d.key(d.owner.Table, n.Locator)
		if _, taken := routes[key]; taken {
			errs = append(errs, fmt.Errorf("locator %s is used by two nodes: change one of them", n.Locator))
			continue
		}
		routes[key] = target{gateway: n.NextHop, link: n.Uplink}
	}
	return routes, errors.Join(errs...)
}

func (d *Driver) key(table int, p netip.Prefix) routeKey { return routeKey{table, p, d.owner.Metric} }

func checkLocator(p netip.Prefix) error {
	if !p.IsValid() || !p.Addr().Is6() || p.Addr().Is4In6() || p != p.Masked() {
		return fmt.Errorf("locator %s: use an IPv6 prefix without host bits", p)
	}
	return nil
}

func checkNextHop(n NodeRoute) error {
	a := n.NextHop
	plainIPv6 := a.Is6() && !a.Is4In6() && a.Zone() == ""
	switch {
	case !plainIPv6 || a.IsUnspecified() || a.IsMulticast() || a.IsLoopback():
		return fmt.Errorf("next hop %s of %s: use the IPv6 unicast address of a router on the uplink", a, n.Locator)
	case a.IsLinkLocalUnicast() && n.Uplink == 0:
		return fmt.Errorf("next hop %s of %s is link-local: it needs exactly one uplink, or use a global address", a, n.Locator)
	case n.Locator.Contains(a):
		return fmt.Errorf("next hop %s lies within the locator %s it leads to: use the router's own address", a, n.Locator)
	}
	return nil
}

// guardRules returns the owner's policy rules as a set.
func (d *Driver) guardRules() map[Rule]struct{} {
	set := map[Rule]struct{}{}
	for _, r := range d.owner.GuardRules() {
		set[r] = struct{}{}
	}
	return set
}

// Apply writes the missing routes and rules, and then deletes the unwanted ones. If it cannot read the
// kernel's state, it writes nothing and returns an error. [Driver.Failures] returns the errors of single
// writes.
func (d *Driver) Apply(now time.Time) (Report, error) {
	d.damaged = nil
	d.contest.expire(now)
	if d.stale && now.Before(d.contest.until) {
		return Report{Waiting: 1}, nil
	}
	if d.stale {
		if err := d.readBack(now); err != nil {
			return Report{}, err
		}
		d.stale = false
	}
	var r Report
	for _, part := range []delta.Result{
		d.routes.ApplyWrites(now, routeWriter{d}),
		d.rules.ApplyWrites(now, ruleWriter{d.kernel}),
		d.routes.ApplyDeletes(now, routeWriter{d}),
		// Delete policy rules last. After a crash, only the rules show which routing tables still hold
		// picot's routes.
		d.rules.ApplyDeletes(now, ruleWriter{d.kernel}),
	} {
		r.Mutations += part.Mutations()
		r.Failed += part.Failed
		r.Waiting += part.Waiting
	}
	// After a failed write the kernel's routes and rules are uncertain, so make the next Apply read them
	// again.
	d.stale = r.Failed > 0
	return r, nil
}

// readBack reads the kernel's routes and rules, and separates picot's from those of other programs.
func (d *Driver) readBack(now time.Time) error {
	rules, err := d.kernel.Rules()
	if err != nil {
		return err
	}
	routes, err := d.kernel.Routes(d.owner.tables(rules)...)
	if err != nil {
		return err
	}
	first := d.foreign == nil
	d.foreign = map[routeKey]uint8{}
	ours := map[routeKey]target{}
	for _, r := range routes {
		key := routeKey{r.Table, r.Prefix, r.Metric}
		if d.owner.ownsRoute(r) {
			ours[key] = target{r.Unreachable, r.Gateway, r.Link}
		} else {
			d.foreign[key] = r.Protocol
		}
	}
	ourRules := map[Rule]struct{}{}
	for _, r := range rules {
		if d.owner.ownsRule(r) {
			ourRules[r] = struct{}{}
		}
	}
	if what := d.missing(ours, ourRules); what != "" {
		d.contest.recordLoss(now, what)
	}
	routesDue := len(d.routes.Pending())
	rulesDue := len(d.rules.Pending())
	d.routes.ReplaceActual(maps.All(ours))
	d.rules.ReplaceActual(maps.All(ourRules))
	if due := d.routes.Pending(); !first && len(due) > routesDue {
		d.damaged = append(d.damaged, fmt.Sprintf("routes in table %d", due[0].table))
	}
	if !first && len(d.rules.Pending()) > rulesDue {
		d.damaged = append(d.damaged, "routing rules")
	}
	return nil
}

// Repaired describes the routes and rules that another program had changed, and that the last Apply has restored.
func (d *Driver) Repaired() []string {
	if d.stale {
		return nil // a write has failed, which Failures reports
	}
	return d.damaged
}

// missing returns the description of a rule or "unreachable" route of picot that was in the
// kernel at the previous read and is gone now. It returns "" if there is none.
func (d *Driver) missing(ours map[routeKey]target, ourRules map[Rule]struct{}) string {
	for _, r := range d.owner.GuardRules() {
		if _, was := d.rules.Actual(r); was {
			if _, is := ourRules[r]; !is {
				return fmt.Sprintf("rule %d", r.Priority)
			}
		}
	}
	for _, k := range d.guards {
		if was, _ := d.routes.Actual(k); was.unreachable {
			if !ours[k].unreachable {
				return fmt.Sprintf("route %s in table %d", k.prefix, k.table)
			}
		}
	}
	return ""
}

// InSync reports whether the kernel had the desired routes and rules at the last Apply, and no resync is
// pending.
func (d *Driver) InSync() bool { return !d.stale && d.routes.InSync() && d.rules.InSync() }

// Failures returns an error for each route or rule that could not be written or deleted.
func (d *Driver) Failures() []error {
	var errs []error
	if err := d.contest.err(); err != nil {
		errs = append(errs, err)
	}
	for _, f := range d.routes.Failures() {
		errs = append(errs, f.Err)
	}
	for _, f := range d.rules.Failures() {
		errs = append(errs, f.Err)
	}
	return errs
}

// NextRetry returns when the caller should call Apply again to retry failures, and false if there are none.
func (d *Driver) NextRetry() (time.Time, bool) {
	a, aok := d.routes.NextRetry()
	if b, ok := d.rules.NextRetry(); ok && (!aok || b.Before(a)) {
		a, aok = b, true
	}
	if c := d.contest.until; d.stale && !c.IsZero() && (!aok || c.Before(a)) {
		a, aok = c, true
	}
	return a, aok
}

// routeWriter implements delta.Writer for routes.
type routeWriter struct{ d *Driver }

func (w routeWriter) Write(k routeKey, to target) error {
	if protocol, ok := w.d.foreign[k]; ok {
		return delta.Unchanged{Err: fmt.Errorf(
			"route %s in table %d belongs to protocol %d: remove it, or give picot another table", k.prefix, k.table, protocol)}
	}
	err := w.d.kernel.AddRoute(w.d.route(k, to))
	if !to.unreachable && (errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.EINVAL)) {
		return &NextHopError{Locator: k.prefix, Err: err}
	}
	return err
}

// NextHopError is among the [Driver.Failures] if the kernel refuses the next hop to another node's locator.
type NextHopError struct {
	Locator netip.Prefix
	Err     error
}

func (e *NextHopError) Error() string { return e.Err.Error() }

// Unwrap returns the kernel's error.
func (e *NextHopError) Unwrap() error { return e.Err }

func (w routeWriter) Delete(k routeKey) error {
	// The delete request includes picot's route protocol number, so the kernel cannot delete another
	// program's route by mistake.
	is, _ := w.d.routes.Actual(k)
	return w.d.kernel.DeleteRoute(w.d.route(k, is))
}

func (d *Driver) route(k routeKey, to target) Route {
	return Route{
		Table: k.table, Prefix: k.prefix, Metric: k.metric, Protocol: d.owner.Protocol,
		Unreachable: to.unreachable, Gateway: to.gateway, Link: to.link,
	}
}

type ruleWriter struct{ kernel Kernel }

func (w ruleWriter) Write(r Rule, _ struct{}) error { return w.kernel.AddRule(r) }
func (w ruleWriter) Delete(r Rule) error            { return w.kernel.DeleteRule(r) }
