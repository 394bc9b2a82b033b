// SPDX-License-Identifier: Apache-2.0

package model

import (
	"cmp"
	"net/netip"
	"slices"
)

// AllNamespaces stands for every namespace in [Grant.Namespaces].
const AllNamespaces = "*"

// Choice is how freely a pod may choose its addresses or its MAC.
type Choice uint8

// These are the values of a Choice. ChooseUnset has the effect of ChoosePool, or of ChooseAny for a member of a
// LAN that may use any address. Every MAC counts as in the pool.
const (
	ChooseUnset Choice = iota
	ChooseNone
	ChoosePool
	ChooseAny
)

// Rights are what a network allows a member. A zero field is unset.
type Rights struct {
	Roles                    Roles
	PortSecurity             PortSecurity
	Bandwidth                Bandwidth
	ChooseAddress, ChooseMAC Choice
}

// Grant gives rights to the members that are in one of the namespaces and have all the labels.
type Grant struct {
	Namespaces []string
	PodLabels  map[string]string
	Rights
}

// Covers reports whether the grant applies in a namespace.
func (g *Grant) Covers(namespace string) bool {
	return slices.Contains(g.Namespaces, namespace) || slices.Contains(g.Namespaces, AllNamespaces)
}

func (g *Grant) selects(namespace string, labels map[string]string) bool {
	for key, want := range g.PodLabels {
		if got, ok := labels[key]; !ok || got != want {
			return false
		}
	}
	return g.Covers(namespace)
}

// SetsSecurity reports whether the network or one of its grants sets this level of port security.
func (n *Network) SetsSecurity(level PortSecurity) bool {
	for i := range n.Grants {
		if n.Grants[i].PortSecurity == level {
			return true
		}
	}
	return n.PortSecurity == level
}

// LetsMembersChoose reports whether the network's settings let a member use addresses that its endpoint does not list.
func (n *Network) LetsMembersChoose() bool {
	return n.SetsSecurity(SecurityMAC) || n.SetsSecurity(SecurityNone)
}

// RightsOf returns the rights of a member. It has the roles of all grants that select it. Each other setting comes
// from the first of these grants that has it, or else from the network. The routers of spec.nat need no grant.
func (n *Network) RightsOf(namespace string, labels map[string]string) (r Rights) {
	if n.NAT.Trusts(namespace) {
		r.Roles = RoleRouter
	}
	for i := range n.Grants {
		if g := &n.Grants[i]; g.selects(namespace, labels) {
			r.Roles |= g.Roles
			r.PortSecurity, r.Bandwidth = cmp.Or(r.PortSecurity, g.PortSecurity), r.Bandwidth.or(g.Bandwidth)
			r.ChooseAddress = cmp.Or(r.ChooseAddress, g.ChooseAddress)
			r.ChooseMAC = cmp.Or(r.ChooseMAC, g.ChooseMAC)
		}
	}
	r.PortSecurity = cmp.Or(r.PortSecurity, n.PortSecurity, DefaultSecurity)
	// picot does not know the MACs behind an external port, so a chosen one might be that of a node or a router.
	if n.External.Enabled() && r.PortSecurity == SecurityMACAndIP {
		r.ChooseMAC = cmp.Or(r.ChooseMAC, ChooseNone)
	}
	// A router carries the traffic of many members, which would otherwise share the limit of one.
	if r.Roles&RoleRouter == 0 {
		r.Bandwidth = r.Bandwidth.or(n.Bandwidth)
	}
	return r
}

// hasRouters reports whether any pods of a namespace have the role Router.
func (n *Network) hasRouters(namespace string) bool {
	return n.NAT.Trusts(namespace) || slices.ContainsFunc(n.Grants, func(g Grant) bool { return g.Roles&RoleRouter != 0 && g.Covers(namespace) })
}

// Allocation holds the prefixes of a Network's spec.allocation.
type Allocation struct{ Ranges, Exclude []netip.Prefix }

// LeavesOut reports whether an address is excluded, or outside the ranges if there are any.
func (a *Allocation) LeavesOut(ip netip.Addr) bool {
	has := func(p netip.Prefix) bool { return p.Contains(ip) }
	return slices.ContainsFunc(a.Exclude, has) || (len(a.Ranges) > 0 && !slices.ContainsFunc(a.Ranges, has))
}

// KeepsForMembers reports whether spec.allocation keeps an address from the hosts behind the external port. A range of
// one address does not, so that a physical host can run until a VM replaces it.
func (n *Network) KeepsForMembers(ip netip.Addr) bool {
	has := func(p netip.Prefix) bool { return p.Contains(ip) && !p.IsSingleIP() }
	return slices.ContainsFunc(n.Allocation.Ranges, has) && !n.Allocation.LeavesOut(ip) && !n.IsNextHop(ip)
}
