// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// This file decides whether native SRv6 may reach another node, and through which next hops.

// needsGuard reports whether picot's rules and routes must be in the kernel. They keep the host and its pods
// from forging native packets, so they are needed if any node may receive native SRv6, even if this node sends
// only UDP. A node that has published nothing is assumed to run with this node's --transport. A host without
// IPv6 cannot send or route a native packet, so it needs no guard.
func (n *nodes) needsGuard() bool {
	if n.noIPv6() {
		return false
	}
	for _, node := range n.tables.state.Nodes {
		if r := node.Receives; r == nil && n.config.Transport != model.UDP || r != nil && r.Native {
			return true
		}
	}
	return len(n.attachedLinks()) > 0
}

// readIPv6 finds the devices that have an IPv6 address. After an error it keeps the previous result.
func (n *nodes) readIPv6() {
	all, err := n.config.Routes.LinkAddresses()
	n.logChange("addresses", err)
	if err != nil {
		return
	}
	n.ipv6 = map[int]bool{}
	for link, list := range all {
		if slices.ContainsFunc(list, netip.Addr.Is6) {
			n.ipv6[link] = true
		}
	}
}

func (n *nodes) noIPv6() bool { return n.ipv6 != nil && len(n.ipv6) == 0 }

// attachedLinks returns the device indexes of the attached uplinks.
func (n *nodes) attachedLinks() []int {
	return slices.DeleteFunc(slices.Clone(n.attached), func(index int) bool { return index == 0 })
}

// nativePlanner chooses the routes to locators during one lookup. It asks the kernel each question only once.
type nativePlanner struct {
	*nodes
	paths    map[netip.AddrPort]routes.Path // the result of askKernel
	suitable map[int]bool                   // whether each device could be an uplink
	// mainRoutes returns the result of readMainTable.
	mainRoutes func() prefixSet
}

func (n *nodes) newNativePlanner(now time.Time, paths map[netip.AddrPort]routes.Path) nativePlanner {
	return nativePlanner{nodes: n, paths: paths, suitable: map[int]bool{}, mainRoutes: sync.OnceValue(func() prefixSet { return n.readMainTable(now) })}
}

// readMainTable updates and returns n.mainTable. After an error it keeps the previous result.
func (n *nodes) readMainTable(now time.Time) prefixSet {
	list, err := n.config.Routes.Routes(unix.RT_TABLE_MAIN)
	n.logChange("main table", err)
	if err != nil {
		n.retryIfTransient(now, err)
		return n.mainTable
	}
	n.mainTable = prefixSet{}
	for _, r := range list {
		if !r.Unreachable && !routes.IsDefault(r.Prefix) {
			n.mainTable[r.Prefix] = true
		}
	}
	return n.mainTable
}

// plan fills the fields of p that concern native SRv6. It needs p.addresses.
func (n nativePlanner) plan(node *model.Node, p *plan) {
	switch p.noNative = n.ruledOut(node, p); {
	case p.noNative != "":
	case node.NextHop.IsLinkLocalUnicast():
		n.planLinkLocal(node, p)
	case node.NextHop.IsValid():
		// Leave all other errors, such as a next hop that is this node's own address, to the route driver,
		// which reports them to the user.
		to := n.paths[netip.AddrPortFrom(node.NextHop, n.config.UDPPort)]
		if to.Link != 0 && !to.OnLink || errors.Is(to.Err, unix.ENETUNREACH) {
			p.ignoredHop = offLink(node)
		} else {
			p.route.NextHop = node.NextHop
		}
	default:
		n.planDirect(node, p)
	}
}

func offLink(node *model.Node) string {
	return fmt.Sprintf("its spec.nextHop %s is not on a link of this node", node.NextHop)
}

// ruledOut returns the reason why no native packet may be sent to a node, or "".
//
// With --transport auto, native packets must not bypass a mesh that encrypts the traffic between the nodes'
// addresses. So they are ruled out unless the kernel itself would send to the node's address through an uplink
// and without IPsec. A missing route rules them out too, because the mesh may be down.
func (n nativePlanner) ruledOut(node *model.Node, p *plan) string {
	switch {
	case n.config.Transport == model.UDP:
		return "this node runs with --transport udp"
	case n.noIPv6():
		return "IPv6 is disabled on this node"
	case n.config.Transport != model.Native && len(p.addresses) > 0 && n.uplinks.whyUnfit(p.addresses[0].path.Link) != "":
		return n.uplinks.whyUnfit(p.addresses[0].path.Link) // this node's own reason is more useful than the other node's
	case node.Receives != nil && !node.Receives.Native:
		return "it does not receive native SRv6"
	case n.config.Transport == model.Native:
		return ""
	case len(p.addresses) == 0:
		return p.noAddress
	}
	switch a := p.addresses[0]; {
	case a.path.IPsec:
		return fmt.Sprintf("an IPsec policy covers its address %s", a.Addr())
	case !n.mayBeUplink(a.path.Link):
		return fmt.Sprintf("the route to its address %s does not leave by an uplink", a.Addr())
	}
	return ""
}

// mayBeUplink reports whether a device is an attached uplink. While no uplink is attached, it reports whether
// the device is suitable as one.
func (n nativePlanner) mayBeUplink(link int) bool {
	if attached := n.attachedLinks(); len(attached) > 0 {
		return slices.Contains(attached, link)
	}
	if _, asked := n.suitable[link]; !asked {
		n.suitable[link] = n.config.Devices.CheckUplink(link) == nil
	}
	return n.suitable[link]
}

// sharedLink returns a possible uplink on whose link the node has an address, or 0 if there is none.
func (n nativePlanner) sharedLink(p *plan) int {
	for _, a := range p.addresses {
		if a.path.OnLink && n.ipv6[a.path.Link] && n.mayBeUplink(a.path.Link) {
			return a.path.Link
		}
	}
	return 0
}

// planLinkLocal chooses the device for a link-local spec.nextHop: the one that leads to the node's address, or
// else the only uplink. If a router lies between the uplink and that address, the next hop is on another link.
func (n nativePlanner) planLinkLocal(node *model.Node, p *plan) {
	behindRouter := func(a address) bool { return !a.path.OnLink && n.mayBeUplink(a.path.Link) }
	switch link, attached := n.sharedLink(p), n.attachedLinks(); {
	case link != 0:
		p.route.NextHop, p.route.Uplink = node.NextHop, link
	case slices.ContainsFunc(p.addresses, behindRouter):
		p.ignoredHop = offLink(node)
	case len(attached) == 1 && n.ipv6[attached[0]]:
		p.route.NextHop, p.route.Uplink = node.NextHop, attached[0]
	default:
		p.ignoredHop = fmt.Sprintf("its link-local spec.nextHop %s needs spec.addresses, or exactly one uplink with IPv6", node.NextHop)
	}
}

// planDirect makes a node on the same link the next hop to its own locator, unless the user or a routing daemon
// provides a route to that locator.
func (n nativePlanner) planDirect(node *model.Node, p *plan) {
	link := n.sharedLink(p)
	if link == 0 {
		return
	}
	var hop netip.Addr
	if node.Receives != nil && node.Receives.LinkLocal.IsValid() {
		hop = node.Receives.LinkLocal
	} else if i := slices.IndexFunc(p.addresses, func(a address) bool { return a.Addr().Is6() && a.path.OnLink && a.path.Link == link }); i >= 0 {
		hop = p.addresses[i].Addr()
	} else {
		return
	}
	if routed := n.mainRoutes(); routed != nil && !routed.covers(node.Locator.Addr()) {
		p.route.NextHop, p.route.Uplink = hop, link
	}
}

// linksWorthAttaching returns the devices of the resolved next hops over which native SRv6 could reach a node.
//
// Attaching XDP resets many network cards. So with --transport auto, a default route does not count for a
// unique local locator (RFC 4193): every cloud has such a route, and drops these packets. Neither does a route
// that shares no device with the route to the node's address. Every route counts if UDP cannot reach the node.
func (n *nodes) linksWorthAttaching(node *model.Node, p *plan, res routes.Result) (links []int) {
	hasUDP := n.config.Transport != model.Native && receivesUDP(node) && len(node.Via) == 0
	for _, h := range res.NextHops {
		if !hasUDP || !h.Default || !node.Locator.Addr().IsPrivate() {
			links = append(links, h.LinkIndex)
		}
	}
	if hasUDP && len(p.addresses) > 0 && !slices.Contains(links, p.addresses[0].path.Link) {
		return nil
	}
	return links
}

// nativeHops converts the kernel's next hops to a node into table entries, each with a precomputed outer
// header. It omits next hops whose device is not an attached uplink. If none is left, it returns the reason.
func (n *nodes) nativeHops(node *model.Node, p *plan, res routes.Result) (hops []table.NextHop, why string) {
	for _, h := range res.NextHops {
		number, ok := n.uplinks.number(h.LinkIndex)
		if !ok {
			continue
		}
		e, err := n.encap(node, srv6.EncapConfig{SrcMAC: h.SrcMAC, DstMAC: h.DstMAC, Via: node.Via})
		if err != nil {
			return nil, err.Error()
		}
		for range max(1, min(h.Weight, 16)) {
			hops = append(hops, table.NextHop{Uplink: uint8(number), Encap: e, MTU: min(h.MTU, n.config.MaxMTU)})
		}
	}
	switch {
	case len(hops) > 0:
		return hops, ""
	case p.noNative != "":
		return nil, p.noNative
	case errors.Is(res.Err, unix.ENETUNREACH):
		why = "this node has no route to its locator"
	case res.Err != nil:
		why = res.Err.Error()
	case len(res.NextHops) > 0 && len(p.links) == 0 && res.NextHops[0].Default:
		why = "only the default route leads to its locator"
	case len(res.NextHops) > 0:
		why = "its route leads over no uplink"
	default:
		why = "the kernel's routes or neighbours cannot be read"
	}
	if p.ignoredHop != "" {
		why = p.ignoredHop + ", and " + why
	}
	return nil, why
}
