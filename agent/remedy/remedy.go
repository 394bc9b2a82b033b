// SPDX-License-Identifier: Apache-2.0

// Package remedy explains which setting would carry the frames that a worker has dropped by design. Events, "picot
// trace" and "picot show drops" all print its texts. They name no object of another namespace, because tenants read
// them.
package remedy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Advice explains a dropped flow.
type Advice struct {
	Reason string // the reason of the Event
	Frames string // such as "VRRP to 224.0.0.18"
	model.Fault
}

const (
	multicastDropped = "MulticastDropped"
	broadcastDropped = "BroadcastDropped"
	securityDenied   = "PortSecurityDenied"
	addressConflict  = "AddressConflict"
)

// FewerHeartbeats is the remedy for a host that exceeds its rate limit for heartbeats.
const FewerHeartbeats = "use a longer interval or fewer instances, or send the heartbeats by unicast, as keepalived does with unicast_peer"

// For explains the flow d of port p. It returns false if rules have denied the flow, or if the setting has been
// applied since.
func For(s *table.Snapshot, p *table.Port, d walk.DroppedFlow) (Advice, bool) {
	x := explainer{s, s.Networks[p.Net], p, d}
	n := x.network
	a := Advice{Reason: securityDenied, Frames: frames(d)}
	switch d.Cause {
	case walk.CauseMulticast:
		a.Reason = multicastDropped
		a.Cause = "the Network does not carry multicast"
		a.Remedy = "set spec.multicast: Groups in Network " + n.Name + ", and recreate the pods of programs that do not choose an interface"
		return a, !n.Multicast.Enabled
	case walk.CauseBroadcast:
		a.Reason = broadcastDropped
		a.Cause = "the Network does not carry broadcasts"
		a.Remedy = "set spec.multicast: GroupsAndBroadcasts in Network " + n.Name
		return a, !n.Multicast.Broadcasts
	case walk.CauseNotIP:
		a.Reason = broadcastDropped
		a.Cause = "broadcast and multicast that is not IP needs spec.multicast: Groups, and port security None at the sender and each receiver"
		a.Remedy = x.notIP()
	case walk.CauseNoSetting:
		a.Reason = broadcastDropped
		a.Cause = "no setting carries this kind of broadcast or multicast"
		a.Remedy = x.noSetting()
		return a, true
	case walk.CauseGroupRate:
		a.Reason = multicastDropped
		a.Cause = "the workload exceeds its rate limit for groups, which no setting raises"
		a.Remedy = "send fewer frames, or by unicast, or to a group such as 239.1.1.1 or ff05::1:1 that few members have joined"
		if d.LosesHeartbeats() {
			a.Cause = "the workload exceeds its rate limit for heartbeats, so other hosts may take it for dead"
			a.Remedy = FewerHeartbeats
		}
		return a, true
	case walk.CauseAddress:
		a.Frames = "frames from " + d.Peer.String()
		a.Cause, a.Remedy = x.address()
		return a, !slices.Contains(p.IPs, d.Peer)
	case walk.CauseVirtualMAC:
		a.Frames = "frames from the virtual MAC of a VRRP router"
		a.Cause = "port security allows only the endpoint's MAC"
		a.Remedy = "let VRRP use the interface's own MAC: in keepalived, remove use_vmac"
		return a, p.Security.Enforced()
	case walk.CauseForeignMAC:
		a.Frames = "frames from another MAC"
		a.Cause = "port security allows only the endpoint's MAC " + p.MAC.String()
		a.Remedy = "let the workload use its endpoint's MAC, which an active-backup bond does with fail_over_mac=active; " +
			"if it needs MACs that no endpoint has, as for a macvlan, and all members trust it, " + x.grant("portSecurity: None")
		return a, p.Security.Enforced()
	case walk.CauseTagged:
		a.Frames = "frames with a VLAN tag"
		a.Cause = "tagged frames reach only members, and never the LAN"
		a.Remedy = "create a Network for each VLAN, with spec.external.vlan, and give the workload a trunk with these Networks, or an untagged interface in each"
		return a, n.External.Enabled()
	case walk.CauseEtherType:
		a.Cause, a.Remedy = "port security MACAndIP allows only IP, ARP and wake-on-LAN", x.grant("portSecurity: MAC")
		return a, p.Security == model.SecurityMACAndIP
	case walk.CauseHidden:
		a.Frames = "a frame with a third VLAN tag or an 802.2 SNAP header"
		a.Cause = "port security cannot inspect it"
		a.Remedy = "only if all members trust this workload, " + x.grant("portSecurity: None")
		return a, p.Security.Enforced()
	case walk.CauseRouter:
		a.Frames = "a Router Advertisement"
		a.Cause = "the workload is not a router of the Network"
		a.Remedy = x.role(model.RoleRouter, "Router", n.DHCP.RouterInNetwork, "routerAdvertisements")
	case walk.CauseDHCPServer:
		a.Frames = "a DHCP answer"
		a.Cause = "the workload is not a DHCP server of the Network"
		a.Remedy = x.role(model.RoleDHCPServer, "DHCPServer", n.DHCP.ServerInNetwork, "server")
	case walk.CauseNoDHCP:
		a.Reason = broadcastDropped
		a.Frames = "a DHCP request"
		a.Cause, a.Remedy = x.unanswered()
	case walk.CauseNoDHCPv6:
		a.Reason = broadcastDropped
		a.Frames = "a DHCPv6 request"
		a.Cause, a.Remedy = x.unanswered()
	case walk.CauseConflict:
		a.Reason = addressConflict
		a.Frames = fmt.Sprintf("a claim to %s by the outside host %s", d.Peer, d.MAC)
		a.Cause = "the workload has the same address"
		a.Remedy = "give one of them another address"
		if n.KeepsForMembers(d.Peer.Addr()) {
			a.Remedy = "add the address to spec.allocation.exclude of Network " + n.Name + ", and recreate the workload"
		}
	case walk.CauseHostInRange:
		a.Reason = addressConflict
		a.Frames = fmt.Sprintf("a claim to %s by the outside host %s", d.Peer, d.MAC)
		a.Cause = "spec.allocation.ranges keeps the address for members"
		a.Remedy = "add it to spec.allocation.exclude of Network " + n.Name
		return a, n.KeepsForMembers(d.Peer.Addr())
	case walk.CauseRules:
	}
	return a, a.Remedy != ""
}

// frames returns a text such as "mDNS to 224.0.0.251 on port 5353".
func frames(d walk.DroppedFlow) string {
	name := d.Protocol.String()
	switch {
	case !d.IP && d.EtherType < packet.EtherTypeMin:
		return cmp.Or(name, "an 802.2 LLC frame")
	case !d.IP:
		return cmp.Or(name, fmt.Sprintf("a frame of EtherType %#04x", d.EtherType))
	case d.Proto == packet.ProtoUDP:
		return fmt.Sprintf("%s to %s on port %d", cmp.Or(name, "UDP"), d.Peer, d.Service)
	}
	return cmp.Or(name, fmt.Sprintf("IP protocol %d", d.Proto)) + " to " + d.Peer.String()
}

// explainer holds the arguments of [For].
type explainer struct {
	snapshot *table.Snapshot
	network  *table.NetworkView
	port     *table.Port
	flow     walk.DroppedFlow
}

// notIP returns the steps that are missing before the workload can send to a group without IP, or "".
func (x explainer) notIP() string {
	var steps []string
	if !x.network.Multicast.Enabled {
		steps = append(steps, "set spec.multicast: Groups in Network "+x.network.Name)
	}
	if x.port.Security.Enforced() {
		steps = append(steps, "only if all members trust the namespace's workloads, "+x.grant("portSecurity: None"))
	}
	switch {
	case len(steps) == 0:
		return ""
	case x.flow.Protocol == protocol.WakeOnLAN:
		return "send it to the target's MAC, as etherwake does without -b"
	}
	return strings.Join(steps, "; and ")
}

func (x explainer) noSetting() string {
	switch d := x.flow; {
	case d.Proto == packet.ProtoUDP && d.Peer.Is4() && !d.Peer.IsMulticast():
		return "send it to 255.255.255.255, with spec.multicast: GroupsAndBroadcasts in Network " + x.network.Name
	case d.Protocol == protocol.Ping:
		return "ping each host by its address"
	}
	return "let the program use unicast"
}

// grant returns the remedy that gives the workload's namespace a setting. The first grant with a setting decides.
func (x explainer) grant(setting string) string {
	return fmt.Sprintf("put {namespaces: [%s], %s} first in spec.grants of Network %s", x.port.Member.Namespace, setting, x.network.Name)
}

// role returns the steps that are missing before the workload can serve the others, or "".
func (x explainer) role(role model.Roles, name string, relayed bool, field string) string {
	prefix := "only if it is meant to serve the other members, "
	if role == model.RoleRouter {
		prefix = "only if it runs unnumbered BGP or is meant to serve the other members, "
	}
	relay := fmt.Sprintf("set spec.dhcp.%s: Network in Network %s", field, x.network.Name)
	if role == model.RoleDHCPServer && x.network.PortSecurity == model.SecurityMACAndIP {
		relay += ", with spec.portSecurity: MAC so that the members may use their leases"
	}
	switch grant := x.grant("roles: [" + name + "]"); {
	case x.port.Roles&role == 0 && !relayed:
		return prefix + grant + ", and " + relay
	case x.port.Roles&role == 0:
		return prefix + grant
	case !relayed:
		return prefix + relay
	}
	return ""
}

// address explains how the workload can get the address that it uses. Its conditions are those under which the CNI
// plugin refuses a virtual address.
func (x explainer) address() (cause, remedy string) {
	n, ip := x.network, x.flow.Peer.Addr()
	owner, bound := x.snapshot.Neighbor(x.port.Net, x.flow.Peer)
	if (bound && !owner.Movable()) || n.IsServer(ip) || model.NonHostAddress(ip, n.PrefixOf(ip)) != "" {
		return "the address is reserved, or belongs to another host", "let the workload use a free address"
	}
	if n.NAT.Has(ip) {
		return "the address is for a router in spec.nat", "let the workload use a free address"
	}
	if n.IsPlainSwitch() && x.port.Security == model.SecurityMACAndIP {
		return "port security MACAndIP allows only the addresses of the workload's endpoint", x.grant("portSecurity: MAC")
	}
	remedy = fmt.Sprintf("give each pod or VM template that uses the address the annotation picot.dev/virtual-addresses: %s=%s, "+
		"and recreate it (in a NetworkEndpoint written by hand: spec.addresses, or spec.virtualAddresses to share it)", n.Name, ip)
	m := x.port.Member
	switch rights := n.RightsOf(m.Namespace, maps.Collect(m.Profile.Labels())); {
	case n.IsNextHop(ip):
		if rights.Roles&model.RoleRouter == 0 {
			remedy = x.grant("roles: [Router]") + "; then " + remedy
		}
	case n.External.Enabled() && n.Allocation.LeavesOut(ip):
		return "the address is outside spec.allocation, so it may belong to a host behind the external port",
			fmt.Sprintf("let spec.allocation of Network %s include %s; then %s", n.Name, ip, remedy)
	case rights.ChooseAddress != model.ChooseAny && n.Allocation.LeavesOut(ip):
		remedy = x.grant("chooseAddress: Any") + "; then " + remedy
	case rights.ChooseAddress == model.ChooseNone:
		remedy = x.grant("chooseAddress: Pool") + "; then " + remedy
	}
	if !n.Contains(x.flow.Peer) {
		return "the address is outside the Network's prefixes",
			fmt.Sprintf("unless the workload has it by mistake, add the subnet of %s to spec.prefixes of Network %s; then %s", ip, n.Name, remedy)
	}
	return "the workload's endpoint does not have this address", remedy
}
