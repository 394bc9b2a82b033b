// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/wellknown"
)

// Member holds the rules that differ between the members of a network.
// With the zero value, a member gets one address of each family that has a range, and can ask for none outside the ranges.
type Member struct {
	// AnyAddress lets the member ask for addresses outside the ranges, except those of nodes.
	AnyAddress bool
	// LeasesIPv4 is true if the LAN's DHCP server serves the member, so the allocator chooses no IPv4 address.
	LeasesIPv4 bool
	// Within limits the addresses that the allocator chooses or keeps, in each family of which it has a prefix. It has no
	// effect on the addresses that the member may ask for.
	Within []netip.Prefix
}

// For returns a view of the Allocator that applies the rules of one member.
func (a *Allocator) For(m Member) *Allocator {
	view := *a
	view.member = m
	return &view
}

// chooses reports whether a member that asks for no address of the family must get one.
func (p *Pool) chooses(f *family) bool {
	return (f.size > 0 && !p.leases(f)) || len(p.within(f)) > 0
}

// leases reports whether the member gets its address of the family from the LAN's DHCP server.
func (p *Pool) leases(f *family) bool { return p.member.LeasesIPv4 && f == &p.families[0] }

// within returns the member's prefixes of one family.
func (p *Pool) within(f *family) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(p.member.Within), func(x netip.Prefix) bool { return p.family(x.Addr()) != f })
}

// outside reports whether the member has prefixes of an address's family, and none of them contains the address.
func (p *Pool) outside(ip netip.Addr) bool {
	within := p.within(p.family(ip))
	return len(within) > 0 && !slices.ContainsFunc(within, func(x netip.Prefix) bool { return x.Contains(ip) })
}

// choice returns the part of a family in which the allocator chooses the member's address. It returns an error if the
// member's prefixes leave no address.
func (p *Pool) choice(f *family) (*family, error) {
	within := p.within(f)
	if len(within) == 0 {
		return f, nil
	}
	if p.leases(f) {
		return nil, &model.Problem{Cause: fmt.Sprintf("the LAN's DHCP server chooses the IPv4 addresses of VMs in network %s, so picot chooses none in %s", p.network, describe(within)),
			Remedy: "remove the annotation's IPv4 entries"}
	}
	part := &family{name: f.name}
	cuts := spansOf(within)
	for _, s := range f.spans {
		part.add(s.withoutAll(s.withoutAll(cuts)))
	}
	if part.size == 0 {
		return nil, &model.Problem{Cause: fmt.Sprintf("the pool of network %s has no address in %s", p.network, describe(within)),
			Remedy: "choose another prefix, or ask an administrator to change the Network's spec.allocation"}
	}
	return part, nil
}

// CheckWithin returns an error if the member's prefixes leave no address to choose in the family of x.
func (p *Pool) CheckWithin(x netip.Prefix) error {
	_, err := p.choice(p.family(x.Addr()))
	return err
}

// checkRoom returns an error that wraps ErrFull if all addresses of the member's choice in a family are taken. The
// Network's status counts only whole families, so the error names the member's prefixes.
func (p *Pool) checkRoom(f *family, u Usage) error {
	within := p.within(f)
	if full := u.Full(); full != nil && len(within) > 0 {
		return fmt.Errorf("%w in %s: delete endpoints, or add a prefix to that annotation", full, describe(within))
	}
	return u.Err()
}

// describe names the member's prefixes of one family, and their origin, for an error.
func describe(within []netip.Prefix) string {
	const most = 4
	text := fmt.Sprint(within[:min(len(within), most)])
	if len(within) > most {
		text += fmt.Sprintf(" and %d more", len(within)-most)
	}
	return text + " of annotation " + wellknown.AllocateFromAnnotation
}

// For returns a view of the Pool that applies the rules of one member.
func (p *Pool) For(m Member) *Pool {
	view := *p
	view.member = m
	return &view
}

// Chooses reports whether a member that asks for no address gets one.
func (p *Pool) Chooses() bool { return p.chooses(&p.families[0]) || p.chooses(&p.families[1]) }
