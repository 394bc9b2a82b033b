// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nodeaddrs"
)

// Owner holds the numbers that mark routes, rules and neighbours as picot's, so that a new process recognises
// the entries of an earlier one. An operator can change each number if another program uses it.
//
//	rules       are picot's if they have Protocol
//	routes      are picot's if they have Protocol and are in Table, in GuardTable, or in a
//	            table that one of picot's rules refers to
//	neighbours  are picot's if they are managed and have Protocol (NDA_PROTOCOL)
type Owner struct {
	Mark uint32 // the fwmark of picot's own route lookups and probes; all 32 bits are compared
	// Table is the routing table that holds picot's routes to locators. Only packets with the fwmark Mark use
	// it.
	Table int
	// GuardTable is the routing table that keeps the node and its pods from sending packets to any locator.
	// It applies to all packets whose fwmark differs from Owner.Mark.
	GuardTable int
	Protocol   uint8 // the rtm_protocol of all routes, rules and neighbours that picot creates
	// Priority is the priority of the first of picot's three consecutive policy rules. These rules must
	// precede all other policy rules.
	Priority int
	// Metric is the metric of all of picot's routes. Using its own metric keeps picot from replacing another
	// program's route to the same prefix.
	Metric int
}

// DefaultOwner returns the default numbers that identify picot's routes and rules in the kernel. The packet
// mark is "pico" in ASCII.
func DefaultOwner() Owner {
	return Owner{Mark: 0x7069636f, Table: 28777, GuardTable: 28778, Protocol: nodeaddrs.DefaultProtocol, Priority: 70, Metric: 112}
}

// foreignProtocols lists the route protocols of well-known routing programs (rt_protos of iproute2). picot
// must not use them, because it would delete the routes of these programs.
var foreignProtocols = []uint8{42, 84, 99, 186, 187, 188, 189, 192}

// lastKnownProtocol is the highest of the low route protocol numbers that the kernel and older routing
// programs use.
const lastKnownProtocol = 18

// maxPriority is the largest priority number that the first of picot's three routing rules may have. All
// three must come before the kernel's rule for the main table, which has the number 32766.
const maxPriority = 32763

// Validate reports each invalid setting to the callback "bad". In particular, it rejects settings with which
// picot would mistake the routes or rules of the node or of another program for its own.
func (o Owner) Validate(bad func(setting, format string, args ...any)) {
	if o.Mark == 0 {
		bad("--mark", "0: must be positive")
	}
	if o.Protocol <= lastKnownProtocol || slices.Contains(foreignProtocols, o.Protocol) {
		bad("--route-protocol", "%d is the number of the kernel or of another routing program, whose routes and rules would be deleted: give another, such as %d", o.Protocol, DefaultOwner().Protocol)
	}
	for flag, table := range map[string]int{"--route-table": o.Table, "--guard-table": o.GuardTable} {
		if table <= unix.RT_TABLE_UNSPEC || (table >= unix.RT_TABLE_COMPAT && table <= unix.RT_TABLE_LOCAL) {
			bad(flag, "%d is a table of the node itself: give another", table)
		}
	}
	if o.Table == o.GuardTable {
		bad("--guard-table", "%d is --route-table, too: give two tables", o.GuardTable)
	}
	if o.Priority < 1 || o.Priority > maxPriority {
		bad("--rule-priority", "%d: give 1 to %d, so that the rules come before those of the node", o.Priority, maxPriority)
	}
}

// GuardRules returns the three policy rules that let only packets with picot's mark reach a locator, in their order.
func (o Owner) GuardRules() []Rule {
	rule := func(offset int, not bool, table int) Rule {
		return Rule{Priority: o.Priority + offset, Protocol: o.Protocol, Mark: o.Mark, Not: not, Table: table}
	}
	return []Rule{rule(0, true, o.GuardTable), rule(1, false, o.Table), rule(2, false, unix.RT_TABLE_MAIN)}
}

// tables returns the routing tables that may contain picot's routes.
func (o Owner) tables(rules []Rule) []int {
	tables := []int{o.Table, o.GuardTable}
	for _, r := range rules {
		if o.ownsRule(r) && r.Table != unix.RT_TABLE_MAIN && !slices.Contains(tables, r.Table) {
			tables = append(tables, r.Table)
		}
	}
	return tables
}

func (o Owner) ownsRoute(r Route) bool { return r.Protocol == o.Protocol }

func (o Owner) ownsRule(r Rule) bool { return r.Protocol == o.Protocol }

func (o Owner) ownsNeighbor(n Neighbor) bool { return n.Managed && n.Protocol == o.Protocol }

// Leftovers lists the routes, rules and neighbours in the kernel that belong to an Owner.
type Leftovers struct {
	Routes    []Route
	Rules     []Rule
	Neighbors []Neighbor
}

// Find lists all routes, rules and neighbours that belong to o, including those of earlier processes.
func (o Owner) Find(k Kernel) (Leftovers, error) {
	rules, err := k.Rules()
	if err != nil {
		return Leftovers{}, err
	}
	routes, err := k.Routes(o.tables(rules)...)
	if err != nil {
		return Leftovers{}, err
	}
	neighbors, err := k.Neighbors()
	if err != nil {
		return Leftovers{}, err
	}
	return Leftovers{
		Routes:    slices.DeleteFunc(routes, func(r Route) bool { return !o.ownsRoute(r) }),
		Rules:     slices.DeleteFunc(rules, func(r Rule) bool { return !o.ownsRule(r) }),
		Neighbors: slices.DeleteFunc(neighbors, func(n Neighbor) bool { return !o.ownsNeighbor(n) }),
	}, nil
}

// RemoveAll deletes all routes and rules that belong to o, and lets its neighbours expire again.
func (o Owner) RemoveAll(k Kernel) error {
	left, err := o.Find(k)
	for _, r := range left.Routes {
		err = errors.Join(err, k.DeleteRoute(r))
	}
	for _, n := range left.Neighbors {
		err = errors.Join(err, k.Unmanage(n.NeighborKey))
	}
	if err != nil {
		return err // the next attempt needs the rules to find the tables
	}
	for _, r := range left.Rules {
		err = errors.Join(err, k.DeleteRule(r))
	}
	return err
}
