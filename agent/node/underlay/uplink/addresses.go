// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"net/netip"
	"slices"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/model"
)

// KnowsAddresses reports whether Find has read the node's addresses at least once.
func (f *Finder) KnowsAddresses() bool { return f.addresses != nil }

// AddressesOn returns the addresses of the device with this index. The caller must not change them.
func (f *Finder) AddressesOn(index int) []netip.Addr { return f.addresses[index] }

// HasAddress reports whether any device of this node has an address that passes the test.
func (f *Finder) HasAddress(test func(netip.Addr) bool) bool {
	for _, list := range f.addresses {
		if slices.ContainsFunc(list, test) {
			return true
		}
	}
	return false
}

// IsLocal reports whether any device of this node has the address a.
func (f *Finder) IsLocal(a netip.Addr) bool {
	return f.HasAddress(func(own netip.Addr) bool { return own == a })
}

// MaySendFrom reports whether a packet with the source address a may leave by the device with this index. A reverse
// path filter would drop it if another card had the address.
func (f *Finder) MaySendFrom(a netip.Addr, index int) bool {
	for l := range f.links.All() {
		if (l.Index == index || leadsNowhere(l)) && slices.Contains(f.addresses[l.Index], a) {
			return true
		}
	}
	return false
}

// leadsNowhere reports whether a device only holds addresses, and leads to no other node.
func leadsNowhere(l linkmon.Link) bool { return l.Name == "lo" || l.Type == "dummy" }

// hasNodeAddress reports whether a device that may lead to other nodes has an address of this node's SRv6Node.
func (f *Finder) hasNodeAddress(l linkmon.Link, self *model.Node) bool {
	inSpec := func(a netip.Addr) bool { return slices.Contains(self.Addresses, a) }
	return !leadsNowhere(l) && slices.ContainsFunc(f.addresses[l.Index], inSpec)
}

// OwnAddresses returns the addresses at which other nodes should reach this node, at most one of each family. It
// returns none if the node's SRv6Node has no address. While an uplink is down, and may so have lost an address, it
// keeps those that the node has published.
func (f *Finder) OwnAddresses(self *model.Node) []netip.Addr {
	if len(self.Addresses) == 0 {
		return nil
	}
	var published []netip.Addr
	if self.Receives != nil {
		published = self.Receives.Addresses
	}
	isDown := func(x *state) bool {
		l, exists := f.Link(x.Device)
		return exists && !l.Up
	}
	own := f.chooseAddresses(self, published)
	if len(own) < len(published) && slices.ContainsFunc(f.all, isDown) {
		return slices.Clone(published)
	}
	return own
}

// chooseAddresses applies the first of these rules that yields an address:
//
//  1. the addresses of the SRv6Node that are on a device which the user has selected as an uplink;
//  2. other addresses of such a device, where those in "published" come first;
//  3. the addresses of the SRv6Node that are on any device;
//  4. the addresses in "published" that are on any device, so that a typo does not disconnect the node;
//  5. the addresses of the SRv6Node, although no device has them.
//
// Rule 2 must not move traffic out of an encrypting tunnel. So it does not apply if the SRv6Node's address is
// on a tunnel, or on no device, because that may be a tunnel which is not up yet.
func (f *Finder) chooseAddresses(self *model.Node, published []netip.Addr) []netip.Addr {
	var selected []netip.Addr
	for _, x := range f.all {
		for _, a := range f.addresses[f.links.Get(x.Name).Index] {
			if x.Selector.IsSet() && x.Selector.Allows(a) {
				selected = append(selected, a)
			}
		}
	}
	isSelected := func(a netip.Addr) bool { return slices.Contains(selected, a) }
	local := onePerFamily(self.Addresses, f.IsLocal)
	others := slices.Concat(published, selected)
	if len(local) == 0 || f.addressOnTunnel(self) {
		others = nil
	}
	for _, own := range [][]netip.Addr{
		onePerFamily(self.Addresses, isSelected),
		onePerFamily(others, isSelected),
		local,
		onePerFamily(published, f.IsLocal),
	} {
		if len(own) > 0 {
			return own
		}
	}
	return onePerFamily(self.Addresses, netip.Addr.IsValid)
}

// addressOnTunnel reports whether an address of this node's SRv6Node is on a device without a MAC, such as a
// WireGuard device. Such a tunnel may encrypt the traffic, so --uplink alone must not bypass it.
func (f *Finder) addressOnTunnel(self *model.Node) bool {
	for l := range f.links.All() {
		if l.MAC == "" && f.hasNodeAddress(l, self) {
			return true
		}
	}
	return false
}

// onePerFamily returns the first IPv4 and the first IPv6 address that are global and pass a test, in the order
// of the list.
func onePerFamily(list []netip.Addr, test func(netip.Addr) bool) (first []netip.Addr) {
	for _, a := range list {
		newFamily := !slices.ContainsFunc(first, func(taken netip.Addr) bool { return taken.Is4() == a.Is4() })
		if newFamily && a.IsGlobalUnicast() && test(a) {
			first = append(first, a)
		}
	}
	return first
}
