// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/agent/tables"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file finds the address at which this node reaches another node, and the next hop of the UDP transport.

// address is an address of another node, with the kernel's path to it.
type address struct {
	netip.AddrPort
	path routes.Path
}

// askKernel returns the kernel's path to each address and each global spec.nextHop of the given nodes. A next
// hop is stored under this node's UDP port. If the kernel cannot answer for the moment, an address keeps its
// previous path.
func (n *nodes) askKernel(now time.Time, list []*model.Node, previous map[netip.AddrPort]routes.Path) map[netip.AddrPort]routes.Path {
	var to []netip.AddrPort
	for _, node := range list {
		to = append(to, node.UDPAddresses(n.config.UDPPort)...)
		if node.NextHop.IsGlobalUnicast() {
			to = append(to, netip.AddrPortFrom(node.NextHop, n.config.UDPPort))
		}
	}
	slices.SortFunc(to, netip.AddrPort.Compare)
	to = slices.Compact(to)
	paths := make(map[netip.AddrPort]routes.Path, len(to))
	for i, p := range n.config.Routes.Paths(to...) {
		p = n.fromOwnAddress(to[i], p)
		if last, known := previous[to[i]]; n.retryIfTransient(now, p.Err) && known {
			p = last
		}
		paths[to[i]] = p
	}
	return paths
}

// fromOwnAddress returns the path from this node's published address, if the kernel's path p has another source.
// Firewalls expect the nodes' addresses. It returns p if IPsec protects p, or if the packets would leave by one
// card with the address of another, which a reverse path filter drops.
func (n *nodes) fromOwnAddress(to netip.AddrPort, p routes.Path) routes.Path {
	self := n.tables.State().Nodes[n.config.NodeName]
	own := slices.DeleteFunc(slices.Clone(self.UDPAddresses(0)), func(a netip.AddrPort) bool { return a.Addr().BitLen() != p.Source.BitLen() })
	if len(own) == 0 || p.IPsec || slices.ContainsFunc(own, func(a netip.AddrPort) bool { return a.Addr() == p.Source }) {
		return p
	}
	bound := n.config.Routes.PathFrom(own[0].Addr(), to)
	if routes.IsTransient(bound.Err) {
		return bound
	}
	for l := range n.links.All() {
		if (l.Index == bound.Link || l.Name == "lo" || l.Type == "dummy") && slices.Contains(n.uplinks.survey.addresses[l.Index], bound.Source) {
			return bound
		}
	}
	return p
}

// An IPv6 address becomes usable only after duplicate address detection, which takes a second or two. While the
// kernel has no source address for a node, the agent asks again at the interval sourceEvery, for at most
// sourceFor.
const sourceEvery, sourceFor = 500 * time.Millisecond, 10 * time.Second

// awaitSource schedules another lookup if one of the paths has recently lost its source address.
func (n *nodes) awaitSource(now time.Time, paths map[netip.AddrPort]routes.Path) {
	since := n.noSourceSince
	n.noSourceSince = time.Time{}
	for _, p := range paths {
		if errors.Is(p.Err, routes.ErrNoSource) {
			n.noSourceSince = manager.Earliest(since, now)
		}
	}
	if now.Before(n.noSourceSince.Add(sourceFor)) {
		n.scheduleLookup(now.Add(sourceEvery))
	}
}

// locatorSet returns the locators of all nodes, including this one.
func (n *nodes) locatorSet() routes.PrefixSet {
	set := make(routes.PrefixSet, len(n.tables.State().Nodes))
	for _, node := range n.tables.State().Nodes {
		set[node.Locator] = true
	}
	return set
}

var errInLocator = errors.New("lies in a locator")

// reachableAddresses returns the addresses of a node to which the kernel can send, in the node's order of
// preference. If it can send to none of them, why has the reason for the first address.
func (n *nodes) reachableAddresses(node *model.Node, paths map[netip.AddrPort]routes.Path, locators routes.PrefixSet) (list []address, why error) {
	self := n.tables.State().Nodes[n.config.NodeName]
	own := self.UDPAddresses(0)
	for _, to := range node.UDPAddresses(n.config.UDPPort) {
		switch a, p := to.Addr(), paths[to]; {
		case slices.ContainsFunc(own, func(x netip.AddrPort) bool { return x.Addr() == a }):
			why = cmp.Or(why, fmt.Errorf("its address %s: %w", a, routes.ErrOwnAddress))
		case a.Is6() && locators.Covers(a):
			why = cmp.Or(why, fmt.Errorf("its address %s %w", a, errInLocator))
		case p.Err != nil:
			why = cmp.Or(why, p.Err)
		default:
			list = append(list, address{to, p})
		}
	}
	if len(list) > 0 {
		return list, nil
	}
	return nil, why
}

// udpHop returns the next hop of the UDP transport to a node with its addresses, or else the fault.
func (n *nodes) udpHop(node *model.Node, p *plan) (tables.Path, finding.Finding) {
	i := slices.IndexFunc(p.addresses, func(a address) bool { return n.udp.carries(a.Addr()) })
	if i < 0 || !receivesUDP(node) || n.lacksKey(node) {
		return tables.Path{}, n.udpFault(node, p)
	}
	a := p.addresses[i]
	size := a.path.MTU - model.UDPOverhead(a.Addr()) - model.UDPPadding(a.path.MTU)
	if size <= model.SRv6Overhead {
		cause := fmt.Sprintf("the route to %s has an MTU of only %d", a.Addr(), a.path.MTU)
		return tables.Path{}, unreachable(node, finding.NoRouteToNode, cause, "correct that route")
	}
	e, err := n.encap(node, srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC})
	if err != nil {
		return tables.Path{}, finding.Finding{} // the tables report an invalid locator
	}
	hop := table.NextHop{Uplink: uint8(n.udp.number()), Encap: e, MTU: min(size, n.config.MaxMTU)}
	path := tables.Path{NextHops: []table.NextHop{hop}, UDP: a.AddrPort}
	if a.path.Bound {
		path.UDPSource = a.path.Source
	}
	return path, finding.Finding{}
}

// lacksKey reports whether a node has no public key, and no starting agent is about to publish one.
func (n *nodes) lacksKey(node *model.Node) bool {
	return node.Key().IsZero() && (node.Receives != nil || !n.config.Learns)
}

// udpFault explains why this node cannot send UDP to another node. It returns the zero value if the cause is this
// node's closed port, which has a finding of its own.
func (n *nodes) udpFault(node *model.Node, p *plan) finding.Finding {
	const setAddress = "set spec.addresses of its SRv6Node, or the Node's annotation picot.dev/address, to an address that this node can reach"
	switch {
	case len(node.UDPAddresses(0)) == 0:
		return unreachable(node, finding.NodeAddressUnusable, "its SRv6Node has no spec.addresses", setAddress)
	case !n.udp.isOpen():
		return finding.Finding{}
	case !receivesUDP(node):
		return unreachable(node, finding.NodeAddressUnusable, "it does not receive UDP", "follow picot show status on that node, or upgrade its agent")
	case n.lacksKey(node) && node.Receives != nil:
		return unreachable(node, finding.NodeKeyMissing, "its agent has published no public key", "upgrade that agent")
	case n.lacksKey(node):
		return unreachable(node, finding.NodeKeyMissing, "its SRv6Node has no public key", "set spec.publicKey to the output of picot key on that node")
	case p.noAddress == nil:
		return unreachable(node, finding.NodeAddressUnusable, "this node's kernel has no IPv6", setAddress)
	case errors.Is(p.noAddress, routes.ErrOwnAddress) || errors.Is(p.noAddress, errInLocator):
		return unreachable(node, finding.NodeAddressUnusable, p.noAddress.Error(), setAddress)
	}
	return unreachable(node, finding.NoRouteToNode, p.noAddress.Error(), "add a route to that address, or "+setAddress)
}
