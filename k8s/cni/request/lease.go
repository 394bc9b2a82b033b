// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/hostroutes"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// With the binding bridge, KubeVirt runs a DHCP server in the launcher pod, and the guest takes whichever answer
// comes first. That server offers the IPv4 address, MTU and routes that the pod's interface had after ADD, and the
// pod's name servers. It does not start if the interface has no IPv4 address. KubeVirt also reports that address as
// the guest's, so picot keeps it where it can, and blocks the guest's requests to that server instead.

// Lease holds the settings that KubeVirt's DHCP server offers for one interface.
type Lease struct {
	// Silent is true if the server does not start, or gets no requests.
	Silent bool          `json:"silent,omitempty"`
	Routes []model.Route `json:"routes,omitempty"`
	// DNS holds the pod's name servers and search domains. It is empty if they come from the cluster or the node.
	DNS corev1.PodDNSConfig `json:"dns,omitzero"`
}

// PrepareLauncher changes the attachment of a launcher pod, so that KubeVirt's DHCP server is silent, or else agrees
// with picot's. It returns that server's lease, or nil if the interface has another binding than bridge.
func PrepareLauncher(a *cniapi.Attachment, n *model.Network, e *model.Endpoint, instance *multus.VM) *Lease {
	lease := Lease{DNS: instance.DNS}
	bridge := instance.Interface(a.Interface).Bridge
	address := LeasedAddress(n, e)
	noLease := n.DHCP.ServerInNetwork || n.AnySubnet()
	switch {
	case bridge && noLease && a.Interface != primaryInterface: // a runtime needs an address on eth0
		lease.Silent = true
		a.Launcher = true
		a.Addresses = slices.DeleteFunc(a.Addresses, is4)
	case address.IsValid():
		lease.Routes = GuestOf(n, e).IPv4(address.Addr()).ForLauncher(address).Routes
		a.Launcher = true
		for _, r := range lease.Routes {
			a.LeaseRoutes = append(a.LeaseRoutes, cniapi.Route{Dst: r.To, GW: r.Via})
		}
		// KubeVirt offers the first address. picot offers the network's prefix length, whichever the pod asked for.
		others := slices.DeleteFunc(a.Addresses, func(p netip.Prefix) bool { return p.Addr() == address.Addr() })
		a.Addresses = slices.Insert(others, 0, address)
		lease.Silent = ReplacesPodDHCP(n)
		a.BlockPodDHCP = bridge && lease.Silent
	}
	if !bridge {
		return nil
	}
	return &lease
}

// ReplacesPodDHCP reports whether a guest can do without KubeVirt's server. In a Network without IPv4 name servers,
// only that server offers any.
func ReplacesPodDHCP(n *model.Network) bool {
	return n.DHCP.ServerInNetwork || slices.ContainsFunc(n.DHCP.DNSServers, netip.Addr.Is4)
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
