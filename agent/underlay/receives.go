// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"slices"

	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/internal/model"
)

// This file computes the values that the agent publishes in the status of its SRv6Node. Every change makes
// all other nodes look up their next hops again. So while the agent cannot tell, after a restart or while a
// device is down, it keeps the published values.

// UnderlayMTU returns the smallest MTU of the uplinks and of the devices that lead to other nodes, whether or
// not the agent has attached to them. The result is at most the MTU that the kernel supports with AF_XDP. It
// is 0 if there is no such device.
func (m *Manager) UnderlayMTU() (smallest int) {
	lower := func(mtu int) {
		if mtu > 0 && (smallest == 0 || mtu < smallest) {
			smallest = min(mtu, m.config.MaxMTU)
		}
	}
	for _, x := range m.ups.all {
		lower(m.links.Get(x.name).MTU)
	}
	for _, p := range m.ups.survey.paths {
		lower(p.MTU)
	}
	return smallest
}

// Receives returns the transports by which this node can receive packets. It returns nil if the agent cannot
// tell yet, in which case the published value must stay. Call it after Apply.
func (m *Manager) Receives() *model.Receives {
	self, u := m.tables.Self(), m.ups
	if self == nil || u.survey.addresses == nil || u.udpExpected && len(self.Addresses) > 0 {
		return nil
	}
	now, before := model.Receives{Native: m.transport.native, PublicKey: m.config.PublicKey}, model.Receives{}
	if self.Receives != nil {
		before = *self.Receives
	}
	var native linkmon.Link
	down := false
	for _, x := range u.all {
		l, there := m.links.Lookup(x.name)
		down = down || there && !l.Up
		if now.Native && there && (native.Index == 0 || u.survey.pathsOver(l) > u.survey.pathsOver(native)) {
			native = l
		}
	}
	if i := slices.IndexFunc(u.survey.addresses[native.Index], isLinkLocal6); i >= 0 {
		now.LinkLocal = u.survey.addresses[native.Index][i]
	} else if now.Native && !native.Up {
		// The kernel removes the IPv6 addresses of a device that is set down.
		now.LinkLocal = before.LinkLocal
	}
	published := make([]netip.Addr, len(before.UDP))
	for i, a := range before.UDP {
		published[i] = a.Addr()
	}
	own := u.ownAddresses(self, published)
	if len(self.Addresses) > 0 && down && len(own) < len(published) {
		own = published
	}
	for _, a := range own {
		if m.udp.carries(a) {
			now.UDP = append(now.UDP, netip.AddrPortFrom(a, m.config.UDPPort))
		}
	}
	return &now
}

func isLinkLocal6(a netip.Addr) bool { return a.Is6() && a.IsLinkLocalUnicast() }

// isLocal reports whether any device of this node has the address a.
func (s *survey) isLocal(a netip.Addr) bool {
	for _, list := range s.addresses {
		if slices.Contains(list, a) {
			return true
		}
	}
	return false
}

// hasIPv6 reports whether a device has any IPv6 address, which shows that IPv6 is enabled on it.
func (s *survey) hasIPv6(l linkmon.Link) bool {
	return slices.ContainsFunc(s.addresses[l.Index], netip.Addr.Is6)
}

// ownAddresses returns the addresses at which other nodes should reach this node, at most one of each family.
// It returns none if the node's SRv6Node has no address. The first of these rules that yields an address
// decides:
//
//  1. the addresses of the SRv6Node that are on a device which the user has selected as an uplink;
//  2. other addresses of such a device, where those in "published" come first;
//  3. the addresses of the SRv6Node that are on any device;
//  4. the addresses in "published" that are on any device, so that a typo does not disconnect the node;
//  5. the addresses of the SRv6Node, although no device has them.
//
// Rule 2 must not move traffic out of an encrypting tunnel. So it does not apply if the SRv6Node's address is
// on a tunnel, or on no device, because that may be a tunnel which is not up yet.
func (u *uplinks) ownAddresses(self *model.Node, published []netip.Addr) []netip.Addr {
	if len(self.Addresses) == 0 {
		return nil
	}
	var selected []netip.Addr
	for _, x := range u.all {
		for _, a := range u.survey.addresses[u.links.Get(x.name).Index] {
			if x.selector.IsSet() && x.selector.Allows(a) {
				selected = append(selected, a)
			}
		}
	}
	isSelected := func(a netip.Addr) bool { return slices.Contains(selected, a) }
	isLocal := u.survey.isLocal
	local, others := onePerFamily(self.Addresses, isLocal), slices.Concat(published, selected)
	if len(local) == 0 || u.addressOnTunnel(self) {
		others = nil
	}
	for _, own := range [][]netip.Addr{
		onePerFamily(self.Addresses, isSelected), onePerFamily(others, isSelected), local, onePerFamily(published, isLocal),
	} {
		if len(own) > 0 {
			return own
		}
	}
	return onePerFamily(self.Addresses, netip.Addr.IsValid)
}

// addressOnTunnel reports whether an address of this node's SRv6Node is on a device without a MAC, such as a
// WireGuard device. Such a tunnel may encrypt the traffic, so --uplink alone must not bypass it.
func (u *uplinks) addressOnTunnel(self *model.Node) bool {
	for l := range u.links.All() {
		if l.MAC == "" && u.survey.hasNodeAddress(l, self) {
			return true
		}
	}
	return false
}

// onePerFamily returns the first IPv4 and the first IPv6 address that are global and pass a test, in the order
// of the list.
func onePerFamily(list []netip.Addr, test func(netip.Addr) bool) (first []netip.Addr) {
	for _, a := range list {
		if (len(first) == 0 || len(first) == 1 && first[0].Is4() != a.Is4()) && a.IsGlobalUnicast() && test(a) {
			first = append(first, a)
		}
	}
	return first
}
