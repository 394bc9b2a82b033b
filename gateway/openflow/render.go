// SPDX-License-Identifier: Apache-2.0

package openflow

import (
	"cmp"
	"slices"
)

// These are the priorities of picot's flows. Those for multicast are above the flows with which ovn-kubernetes
// floods the node's own NDP (102), and below its flows for Services (110).
const (
	PrioritySteer  = 52 // unicast ARP and NDP
	prioFromRouter = 104
	prioFromOther  = 105
)

// The flows for all other broadcasts and multicast override only the bridge's default flow, which floods. So they
// override no rule of ovn-kubernetes or of an administrator (TestLabOtherGroupsMissOnlyTheFollowers).
const (
	prioGroups   = 1
	prioToSwitch = 2
	prioRARP     = 3
)

// These are the ICMPv6 types of Neighbor Discovery (RFC 4861 section 4).
const (
	typeRA = 134
	typeNS = 135
	typeNA = 136
)

// Steers reports whether the flows send external ARP and NDP to only one gateway router. That router is
// called the bridge's source router. While the bridge has no usable source router, the result is false, and
// the packets are flooded to all routers.
func (in *Input) Steers() bool {
	return in.Gate && slices.ContainsFunc(in.Patches, func(p Patch) bool { return p.Source && p.Known() })
}

// Render returns the desired flows of the bridge, sorted. It returns no flows for a DPU host, and leaves out
// ports that have no number yet. The input must pass [Input.Validate].
func Render(in Input) Set {
	if in.Role == DPUHost || !in.Steers() {
		return nil
	}
	r := renderer{in: in, routers: in.receivers(), others: numbered(in.Others)}
	for _, p := range numbered(append([]Port{in.Uplink}, in.Ingress...)) {
		r.add(PrioritySteer, r.routers.then(r.toHost()), in.unicastFrom(p))
		if len(r.others) == 0 {
			// NORMAL floods, but the source gets its copy before the switch reaches its limit of resubmits.
			r.add(prioFromOther, r.routers.then(Output(PortNormal)), InPort(p.OFPort), inVLAN(in.VLAN), toGroup())
		}
	}
	if len(r.others) > 0 {
		r.multicast()
		r.leaveToSwitch()
	}
	r.out.Sort()
	return r.out
}

// Probe describes a test packet in the syntax of ofproto/trace: an ARP reply from the physical network to the
// bridge's MAC address. ok is false if picot's flows do not direct such a reply to a single gateway router.
func Probe(in Input) (frame string, ok bool) {
	if !in.Steers() || !in.Uplink.Known() || !in.IPv4 {
		return "", false
	}
	return ARP().And(in.unicastFrom(in.Uplink)).String() + ",arp_op=2", true
}

// unicastFrom selects the frames from a port to the gateway routers.
func (in *Input) unicastFrom(p Port) Match {
	m := InPort(p.OFPort).And(EthDst(in.MAC))
	if in.VLAN == 0 {
		return m
	}
	return m.And(inVLAN(in.VLAN))
}

// receivers sends a packet to the source, and then to the routers that get no copied bindings.
func (in *Input) receivers() Actions {
	var source, unknown []uint32
	for _, p := range in.Patches {
		if p.Source {
			source = append(source, p.OFPort)
		} else if p.Unknown && p.Known() {
			unknown = append(unknown, p.OFPort)
		}
	}
	slices.Sort(unknown)
	return Output(slices.Concat(source, unknown)...)
}

// numbered returns each port that has a number once, sorted by number.
func numbered(ports []Port) []Port {
	ports = slices.DeleteFunc(slices.Clone(ports), func(p Port) bool { return !p.Known() })
	slices.SortFunc(ports, func(a, b Port) int { return cmp.Compare(a.OFPort, b.OFPort) })
	return slices.CompactFunc(ports, func(a, b Port) bool { return a.OFPort == b.OFPort })
}

// renderer collects the flows of one bridge.
type renderer struct {
	in      Input
	routers Actions
	others  []Port
	out     Set
}

// toHost sends a frame for the bridge's MAC address to the host. ovn-kubernetes 1.2 pins that address to the host's
// port only in VLAN 0, so in another VLAN the action NORMAL would choose the router that has sent last.
func (r *renderer) toHost() Actions {
	vlan := r.in.VLAN
	isHostInVLAN := func(p Port) bool { return p.OFPort == PortLocal && p.Tag == vlan }
	if vlan == 0 || r.in.Role != Full || !slices.ContainsFunc(r.others, isHostInVLAN) {
		return Output(PortNormal)
	}
	return popVLAN().then(Output(PortLocal), pushVLAN(vlan), learnSender())
}

// add appends a flow for ARP, and one for each type of NDP.
func (r *renderer) add(priority uint16, actions Actions, match ...Match) {
	r.addARP(priority, actions, match...)
	r.addNDP(priority, actions, match...)
}

func (r *renderer) addARP(priority uint16, actions Actions, match ...Match) {
	if r.in.IPv4 {
		r.addOne(priority, actions, ARP().And(match...))
	}
}

func (r *renderer) addNDP(priority uint16, actions Actions, match ...Match) {
	if !r.in.IPv6 || r.in.Role == DPU {
		return
	}
	for _, typ := range []byte{typeRA, typeNS, typeNA} {
		r.addOne(priority, actions, icmp6Type(typ).And(match...))
	}
}

func (r *renderer) addOne(priority uint16, actions Actions, match Match) {
	r.out = append(r.out, Flow{Priority: priority, Cookie: Cookie, Match: match, Actions: actions})
}

// multicast renders the flows that flood like NORMAL in the routers' VLAN, but leave out the followers. The
// switch skips an output to the port on which the packet arrived.
func (r *renderer) multicast() {
	vlan := r.in.VLAN
	var trunks, access []uint32
	for _, p := range r.others {
		switch p.Tag {
		case 0:
			trunks = append(trunks, p.OFPort)
		case vlan:
			access = append(access, p.OFPort)
		}
	}
	flood := r.routers.then(Output(trunks...))
	var retag Actions
	if len(access) > 0 {
		flood = flood.then(popVLAN(), Output(access...))
		retag = pushVLAN(vlan)
	}
	// All routers have one MAC address, so the number of flows does not depend on the number of networks.
	r.add(prioFromRouter, flood, inVLAN(vlan), ethSrc(r.in.MAC), toGroup())
	for _, p := range r.others {
		switch p.Tag {
		case 0:
			r.addGroups(p, inVLAN(vlan), flood.then(retag))
		case vlan:
			r.addGroups(p, inVLAN(0), retag.then(flood))
		default:
			// A port of another VLAN may have the routers' MAC address too.
			r.add(prioFromOther, Output(PortNormal), InPort(p.OFPort), toGroup())
		}
	}
}

// addGroups appends the flows for the broadcasts and multicast of a port that leads to no router.
func (r *renderer) addGroups(p Port, vlan Match, flood Actions) {
	from := InPort(p.OFPort).And(vlan)
	actions := flood.then(learnSender())
	arpActions := actions
	if p.Localnet {
		// ovn-controller injects the announcement of a new port: ARP, or RARP if the port has no IPv4 address.
		arpActions = flood.then(learnInjectedSender(r.in.MAC))
		r.addOne(prioRARP, arpActions, rarp().And(from, toBroadcast()))
	}
	r.addARP(prioFromOther, arpActions, from, toGroup())
	r.addNDP(prioFromOther, actions, from, toGroup())
	r.addOne(prioGroups, actions, from.And(toGroup()))
}

// leaveToSwitch renders the exceptions from the flows with the priority prioGroups.
func (r *renderer) leaveToSwitch() {
	normal := Output(PortNormal)
	// NORMAL drops the link protocols of the IEEE and of Cisco, such as spanning tree.
	r.addOne(prioToSwitch, normal, toPrefix(0x01, 0x80, 0xc2, 0, 0))
	r.addOne(prioToSwitch, normal, toPrefix(0x01, 0x00, 0x0c))
	if r.in.Snooping {
		r.addOne(prioToSwitch, normal, toPrefix(0x01, 0x00, 0x5e))
	}
	// The followers get no copied bindings of a family that is switched off, so they need its ARP or NDP.
	if !r.in.IPv4 {
		r.addOne(prioToSwitch, normal, ARP())
	}
	if r.in.Snooping || !r.in.IPv6 || r.in.Role == DPU {
		r.addOne(prioToSwitch, normal, toPrefix(0x33, 0x33))
	}
}
