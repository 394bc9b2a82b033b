// SPDX-License-Identifier: Apache-2.0

package model

import (
	"cmp"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/packet"
)

// PortSecurity restricts the source addresses that frames from a port may have.
type PortSecurity uint8

// These are the levels of port security. In a [State], only a grant can have SecurityUnset. An endpoint
// has already been given the level of its grant or network.
const (
	SecurityUnset PortSecurity = iota
	SecurityNone
	SecurityMAC
	SecurityMACAndIP
)

// DefaultSecurity is the port security of a network that names none.
const DefaultSecurity = SecurityMACAndIP

// MaxLinkLocals is the number of IPv6 link-local addresses that a port with SecurityMACAndIP may have in addition
// to those of its endpoint.
const MaxLinkLocals = 4

// Enforced reports whether port security is on, so that at least the source MAC is checked.
func (p PortSecurity) Enforced() bool { return p > SecurityNone }

// String returns the level of port security as it is written in the API.
func (p PortSecurity) String() string {
	switch p {
	case SecurityMAC:
		return "MAC"
	case SecurityMACAndIP:
		return "MACAndIP"
	}
	return "None"
}

// Roles is the set of services that an endpoint may offer to other hosts although port security is on.
type Roles uint8

// These are the roles of an endpoint. An endpoint with RoleRouter may be a next hop and send Router
// Advertisements and Redirects, and one with RoleDHCPServer may send to DHCP clients.
const (
	RoleRouter Roles = 1 << iota
	RoleDHCPServer
)

// Network is one L2 broadcast domain.
type Network struct {
	Name     string
	ID       uint32         // the network's 24-bit ID on the wire; never 0
	Prefixes []netip.Prefix // the network's address ranges, with all host bits zero
	// MTU is the size of the largest IP packet that a workload may send: spec.mtu, or else DefaultMTU.
	MTU          int
	Gateway      Gateway
	DHCP         DHCP
	Learning     Learning
	PortSecurity PortSecurity
	Isolation    Isolation
	External     External
	Multicast    Multicast
	// AFPacket is true if spec.portDriver is AFPacket.
	AFPacket  bool
	Bandwidth Bandwidth // the default rate limits of each endpoint
	// Routes are the gateway's routes, in the order of spec.routes, followed by those of NAT. NextHops holds each
	// of their next hops once, in ascending order. [Network.SetRoutes] sets both. Copies of a Network share them,
	// so they must not be modified.
	Routes   []NetworkRoute
	NextHops []netip.Addr
	NAT      NAT
	// Grants decide the rights of each member; see [Network.RightsOf].
	Grants     []Grant
	Allocation Allocation
	// Generation is metadata.generation of the spec that is in effect, or 0 if the object has none.
	Generation int64
}

// Contains reports whether ip belongs to the network: it lies in a prefix, or is IPv6 link-local. With
// [Network.AnySubnet], every unicast address does, except those that KubeVirt uses within its pods.
func (n *Network) Contains(ip netip.Addr) bool {
	if n.AnySubnet() {
		return packet.IPFromAddr(ip).IsHost() && (!ip.IsLinkLocalUnicast() || !IsKubeVirtServer(ip))
	}
	return n.PrefixOf(ip).IsValid() || (ip.Is6() && ip.IsLinkLocalUnicast())
}

// Assignable is like [Network.Contains], but accepts a link-local address only inside a listed prefix. A pod could
// otherwise ask for that of another host.
func (n *Network) Assignable(ip netip.Addr) bool {
	if n.AnySubnet() {
		return packet.IPFromAddr(ip).IsHost() && !ip.IsLinkLocalUnicast() && !ip.Is4In6()
	}
	return n.PrefixOf(ip).IsValid()
}

// PrefixOf returns the first of the network's prefixes that contains ip, or an invalid prefix.
func (n *Network) PrefixOf(ip netip.Addr) netip.Prefix {
	for _, p := range n.Prefixes {
		if p.Contains(ip) {
			return p
		}
	}
	return netip.Prefix{}
}

// GatewayFor returns the gateway's address in the prefix of ip, or an invalid address.
func (n *Network) GatewayFor(ip netip.Addr) netip.Addr {
	prefix := n.PrefixOf(ip)
	for _, a := range n.Gateway.Addresses {
		if prefix.Contains(a) {
			return a
		}
	}
	return netip.Addr{}
}

// NonHostAddress returns the special purpose of a in the prefix p, such as "broadcast address", or ""
// if a host may use the address. The first and last IPv4 address and the first IPv6 address (RFC 4291
// section 2.6.1) are special, except in a prefix of one or two addresses (RFC 3021, RFC 6164).
func NonHostAddress(a netip.Addr, p netip.Prefix) string {
	switch free := a.BitLen() - p.Bits(); {
	case !p.Contains(a) || free < 2:
		return ""
	case a == p.Masked().Addr() && a.Is4():
		return "network address"
	case a == p.Masked().Addr():
		return "routers' anycast address"
	case a.Is4() && !p.Contains(a.Next()):
		return "broadcast address"
	}
	return ""
}

// Has6 reports whether the network has an IPv6 prefix.
func (n *Network) Has6() bool {
	return slices.ContainsFunc(n.Prefixes, func(p netip.Prefix) bool { return p.Addr().Is6() })
}

// Gateway is a network's router, for which every node answers ARP and NDP. A network without a gateway has
// the zero value.
type Gateway struct {
	Addresses []netip.Addr
	MAC       packet.MAC
}

// Has reports whether ip is an address of the gateway.
func (g *Gateway) Has(ip netip.Addr) bool { return slices.Contains(g.Addresses, ip) }

// Learning holds a network's settings for learning hosts from traffic. A limit of 0 means that the default
// applies.
type Learning struct {
	Enabled         bool
	MACs            int // maximum number of learned MACs per port
	AddressesPerMAC int
	// ObservationsPerSecond is the maximum number of source addresses per second that the workers report to
	// learning for one port.
	ObservationsPerSecond int
}

// Endpoint is a workload's interface in a network.
type Endpoint struct {
	EndpointRef
	Network string
	Node    string
	MAC     packet.MAC // the workload's static MAC; zero if the port has only learned MACs
	// Addresses are the endpoint's IP addresses, without those that are outside the network or belong to
	// another endpoint.
	Addresses []netip.Addr
	// VirtualAddresses are the addresses that the endpoint shares with others of its namespace, likewise
	// without those that it cannot have.
	VirtualAddresses []netip.Addr
	// Reservation is the name of the object in the endpoint's namespace that keeps the MAC and addresses
	// after the endpoint is deleted. It is empty if they end with the endpoint.
	Reservation string
	// Segment is the number by which other nodes recognise the endpoint's frames. k8s/resolve assigns it. It is
	// unique on the endpoint's node, and never 0.
	Segment uint32
	// Profile holds the workload's current labels and its named ports. In a [State] it is always known.
	Profile   Profile
	Interface string // name of the endpoint's device on its node; empty if the name is not known yet
	MTU       int    // MTU of the workload's interface; 0 if it is that of the device on the node
	Guest     Guest
	Groups    Groups // the groups of which the endpoint is a member without a report
	// PodLabels are the labels by which the network's grants select the endpoint.
	PodLabels map[string]string
	// Definitions are the entries of policy-for that lead to the endpoint, whatever has become of their
	// NetworkAttachmentDefinitions. k8s/resolve sets them.
	Definitions Definitions
	// Asked is the one definition that the pod's annotations named first. A tenant can edit those, so it enters
	// Definitions only once it has led to the endpoint's network.
	Asked Definitions
	// InvalidLabels is true if the API server has stored PodLabels that no selector can match.
	InvalidLabels bool
	// PortSecurity, Roles and Bandwidth follow from the network. They are set only in a [State].
	PortSecurity PortSecurity
	Roles        Roles
	Bandwidth    Bandwidth
	// RequestedBandwidth holds the rate limits that the workload asked for.
	RequestedBandwidth Bandwidth
	NoGRO              bool // true if the workload must not receive a packet that is longer than its MTU
	// InstanceID identifies one run of a virtual machine. The source and the target of a live migration have
	// the same one. It is empty for a workload that cannot migrate.
	InstanceID string
	// Standby is true while the endpoint is dormant: its MAC is bound to another endpoint with the same InstanceID.
	// That holds for the target of a live migration until the guest arrives, and for the source afterwards. A
	// target whose source belongs to another CNI plugin is dormant too. The checkpoint stores the field under this
	// name.
	Standby bool
}

// MTUBehind returns the workload's MTU, given the MTU of the endpoint's device on its node.
func (e *Endpoint) MTUBehind(device int) int { return min(device, cmp.Or(e.MTU, device)) }

// IsVirtual reports whether k is the key of one of the endpoint's virtual addresses.
func (e *Endpoint) IsVirtual(k Key) bool {
	return k.IsNeighbor() && slices.Contains(e.VirtualAddresses, k.IP.Addr())
}

// Shares reports whether the Neighbor b, whose key is k, holds a virtual address that the endpoint may use too.
func (e *Endpoint) Shares(k Key, b *Binding) bool {
	return b.Virtual && b.Endpoint.Namespace == e.Namespace && e.IsVirtual(k)
}

// Node describes how to reach a node in the SRv6 underlay.
type Node struct {
	Name    string
	Locator netip.Prefix
	// NextHop is the next hop of the route to the node's locator. If it is the zero Addr, the node is on
	// this node's link, or a routing daemon or a static route provides that route.
	NextHop netip.Addr
	Via     []netip.Addr // SIDs that a packet visits before it reaches the node, in order
	// Addresses lists the node's own addresses in the underlay.
	Addresses []netip.Addr
	// PublicKey is the key in the node's spec, which is zero if the agent publishes its key. See [Node.Key].
	PublicKey PublicKey
	// Uplink overrides the setting --uplink on this node, unless it is empty.
	Uplink string
	// Receives is nil if the node's agent has published nothing, as with manifests. The node is then assumed
	// to have the same transport as the reader, and to be at its Addresses.
	Receives *Receives
	// Dead is true if the controller found the node's Lease stale. The node may still be forwarding, which
	// each agent checks with its own probes.
	Dead bool
	// Refusal explains why the controller rejected a setting of the node, and how to fix it. Locator is
	// then the last accepted locator. Unusable is true if no locator was ever accepted.
	Refusal  string
	Unusable bool
}

// Ref returns the reference to the node's SRv6Node.
func (n *Node) Ref() Ref { return Ref{Kind: "SRv6Node", Name: n.Name} }

// GatewayFor returns the gateway that a host uses in the family of an address. That is the first one that is link-local or
// in the host's own prefixes, or else the first one. It returns the zero Addr if the family has none.
func GatewayFor(family netip.Addr, gateways []netip.Addr, own []netip.Prefix) (first netip.Addr) {
	for _, g := range gateways {
		if g.Is4() != family.Is4() {
			continue
		}
		if g.IsLinkLocalUnicast() || slices.ContainsFunc(own, func(p netip.Prefix) bool { return p.Contains(g) }) {
			return g
		}
		if !first.IsValid() {
			first = g
		}
	}
	return first
}
