// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"slices"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// This file gives the table builder the policies, and the members of other nodes. Only a network with isolation
// rules or policies needs those members, so the others pay nothing for them.

// seat is the place of a member on another node.
type seat struct {
	node    string
	segment uint32
}

// witnesses are the objects that describe the member in a seat.
type witnesses struct {
	endpoints []model.EndpointKey
	entries   []*model.Binding
}

// roster holds the members of a network that has rules.
type roster struct {
	seats   map[seat]witnesses
	changed map[seat]bool // the seats that the table builder does not have yet
}

func (r *roster) edit(s seat, change func(*witnesses)) {
	if r == nil || s.node == "" || s.segment == 0 || s.segment > uint32(table.MaxSegment) {
		return
	}
	w := r.seats[s]
	change(&w)
	r.seats[s] = w
	r.changed[s] = true
}

// noteEntry adds an FDB entry to the roster, or removes it.
func (r *roster) noteEntry(e *model.Binding, present bool) {
	if e != nil {
		r.edit(seat{e.Node, e.Segment}, func(w *witnesses) { w.entries = with(w.entries, e, present) })
	}
}

func (r *roster) noteEndpoint(e *model.Endpoint, present bool) {
	r.edit(seat{e.Node, e.Segment}, func(w *witnesses) { w.endpoints = with(w.endpoints, e.EndpointKey, present) })
}

// with adds v to the list, or removes it once.
func with[T comparable](list []T, v T, present bool) []T {
	if present {
		return append(list, v)
	}
	if i := slices.Index(list, v); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// member returns the member that the witnesses describe, or false if they do not agree on its endpoint. An
// endpoint is more current than its FDB entries, and a static entry more than a learned one.
func (w *witnesses) member(s *model.State) (rules.Member, bool) {
	if len(w.endpoints) > 0 {
		e := s.Endpoints[w.endpoints[0]]
		return memberOf(&e), len(w.endpoints) == 1 && e.Namespace != ""
	}
	if len(w.entries) == 0 {
		return rules.Member{}, false
	}
	best := w.entries[0]
	for _, e := range w.entries[1:] {
		if !mayBeSame(e, best) {
			return rules.Member{}, false
		}
		newer := model.Revision(e.Version.ResourceVersion) > model.Revision(best.Version.ResourceVersion)
		if (e.Static && !best.Static) || (e.Static == best.Static && newer) {
			best = e
		}
	}
	m := rules.Member{Namespace: best.Endpoint.Namespace, Profile: best.Profile, Router: best.Roles&model.RoleRouter != 0}
	return m, m.Namespace != ""
}

// mayBeSame reports whether two FDB entries of a seat can name one endpoint. An entry that rests on the notice of a live
// migration has only the endpoint's namespace.
func mayBeSame(a, b *model.Binding) bool {
	if a.Notice || b.Notice {
		return a.Endpoint.Namespace == b.Endpoint.Namespace
	}
	return a.Endpoint.EndpointKey == b.Endpoint.EndpointKey
}

func memberOf(e *model.Endpoint) rules.Member {
	return rules.Member{Namespace: e.Namespace, Profile: e.Profile, Router: e.Roles&model.RoleRouter != 0, Definitions: e.Definitions,
		Unverified: e.Unverified(), InvalidLabels: e.InvalidLabels}
}

// noteRules records a change of policies and members. The desired state must not have the change yet.
func (t *Tables) noteRules(d *model.Delta) {
	for name, ns := range d.Namespaces {
		t.builder.SetNamespace(name, ns)
	}
	for key, p := range d.Policies {
		t.replacePolicy(key, t.state.Policies[key].Networks, p)
	}
	if len(t.rosters) == 0 {
		return
	}
	for k, e := range d.FDB {
		if r := t.rosters[k.Network]; r != nil {
			r.noteEntry(t.state.FDB[k], false)
			r.noteEntry(e, true)
			t.changedRules[k.Network] = true
		}
	}
	for k, e := range d.Endpoints {
		if old, ok := t.state.Endpoints[k]; ok {
			t.rosters[old.Network].noteEndpoint(&old, false)
			t.changedRules[old.Network] = true
		}
		if e != nil {
			t.rosters[e.Network].noteEndpoint(e, true)
			t.changedRules[e.Network] = true
		}
	}
}

// replacePolicy moves a policy from the networks that it had to those of p, which is nil for a deletion.
func (t *Tables) replacePolicy(key model.PolicyKey, had []string, p *model.Policy) {
	var networks []string
	if p != nil {
		own := *p
		p, networks = &own, own.Networks
	}
	for _, name := range had {
		if _, stays := slices.BinarySearch(networks, name); stays {
			continue
		}
		delete(t.policies[name], key)
		if len(t.policies[name]) == 0 {
			delete(t.policies, name)
		}
		if id, ok := t.ids[name]; ok {
			t.builder.DeletePolicy(id, key)
		}
		t.changedRules[name] = true
	}
	for _, name := range networks {
		if t.policies[name] == nil {
			t.policies[name] = map[model.PolicyKey]*model.Policy{}
		}
		t.policies[name][key] = p
		t.changedRules[name] = true
		t.setPolicy(name, p)
	}
}

func (t *Tables) setPolicy(network string, p *model.Policy) {
	if id, ok := t.ids[network]; ok {
		// SetPolicy fails only if the builder has refused the network. That has a finding, and forwards nothing.
		_ = t.builder.SetPolicy(id, p.In(network))
	}
}

// applyRules brings the members in the table builder up to date with the desired state, which has the change d.
func (t *Tables) applyRules(d *model.Delta) {
	for name := range t.changedRules {
		t.reviewRoster(name)
		t.applyRoster(name)
	}
	if len(t.changedRules) > 0 {
		t.changedRules = map[string]bool{} // a cleared map keeps its size, and the next loop would visit all of it
	}
	for key, e := range d.Endpoints {
		if p, attached := t.ports[key]; attached && e != nil && p.Member != memberOf(e) {
			t.SetPort(key, p)
		}
	}
}

// applyRoster gives the table builder the changed members of a network.
func (t *Tables) applyRoster(name string) {
	r := t.rosters[name]
	if r == nil || len(r.changed) == 0 {
		return
	}
	id := t.ids[name]
	for s := range r.changed {
		w := r.seats[s]
		if len(w.endpoints)+len(w.entries) == 0 {
			delete(r.seats, s)
		}
		m, known := w.member(&t.state)
		if !known || s.node == t.config.NodeName || t.builder.SetMember(id, s.node, table.Segment(s.segment), m) != nil {
			t.builder.DeleteMember(id, s.node, table.Segment(s.segment))
		}
	}
	r.changed = map[seat]bool{}
}

// reviewRoster creates the roster of a network that has got its first rule, or drops it after the last.
func (t *Tables) reviewRoster(name string) {
	n := t.state.Networks[name]
	if _, ok := t.ids[name]; !ok || (!n.Isolation.Restricts() && len(t.policies[name]) == 0) {
		t.dropRoster(name)
		return
	}
	if t.rosters[name] != nil {
		return
	}
	r := &roster{seats: map[seat]witnesses{}, changed: map[seat]bool{}}
	t.rosters[name] = r
	if m := t.members[name]; m != nil {
		for _, e := range m.fdb {
			r.noteEntry(e, true)
		}
		for key := range m.endpoints {
			e := t.state.Endpoints[key]
			r.noteEndpoint(&e, true)
		}
	}
}

func (t *Tables) dropRoster(name string) {
	if r := t.rosters[name]; r != nil {
		for s := range r.seats {
			t.builder.DeleteMember(t.ids[name], s.node, table.Segment(s.segment))
		}
		delete(t.rosters, name)
	}
}

// Policies returns the compiled policies of an attached port, as the next snapshot has them. It returns nil if no
// policy selects the port.
func (t *Tables) Policies(key model.EndpointKey) *rules.Port {
	return t.builder.Policies(t.ports[key].ID)
}
