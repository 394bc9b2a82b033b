// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"cmp"
	"slices"

	"picot.dev/picot/internal/model"
)

// These limits hold for the policies that select the ports of one namespace on this node, in all networks together.
const (
	// maxTenantSize limits the compiled rules to about 8 MiB. The unit is 16 bytes, or a step of the same cost.
	maxTenantSize = 1 << 19
	// MaxTenantSelectors limits the different peers with selectors. Each takes a bit in every class of its network.
	MaxTenantSelectors = 4000
)

// Tenants compiles the policies for the ports of one node. If a namespace exceeds a limit, its policies isolate its
// ports and allow nothing. That depends only on its current policies and ports, and not on their history.
//
// The limits apply to all policies of a namespace together, because a tenant could avoid a limit for one policy by
// writing many.
type Tenants struct {
	labels  map[string]model.Namespace
	local   map[string][]*namespace // by name, the namespaces with ports, one for each network
	changed map[string]bool
	blamed  map[string]model.PolicyKey // a large policy of each namespace that exceeds a limit
	round   uint64                     // counts the budgets

	networks map[string]map[*Compiler]bool // for each namespace, the networks in which it has members or policies
}

// NewTenants returns Tenants without networks. It keeps reading the map of namespaces, so call [Tenants.Relabel]
// after each change of that.
func NewTenants(namespaces map[string]model.Namespace) *Tenants {
	return &Tenants{
		labels: namespaces, local: map[string][]*namespace{}, changed: map[string]bool{}, blamed: map[string]model.PolicyKey{},
		networks: map[string]map[*Compiler]bool{},
	}
}

// Attach is like [Compiler.Join] for a port of this node. Pass the result to [Compiler.Detach].
func (c *Compiler) Attach(m Member) Class {
	id := c.Join(m)
	x := c.classes[id]
	if x == nil {
		return id
	}
	x.ports++
	if x.ports > 1 {
		return id
	}
	n, ts := x.namespace, c.tenants
	if len(n.local) == 0 {
		ts.local[n.name] = append(ts.local[n.name], n)
		n.filters = map[string]*sharedFilter{}
	}
	n.local = append(n.local, x)
	ts.changed[n.name] = true
	return id
}

// Detach undoes one call of [Compiler.Attach].
func (c *Compiler) Detach(id Class) {
	x := c.classes[id]
	if x == nil {
		return
	}
	defer c.Leave(id)
	x.ports--
	if x.ports > 0 {
		return
	}
	x.selection = nil
	x.port = nil
	n, ts := x.namespace, c.tenants
	n.local = slices.DeleteFunc(n.local, func(other *class) bool { return other == x })
	ts.changed[n.name] = true
	if len(n.local) == 0 {
		n.changed = nil
		n.keepOnly(0)
		ts.local[n.name] = slices.DeleteFunc(ts.local[n.name], func(other *namespace) bool { return other == n })
	}
}

// Port returns the policies for a class that [Compiler.Attach] has returned, or nil if none selects it. If the member's
// profile is not known, all policies of its namespace isolate it, and allow nothing.
func (c *Compiler) Port(id Class) *Port {
	c.tenants.Update()
	if x := c.classes[id]; x != nil {
		return x.port
	}
	return nil
}

// TooLarge returns one large policy of each namespace that exceeds a limit.
func (ts *Tenants) TooLarge() (list []model.PolicyKey) {
	ts.Update()
	for _, key := range ts.blamed {
		list = append(list, key)
	}
	return list
}

// Update compiles the policies of the namespaces whose policies or ports have changed.
func (ts *Tenants) Update() {
	if len(ts.changed) == 0 {
		return
	}
	for name := range ts.changed {
		ts.update(name)
	}
	ts.changed = map[string]bool{} // a cleared map keeps its size, and the next loop would visit all of it
}

func (ts *Tenants) update(name string) {
	ts.round++
	b := budget{round: ts.round}
	for _, n := range ts.local[name] {
		n.selectPolicies()
		for _, x := range n.local {
			if x.Profile.Known() {
				n.needFilter(x.selection, Ingress, &b)
				n.needFilter(x.selection, Egress, &b)
			}
		}
	}
	keep := b.round
	if b.exceeded() {
		keep = 0
		ts.blame(name)
	} else {
		delete(ts.blamed, name)
	}
	for _, n := range ts.local[name] {
		n.keepOnly(keep)
		for _, x := range n.local {
			x.port = n.portOf(x, b.exceeded())
		}
		n.compiler.newPorts()
	}
	if len(ts.local[name]) == 0 {
		delete(ts.local, name)
	}
}

// blame chooses the largest policy that selects a port. It prefers the previous one, so that a fault has one finding.
func (ts *Tenants) blame(name string) {
	var largest *model.Policy
	previous := ts.blamed[name]
	for _, n := range ts.local[name] {
		for _, x := range n.local {
			for _, p := range x.selection.policies {
				if p.spec.PolicyKey == previous {
					return
				}
				if largest == nil || cmp.Or(p.spec.Size-largest.Size, cmp.Compare(largest.Name, p.spec.Name)) > 0 {
					largest = p.spec
				}
			}
		}
	}
	ts.blamed[name] = largest.PolicyKey
}

// budget adds up the filters that the ports of one namespace need. It counts each shared part once.
type budget struct {
	round           uint64
	size, selectors int
}

func (b *budget) exceeded() bool { return b.size > maxTenantSize || b.selectors > MaxTenantSelectors }

func (b *budget) count(s *ruleSet) {
	if s.round == b.round {
		return
	}
	s.round = b.round
	b.size += s.size
	for _, t := range s.terms {
		if t.round != b.round {
			t.round = b.round
			b.selectors++
		}
	}
}

// sharedFilter is the filter of all ports of a namespace whose rules in one direction come from the same policies.
type sharedFilter struct {
	*filter
	size  int
	round uint64 // the last budget that has counted the filter
}

// needFilter counts a filter in the budget, and compiles it if it is new and fits.
func (n *namespace) needFilter(s *selection, d Direction, b *budget) {
	key := s.filters[d]
	if key == "" || b.exceeded() {
		return
	}
	if f := n.filters[key]; f != nil {
		if f.round != b.round {
			f.round = b.round
			b.size += f.size
			for _, set := range f.sets {
				b.count(set)
			}
		}
		return
	}
	var sets []*ruleSet
	var rules []*rule
	for _, p := range s.policies {
		if !p.hasRules(d) {
			continue
		}
		set := n.ruleSet(p, d)
		b.count(set)
		if b.exceeded() {
			return
		}
		sets = append(sets, set)
		rules = append(rules, set.rules...)
	}
	f, size := compileFilter(rules, maxTenantSize-b.size)
	b.size += size
	if f != nil {
		f.sets = sets
		n.filters[key] = &sharedFilter{f, size, b.round}
	}
}

// keepOnly frees the filters and rules that the budget of a round has not counted.
func (n *namespace) keepOnly(round uint64) {
	for key, f := range n.filters {
		if f.round != round {
			delete(n.filters, key)
		}
	}
	n.sets = slices.DeleteFunc(n.sets, func(s *ruleSet) bool {
		if s.round == round {
			return false
		}
		n.compiler.terms.release(s.terms)
		s.policy.sets[s.direction] = nil
		return true
	})
}

// portOf returns the Port of a class, which is the previous one if nothing has changed.
func (n *namespace) portOf(x *class, exceeded bool) *Port {
	s := x.selection
	if len(s.policies) == 0 {
		return nil
	}
	p := &Port{selection: s, isolates: s.isolates, tooLarge: exceeded || s.tooLarge}
	for d, key := range s.filters {
		if f := n.filters[key]; f != nil && x.Profile.Known() {
			p.filters[d] = f.filter
		}
	}
	if old := x.port; old != nil && old.selection == s && old.filters == p.filters && old.tooLarge == p.tooLarge {
		return old
	}
	p.own = slices.Collect(x.Profile.Ports())
	return p
}
