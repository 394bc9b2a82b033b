// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// nodeRow is a stored SRv6Node.
type nodeRow struct {
	model.Node // the SRv6Node's current spec, or else its last valid spec; zero if it never had a valid one
	age        Age
	problems   []model.Problem // the reasons why the SRv6Node's current spec is not in effect
	accepted   bool            // true if the controller has accepted the locator, which is then in status.locator
}

// compare orders the nodes whose locators overlap, the winner first.
func (n *nodeRow) compare(other *nodeRow) int {
	switch {
	case n.accepted == other.accepted:
		return n.age.Compare(other.age)
	case n.accepted:
		return -1
	}
	return 1
}

// requestsLocator reports whether the node exists and has a valid locator, which may still overlap another
// node's. n may be nil.
func (n *nodeRow) requestsLocator() bool { return n != nil && n.Locator.IsValid() }

// SetNode stores an SRv6Node, or deletes it if o is nil.
func (r *Resolver) SetNode(name string, o *v1alpha1.SRv6Node) {
	if o == nil {
		delete(r.blocked, name)
		r.putNode(name, nil)
		return
	}
	v, list := ParseNode(o)
	r.setNode(v, AgeOf(&o.ObjectMeta), o.Status.Locator != "", list)
}

// setNode stores a parsed SRv6Node. If the new version has problems, the last valid version stays in effect.
// The same applies if the node's locator has changed and now overlaps another node's locator, unless the
// controller has accepted the new locator.
func (r *Resolver) setNode(v model.Node, age Age, accepted bool, list []model.Problem) {
	delete(r.blocked, v.Name)
	last, hasLast := r.lastNode(v.Name, age.UID)
	if hasLast && !accepted && len(list) == 0 && v.Locator != last.Locator {
		if holder, taken := r.locatorHolder(v); taken {
			r.blocked[v.Name] = v
			list = []model.Problem{overlapProblem(v, holder)}
		}
	}
	n := &nodeRow{age: age, problems: list}
	switch {
	case len(list) == 0:
		n.Node = v
	case hasLast:
		last.Dead = v.Dead
		last.Receives = v.Receives
		n.Node = last
		n.problems = markKept(list)
	}
	n.accepted = accepted && n.Locator == v.Locator
	r.putNode(v.Name, n)
}

// putNode stores n as the named node and updates the index of locators. If n is nil, it deletes the node.
func (r *Resolver) putNode(name string, n *nodeRow) {
	r.locators.changed = append(r.locators.changed, name)
	old := r.nodes[name]
	if old.requestsLocator() {
		r.locators.set(old.Locator, name, false)
	}
	delete(r.nodes, name)
	if n != nil {
		r.nodes[name] = n
	}
	if n.requestsLocator() {
		r.locators.set(n.Locator, name, true)
	}
	if old.requestsLocator() && (n == nil || n.Locator != old.Locator) {
		r.retryBlocked()
	}
}

// locatorHolder returns another node whose locator overlaps the locator of n.
func (r *Resolver) locatorHolder(n model.Node) (model.Node, bool) {
	for name, x := range r.nodes {
		if name != n.Name && x.Locator.Overlaps(n.Locator) {
			return x.Node, true
		}
	}
	// Also check the locators that the previous agent process knew. After a restart their SRv6Nodes may not
	// have been listed yet, but the locators are still in use.
	for name, x := range r.previous.Nodes {
		if !r.nodes[name].requestsLocator() && name != n.Name && x.Locator.Overlaps(n.Locator) {
			return x, true
		}
	}
	return model.Node{}, false
}

// retryBlocked tries again to apply the locator changes that were refused because they overlapped another
// node's locator.
func (r *Resolver) retryBlocked() {
	for _, name := range slices.Sorted(maps.Keys(r.blocked)) {
		if v, ok := r.blocked[name]; ok {
			r.setNode(v, r.nodes[name].age, false, nil)
		}
	}
}

// resolveNodes applies the pending changes of SRv6Nodes. Of the nodes whose locators overlap, the
// one that the controller has accepted takes effect, or else the oldest.
func (r *Resolver) resolveNodes() {
	var candidates []*nodeRow
	for _, name := range r.locators.take() {
		n := r.nodes[name]
		r.setProblems(nodeRef(name), nil)
		if n != nil {
			r.setProblems(nodeRef(name), n.problems)
		}
		if n.requestsLocator() {
			candidates = append(candidates, n)
		} else {
			publish(r.state.Nodes, &r.delta.Nodes, name, nil)
		}
	}
	slices.SortStableFunc(candidates, (*nodeRow).compare)
	taken := locatorIndex{}
	for _, n := range candidates {
		next := new(n.Node)
		if holder := taken.overlapping(n.Locator); holder != nil {
			r.setProblems(nodeRef(n.Name), append([]model.Problem{overlapProblem(n.Node, *holder)}, n.problems...))
			next = nil
		} else {
			taken.add(next)
		}
		publish(r.state.Nodes, &r.delta.Nodes, n.Name, next)
	}
}

func overlapProblem(n, holder model.Node) model.Problem {
	return model.Problem{Object: nodeRef(n.Name), Field: "spec.locator", Is: model.ErrDuplicate, Holder: nodeRef(holder.Name),
		Cause: fmt.Sprintf("%s overlaps %s of SRv6Node %s", n.Locator, holder.Locator, holder.Name), Remedy: "give each node its own locator"}
}

// locatorIndex finds overlapping locators without comparing all pairs. Its keys are the locators, and all
// shorter prefixes that contain a locator. The value is the first node that was added with a locator inside
// that prefix.
type locatorIndex map[netip.Prefix]*model.Node

// overlapping returns a node whose locator overlaps p, or nil.
func (l locatorIndex) overlapping(p netip.Prefix) *model.Node {
	for bits := p.Bits(); bits >= minLocator; bits-- {
		if n := l[shorten(p, bits)]; n != nil && n.Locator.Overlaps(p) {
			return n
		}
	}
	return nil
}

// add adds a node to the index. The node's locator must not overlap any locator that is already in the index.
func (l locatorIndex) add(n *model.Node) {
	for bits := n.Locator.Bits(); bits >= minLocator && l[shorten(n.Locator, bits)] == nil; bits-- {
		l[shorten(n.Locator, bits)] = n
	}
}

func shorten(p netip.Prefix, bits int) netip.Prefix {
	return netip.PrefixFrom(p.Addr(), bits).Masked()
}
