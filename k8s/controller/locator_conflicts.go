// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// This file decides which locators the agents use. Every node blocks traffic from itself and its pods to all
// locators, so a locator that covers an address in use would make that address unreachable.

// accept returns the status.locator and the Accepted condition that an SRv6Node should have. The condition
// includes any problem that allocator.decide found in the Node's annotations, so call that method first.
func (p *allocator) accept(name string, stored map[string]srv6Node) (netip.Prefix, metav1.Condition) {
	x := stored[name]
	c := metav1.Condition{Type: v1alpha1.ConditionAccepted, Status: metav1.ConditionFalse, Reason: "Refused", ObservedGeneration: x.generation}
	locator, why := x.locator, p.conflict(name, x.locator, stored)
	switch {
	case len(x.problems) > 0:
		locator = x.accepted
		c.Reason = "Invalid"
		c.Message = describe(x.problems) + keptByNodes
	case why != "":
		locator = x.accepted
		c.Message = fmt.Sprintf("spec.locator: %s %s: give a prefix that nothing else uses", x.locator, why)
	case p.logged[name] != "":
		c.Message = p.logged[name]
	default:
		c.Status = metav1.ConditionTrue
		c.Reason = "Accepted"
	}
	return locator, c
}

// conflict returns why the named node cannot have the locator l, or "" if it can.
//
// A locator that is already in the SRv6Node's status is not checked again. Otherwise a kubelet could make
// another node lose its locator, by reporting a node address that lies inside that locator.
func (p *allocator) conflict(name string, l netip.Prefix, stored map[string]srv6Node) string {
	if l == stored[name].accepted {
		return ""
	}
	if other := p.holder(name, l, stored); other != "" {
		return "overlaps the locator of node " + other
	}
	if other := p.reservedBy(name, l); other != "" {
		return "overlaps the locator of the deleted node " + other + ", which still has a Lease"
	}
	if why := p.nodeConflict(name, l); why != "" {
		return why
	}
	if name := p.services(l); name != "" {
		return "overlaps " + name
	}
	if p.o.Covers != nil {
		if what := p.o.Covers(l); what != "" {
			return "covers " + what
		}
	}
	return ""
}

// nodeConflict describes a Node address or pod CIDR that overlaps the locator l, or returns "". If there are
// several, it always picks the same one, so that the message in the SRv6Node's Accepted condition stays
// stable.
func (p *allocator) nodeConflict(name string, l netip.Prefix) (first string) {
	found := func(why string) {
		if first == "" || why < first {
			first = why
		}
	}
	for node, h := range p.hosts {
		for _, a := range p.addresses[node] {
			if l.Contains(a) {
				found(fmt.Sprintf("covers the address %s of node %s", a, node))
			}
		}
		// A locator may be inside its own node's pod CIDR, but not at the start, where the pods get their
		// addresses.
		if h.podCIDR.Overlaps(l) && (node != name || l.Contains(h.podCIDR.Addr())) {
			found(fmt.Sprintf("overlaps the pod CIDR %s of node %s", h.podCIDR, node))
		}
	}
	return first
}

// holder returns the name of another node that prevents the named node from using the locator l, or "" if
// there is none. If two locators overlap, the one that is already in status.locator wins. If neither is, the
// older SRv6Node wins. The agents follow the same rule.
func (p *allocator) holder(name string, l netip.Prefix, stored map[string]srv6Node) (first string) {
	own, has := stored[name]
	found := func(other string) {
		if other != name && (first == "" || other < first) {
			first = other
		}
	}
	for other, x := range stored {
		askedFirst := has && own.locator == l && own.age.Compare(x.age) < 0
		if x.accepted.Overlaps(l) || (!x.refused && x.locator.Overlaps(l) && !askedFirst) {
			found(other)
		}
	}
	for other, x := range p.chosen {
		if x.Overlaps(l) {
			found(other)
		}
	}
	return first
}
