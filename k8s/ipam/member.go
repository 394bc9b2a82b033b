// SPDX-License-Identifier: Apache-2.0

package ipam

// Member holds the rules that differ between the members of a network with an external port or without prefixes.
// With the zero value, a member gets one address of each family that has a range, and can ask for none outside the ranges.
type Member struct {
	// AnyAddress lets the member ask for addresses outside the ranges, except those of nodes.
	AnyAddress bool
	// LeasesIPv4 is true if the LAN's DHCP server serves the member, so the allocator chooses no IPv4 address.
	LeasesIPv4 bool
}

// For returns a view of the Allocator that applies the rules of one member.
func (a *Allocator) For(m Member) *Allocator {
	view := *a
	view.member = m
	return &view
}

// chooses reports whether a member that asks for no address of the family gets one.
func (p *Pool) chooses(f *family) bool {
	leased := p.member.LeasesIPv4 && f == &p.families[0]
	return f.size > 0 && !leased
}

// For returns a view of the Pool that applies the rules of one member.
func (p *Pool) For(m Member) *Pool {
	view := *p
	view.member = m
	return &view
}

// Chooses reports whether a member that asks for no address gets one.
func (p *Pool) Chooses() bool { return p.chooses(&p.families[0]) || p.chooses(&p.families[1]) }
