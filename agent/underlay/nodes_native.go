// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"cmp"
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
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file finds the next hops of native SRv6 to another node.

// needsGuard reports whether picot's rules and routes must be in the kernel. They keep the host and its pods
// from forging native packets, so they are needed if any node may receive native SRv6, even if this node sends
// only UDP. That includes the time for which a node still receives it after it has announced UDP. A host without
// IPv6 cannot send or route a native packet, so it needs no guard.
func (n *nodes) needsGuard(now time.Time) bool {
	native := n.anyNodeIsNative()
	if native {
		n.guardUntil = time.Time{}
	} else if n.guarded && n.guardUntil.IsZero() {
		n.guardUntil = now.Add(nativeLinger + time.Second)
	}
	return !n.noIPv6() && (native || n.uplinks.anyAttached() || now.Before(n.guardUntil))
}

// anyNodeIsNative reports whether any node, including this one, is set to native SRv6 or announces it.
func (n *nodes) anyNodeIsNative() bool {
	for _, node := range n.tables.State().Nodes {
		if cmp.Or(node.Transport, n.config.Transport) == model.Native || node.Receives != nil && node.Receives.Native {
			return true
		}
	}
	return false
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
	mainRoutes func() routes.PrefixSet
}

func (n *nodes) newNativePlanner(now time.Time, paths map[netip.AddrPort]routes.Path) nativePlanner {
	return nativePlanner{nodes: n, paths: paths, suitable: map[int]bool{}, mainRoutes: sync.OnceValue(func() routes.PrefixSet { return n.readMainTable(now) })}
}

// readMainTable updates and returns n.mainTable. After an error it keeps the previous result.
func (n *nodes) readMainTable(now time.Time) routes.PrefixSet {
	list, err := n.config.Routes.Routes(unix.RT_TABLE_MAIN)
	n.logChange("main table", err)
	if err != nil {
		n.retryIfTransient(now, err)
		return n.mainTable
	}
	n.mainTable = routes.PrefixSet{}
	for _, r := range list {
		if !r.Unreachable && !routes.IsDefault(r.Prefix) {
			n.mainTable[r.Prefix] = true
		}
	}
	return n.mainTable
}

// plan fills the fields of p that concern native SRv6. It needs p.addresses and p.transport.
func (n nativePlanner) plan(node *model.Node, p *plan) {
	switch {
	case p.transport != model.Native || n.noIPv6():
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
	if routed := n.mainRoutes(); routed != nil && !routed.Covers(node.Locator.Addr()) {
		p.route.NextHop, p.route.Uplink = hop, link
	}
}

// nativeHops converts the kernel's next hops to a node into table entries, each with a precomputed outer
// header. It omits next hops whose device is not an attached uplink. If none is left, it returns the fault.
func (n *nodes) nativeHops(node *model.Node, p *plan, res routes.Result) (hops []table.NextHop, _ finding.Finding) {
	for _, h := range res.NextHops {
		number, ok := n.uplinks.number(h.LinkIndex)
		if !ok {
			continue
		}
		e, err := n.encap(node, srv6.EncapConfig{SrcMAC: h.SrcMAC, DstMAC: h.DstMAC, Via: node.Via})
		if err != nil {
			return nil, unreachable(node, finding.UnderlayNextHopInvalid, err.Error(), "correct spec.via and spec.nextHop of its SRv6Node")
		}
		for range max(1, min(h.Weight, 16)) {
			hops = append(hops, table.NextHop{Uplink: uint8(number), Encap: e, MTU: min(h.MTU, n.config.MaxMTU)})
		}
	}
	return hops, n.nativeFault(node, p, res, len(hops) > 0)
}

// nativeFault returns the fault of the native path to a node. It returns the zero value if there is none, or if a
// finding about this node's uplinks or routes explains why the node has no next hop.
func (n *nodes) nativeFault(node *model.Node, p *plan, res routes.Result, usable bool) (f finding.Finding) {
	const fixNextHop = "set nextHop of the SRv6Node, or the Node's annotation picot.dev/next-hop, to an address of another host on the uplink"
	avoided := n.otherDevice(res)
	switch bad := n.badHops[node.Locator]; {
	case !n.uplinks.receivesNative():
	case bad != nil:
		f = unreachable(node, finding.UnderlayNextHopInvalid, "", fixNextHop)
		f.Cause = "the kernel refuses its spec.nextHop: " + bad.Error()
	case avoided != "":
		f = unreachable(node, finding.RouteAvoidsUplink, "its route leads over "+avoided+", which is not an uplink",
			"change the route, or add its device to --uplink")
		if usable {
			f.Severity, f.Cause = finding.Note, "a next hop to its locator is not used, because "+avoided+" is not an uplink"
		}
	case usable || res.Err == nil:
	case p.ignoredHop != "":
		f = unreachable(node, finding.UnderlayNextHopInvalid, p.ignoredHop+", and no other route to its locator works", fixNextHop)
	case errors.Is(res.Err, routes.ErrUnresolved):
		f = unreachable(node, finding.UnderlayNextHopSilent, res.Err.Error(),
			"check that the next hop is the right one, that it is up, and that no filter drops its ICMPv6")
	default:
		f = unreachable(node, finding.NoRouteToNode, "this node has no route to its locator: "+res.Err.Error(),
			fmt.Sprintf("ip -6 route add %s via ROUTER dev UPLINK", node.Locator)+orUDP)
	}
	return f
}

// otherDevice returns the name of a device that has one of the next hops but is not an uplink, or "".
func (n *nodes) otherDevice(res routes.Result) string {
	for _, h := range res.NextHops {
		if _, attached := n.uplinks.number(h.LinkIndex); attached {
			continue
		}
		if l, err := n.config.Routes.Link(h.LinkIndex); err == nil && !n.uplinks.has(l.Name) {
			return l.Name
		}
	}
	return ""
}
