// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// With the binding bridge, KubeVirt runs a DHCP server in the launcher pod, which would compete with picot's or the
// Network's own. It does not start if the interface has no IPv4 address. But KubeVirt also reports that address as the
// guest's, so picot keeps it where it can, and blocks the guest's requests to that server instead.
//
// On a node that cannot block them, the guest takes whichever answer comes first. KubeVirt's server offers the IPv4
// address, MTU and routes that the pod's interface had after ADD, so those are the ones of picot's lease.

// PrepareLauncher changes the attachment of a launcher pod, so that its guest has one DHCP server.
func PrepareLauncher(a *cniapi.Attachment, n *model.Network, e *model.Endpoint, instance *multus.VM) {
	bridge := instance.Interface(a.Interface).Bridge
	address := LeasedAddress(n, e)
	noLease := n.DHCP.ServerInNetwork || n.AnySubnet()
	switch {
	case bridge && noLease && a.Interface != primaryInterface: // a runtime needs an address on eth0
		a.Launcher = true
		a.Addresses = slices.DeleteFunc(a.Addresses, is4)
	case address.IsValid():
		a.Launcher = true
		for _, r := range GuestOf(n, e).IPv4(address.Addr()).ForLauncher(address).Routes {
			a.LeaseRoutes = append(a.LeaseRoutes, cniapi.Route{Dst: r.To, GW: r.Via})
		}
		// KubeVirt offers the first address. picot offers the network's prefix length, whichever the pod asked for.
		others := slices.DeleteFunc(a.Addresses, func(p netip.Prefix) bool { return p.Addr() == address.Addr() })
		a.Addresses = slices.Insert(others, 0, address)
	}
	// picot leases no address in a Network without prefixes. There KubeVirt's server may be the only one for eth0.
	hasOtherServer := address.IsValid() || n.DHCP.ServerInNetwork
	a.BlockPodDHCP = bridge && hasOtherServer && slices.ContainsFunc(a.Addresses, is4)
}

func is4(p netip.Prefix) bool { return p.Addr().Is4() }

// LeasedAddress returns the IPv4 address that picot's DHCP server offers to an endpoint, or the zero Prefix.
func LeasedAddress(n *model.Network, e *model.Endpoint) netip.Prefix {
	for _, a := range e.Addresses {
		if p := n.PrefixOf(a); a.Is4() && p.IsValid() {
			return netip.PrefixFrom(a, p.Bits())
		}
	}
	return netip.Prefix{}
}

func GuestOf(n *model.Network, e *model.Endpoint) hostroutes.Guest {
	return hostroutes.Guest{Network: n, Addresses: slices.Concat(e.Addresses, e.VirtualAddresses), Requested: e.Guest.Routes}
}
