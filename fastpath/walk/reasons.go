// SPDX-License-Identifier: Apache-2.0

package walk

//go:generate go test -run TestDropReasonsDocument -update

// DropReason identifies why a frame was dropped or consumed. Its number only indexes arrays of counters; users
// and other processes see its name.
type DropReason uint8

// These are the reasons for which a frame can be dropped. reasonTable describes each of them. Their order has
// no meaning.
const (
	ReasonNone DropReason = iota // the frame was not dropped

	ReasonOffload
	ReasonRunt
	ReasonMalformed
	ReasonSourceMAC
	ReasonSpoofedMAC
	ReasonSpoofedIP
	ReasonRogueRouter
	ReasonRogueDHCP
	ReasonUnsupportedEncap
	ReasonNetwork
	ReasonStaticMACConflict
	ReasonMACFlapping

	ReasonGroupDHCP
	ReasonGroupPodDHCP
	ReasonGroupND
	ReasonGroupRA
	ReasonGroupMLD
	ReasonGroupIGMP
	ReasonGroupVRRP
	ReasonGroupMDNS
	ReasonGroupSTP
	ReasonGroupLLDP
	ReasonGroupARP
	ReasonGroupOther
	ReasonRARP
	ReasonGroupNoMember
	ReasonGroupIsolated
	ReasonGroupRate

	ReasonUnansweredSamePort
	ReasonUnansweredOwnAddress
	ReasonUnansweredFree
	ReasonUnansweredUnknown
	ReasonUnansweredPortDown
	ReasonUnansweredNodeDown
	ReasonAnswerRate
	ReasonRequestRate
	ReasonNoServer
	ReasonProbeAnswer

	ReasonUnknownUnicast
	ReasonSegment
	ReasonPolicyEgress
	ReasonPolicyIngress
	ReasonSamePort
	ReasonPortDown
	ReasonNodeUnresolved
	ReasonTooBig
	ReasonEgressLimit
	ReasonIngressLimit

	ReasonGatewayTTL
	ReasonGatewayNoNeighbor
	ReasonGatewayNotIP
	ReasonGatewayNoRoute
	ReasonGatewayNextHopDown
	ReasonGatewayLoop
	ReasonGatewaySource

	ReasonExternalForeign
	ReasonExternalGroup
	ReasonExternalSource
	ReasonExternalTagged
	ReasonExternalStandby
	ReasonExternalLocator
	ReasonExternalRate

	ReasonUDPForged
	ReasonUDPReplayed
	ReasonUDPIncomplete
	ReasonUDPUnknownSession
	ReasonUDPUnknownKey
	ReasonUDPHandshake
	ReasonOuterMAC
	ReasonOuter
	ReasonOuterSID
	ReasonOuterSource
	ReasonOuterNetwork
	ReasonOuterSegments
	ReasonOuterOption
	ReasonOuterUpper
	ReasonOuterICMP
	ReasonOuterProbe
	ReasonOuterRate
	ReasonOuterECN
	ReasonInner
	ReasonInnerGroup
	ReasonNotLocal

	ReasonQueueDelay
	ReasonTXFull
	ReasonReceiverBacklog
	ReasonReceiverCost
	ReasonUplinkBacklog
	ReasonNoFreeFrame
	ReasonHandoffFull
	ReasonNoSocket
	ReasonUDPSend
	ReasonUDPNoSession

	ReasonARPLength
	ReasonARPHeader
	ReasonNDFragment
	ReasonNDHopLimit
	ReasonNDLength
	ReasonNDChecksum
	ReasonNDCode
	ReasonNDSource
	ReasonNDTargetMulticast
	ReasonNDMapped
	ReasonNDUnspecifiedDest
	ReasonNDUnspecifiedSLLAO
	ReasonNDSolicitedGroup
	ReasonNDTarget
	ReasonNDOption

	// NumReasons is the length of an array that is indexed by DropReason.
	NumReasons
)

// Stage is the part of the data path that drops frames for a given reason.
type Stage uint8

// These are the stages of the data path in which a frame can be dropped.
const (
	StageValidate Stage = iota + 1 // the stage that checks headers and port security, without FDB or neighbour lookups
	StageGroup                     // the stage that drops broadcast and multicast frames; the drop reason names their protocol
	StageLookup                    // the stage that looks up a frame's addresses in the FDB or the neighbour table
	StageUplink                    // the stage that decapsulates packets from an uplink
	StageSend                      // the stage in which the worker transmits a frame that has passed all other stages
	StageSocket                    // the stage that checks a packet from a kernel socket before the walk sees it
)

// Severity determines how a drop reason is reported to operators.
type Severity uint8

// These are the severities of drop reasons. Metrics count the frames of every severity.
const (
	// Expected marks frames that no host misses. They count as Consumed, and no tool shows them as drops.
	Expected Severity = iota + 1
	// Notable marks drops that the agent lists when it summarizes recent drops, but that raise no Prometheus
	// alert.
	Notable
	// Fault marks drops that raise the alert PicotDropsFrames. They also appear in summaries of recent drops.
	Fault
)

// ReasonInfo describes a drop reason.
type ReasonInfo struct {
	Name     string // the drop reason's name in metrics, JSON and command output; it must not change
	Stage    Stage
	Severity Severity
	Meaning  string // an explanation that completes the sentence "The frame was dropped because ..."
	Check    string // advice to the operator that completes the sentence "Check ..."
}

// Info returns the description of r. For an unknown reason it sets only the name, to "invalid".
func (r DropReason) Info() ReasonInfo {
	if r >= NumReasons {
		return ReasonInfo{Name: "invalid"}
	}
	return reasonTable[r]
}

// String returns the reason's name as metrics and tools print it.
func (r DropReason) String() string { return r.Info().Name }

// Verdict returns how a frame that ends for this reason is counted: as Consumed or as Dropped.
func (r DropReason) Verdict() Verdict {
	if r < NumReasons && reasonTable[r].Severity == Expected {
		return Consumed
	}
	return Dropped
}

// Reasons returns all drop reasons except ReasonNone.
func Reasons() []DropReason {
	var all []DropReason
	for r := range NumReasons {
		if r != ReasonNone {
			all = append(all, r)
		}
	}
	return all
}

// ParseReason returns the drop reason with the given name, or false if there is no such reason.
func ParseReason(name string) (DropReason, bool) {
	for _, r := range Reasons() {
		if r.String() == name {
			return r, true
		}
	}
	return ReasonNone, false
}

// These texts tell the user what to check after a drop (see ReasonInfo.Check). Several drop reasons share
// them.
const (
	checkMTU      = "spec.mtu of the Network and the MTU of the pods' devices; with the transport native also that of the underlay: SRv6 adds 54 bytes, 4 more per VLAN tag, 24 or more with spec.via"
	checkBindings = "picot show fdb and picot show neigh; with an API server: kubectl get fdb,neigh"
	checkSecurity = "the pod's device; spec.portSecurity and spec.grants of the Network"
	checkDown     = "that the interface in the target pod is up, and picot show ports"
	checkPolicies = "the rules of those policies, and the labels in picot show policies -o wide"
	checkLimit    = "the limits in picot show ports -o wide; spec.bandwidth and spec.grants of the Network, and the bandwidth that the pod asks for"
	checkNothing  = "nothing: this is expected, and no host misses these frames"
	checkGroup    = "that spec.multicast of the Network is Groups"
	checkSender   = "the sender: no working network stack sends this"
	checkNode     = "the sender: no picot node sends this"
	checkNDSender = checkSender + " (RFC 826, RFC 4861)"
)

// reasonTable describes every drop reason. It is the source for metrics, "picot trace", "picot pcap",
// the summaries of recent drops and docs/reference/drop-reasons.md.
var reasonTable = [NumReasons]ReasonInfo{
	ReasonNone: {Name: "none"},

	ReasonRunt:              {"runt", StageValidate, Fault, "the frame is shorter than its headers", checkSender},
	ReasonOffload:           {"unsupported_offload", StageSocket, Fault, "the workload left work to its device that picot cannot do: the packet exceeds 64 KiB or 1024 segments, is to be cut by a protocol other than TCP and UDP (before Linux 6.2: other than TCP), or contradicts its virtio header", "on an external port, disable BIG TCP on the device that the Event ExternalPortBigTCP names. Otherwise run ethtool -k in the pod or guest: turn off that kind of segmentation, such as tx-sctp-segmentation, and keep gso_max_size at 65536"},
	ReasonMalformed:         {"malformed", StageValidate, Fault, "a VLAN tag, IP header or extension header is truncated, or its length fields contradict each other", checkSender},
	ReasonSourceMAC:         {"invalid_source_mac", StageValidate, Fault, "the source MAC is a multicast address or zero", checkSender},
	ReasonSpoofedMAC:        {"spoofed_mac", StageValidate, Fault, "port security: the source MAC, or a MAC in the ARP, ND or DHCP message, is not the endpoint's", "spec.mac of the NetworkEndpoint against " + checkSecurity},
	ReasonSpoofedIP:         {"spoofed_ip", StageValidate, Fault, "port security MACAndIP: the source address, or an address in the ARP or ND message, is not the endpoint's; in any mode: the message claims the address of the gateway, or another's static address", "spec.addresses of the NetworkEndpoint against " + checkSecurity + "; an added address needs the annotation picot.dev/virtual-addresses; for a router, picot show routes"},
	ReasonRogueRouter:       {"rogue_router", StageValidate, Fault, "port security: the endpoint sends Router Advertisements or Redirects without the role Router", "spec.grants of the Network: give it the role Router if it is one"},
	ReasonRogueDHCP:         {"rogue_dhcp", StageValidate, Fault, "port security: the endpoint sends to DHCP clients without the role DHCPServer", "spec.grants of the Network: give it the role DHCPServer if it is a DHCP server or relay"},
	ReasonUnsupportedEncap:  {"unsupported_encapsulation", StageValidate, Fault, "port security cannot inspect this encapsulation: MACAndIP allows IPv4, IPv6, ARP and wake-on-LAN behind at most two VLAN tags; MAC allows no third tag and no 802.2 SNAP header", "what the workload sends; other protocols need portSecurity: MAC in spec.grants of the Network"},
	ReasonNetwork:           {"network_unknown", StageValidate, Fault, "the port's network is not programmed", "picot show status, and the Network that the endpoint names"},
	ReasonStaticMACConflict: {"static_mac_conflict", StageLookup, Fault, "the source MAC is statically bound to another port or node, or is the gateway's, and port security is None", "whether a guest bridges two of its ports (a loop), or another endpoint uses this MAC"},
	ReasonMACFlapping:       {"mac_flapping", StageLookup, Fault, "the port exceeds 1000 frames per second from MACs that were learned on other ports, or sends the same frame 128 times from a MAC that has just moved, or returns a DHCP message or Router Advertisement that picot has just relayed", "picot show moves -o wide: two hosts with one MAC, a guest that bridges two of its ports, or an API server that does not answer"},

	ReasonGroupDHCP:    {"not_flooded_dhcp", StageGroup, Notable, "DHCP broadcast or multicast that picot neither answers nor relays", "if a client gets no lease: that its NetworkEndpoint has an address of that family and, for DHCPv6, spec.autoconfigureIPv6; and spec.dhcp of the Network"},
	ReasonGroupND:      {"not_flooded_nd", StageGroup, Expected, "a multicast Neighbor Advertisement or Redirect, a Router Solicitation that picot neither answers nor relays, or a Router Advertisement that its receiver does not ask for; picot may learn from it", "nothing, unless a host needs Router Advertisements: then spec.autoconfigureIPv6 of its NetworkEndpoint"},
	ReasonGroupRA:      {"not_flooded_ra", StageGroup, Notable, "a multicast Router Advertisement that picot does not relay", "spec.dhcp of the Network, that its spec.grants give the sender the role Router, and that the sender can reach another router or an endpoint with spec.autoconfigureIPv6"},
	ReasonGroupPodDHCP: {"not_flooded_pod_dhcp", StageGroup, Expected, "a broadcast between a guest and the DHCP server in its KubeVirt pod, whose bridge has delivered it already", checkNothing},
	ReasonGroupMLD:     {"not_flooded_mld", StageGroup, Expected, "Multicast Listener Discovery, which no other member gets; with spec.multicast, picot reads the reports", checkNothing},
	ReasonGroupIGMP:    {"not_flooded_igmp", StageGroup, Expected, "IGMP, which no other member gets; with spec.multicast, picot reads the reports", checkNothing},
	ReasonGroupVRRP:    {"not_flooded_vrrp", StageGroup, Notable, "a VRRP advertisement in a Network that does not carry multicast; without advertisements all routers become master", checkGroup},
	ReasonGroupMDNS:    {"not_flooded_mdns", StageGroup, Notable, "mDNS in a Network that does not carry multicast", checkGroup},
	ReasonGroupSTP:     {"not_flooded_stp", StageGroup, Expected, "spanning tree BPDU: a picot network has no spanning tree", checkNothing},
	ReasonGroupLLDP:    {"not_flooded_lldp", StageGroup, Expected, "LLDP: link-local, never forwarded", checkNothing},
	ReasonGroupARP:     {"not_flooded_arp", StageGroup, Expected, "a broadcast ARP reply or announcement (gratuitous ARP) that no host needs: picot may learn from it", checkNothing},
	ReasonGroupOther:   {"not_flooded_other", StageGroup, Notable, "the Network does not carry this broadcast or multicast", checkGroup + ", or GroupsAndBroadcasts for an IPv4 broadcast; a frame that is not IP also needs port security None; no setting carries TCP to a group, or frames to 01:80:c2:00:00:00 to 0f"},
	ReasonRARP:         {"not_flooded_rarp", StageGroup, Expected, "RARP announces a host's MAC, as after a live migration: picot may learn from it, and gives it to no member", checkNothing},

	ReasonGroupNoMember: {"group_no_member", StageGroup, Expected, "no other running endpoint has joined the multicast group or, for a frame that is not IP, has port security None", "picot show groups, if an endpoint should get it; one that sends no IGMP or MLD report needs the annotation picot.dev/groups, and an endpoint in manifests needs spec.groups"},
	ReasonGroupIsolated: {"group_isolated", StageGroup, Notable, "the network's isolation rules separate the sender from all other members of the group", "picot show groups, and spec.isolation of the Network"},
	ReasonGroupRate:     {"group_rate_limit", StageGroup, Notable, "the port, or a host behind an external port, sends more than 100 frames per second to all hosts (which includes 224.0.0.0/24, its IPv6 counterparts, and frames that are not IP) or more than 2,000 heartbeats per second, reports more than 128 groups per second by IGMP and MLD, or its frames to groups need more than 100,000 further copies per second", "which program sends so much: groups are for discovery and heartbeats"},

	ReasonUnansweredSamePort:   {"unanswered_same_port", StageLookup, Expected, "ARP or ND request for an address on the requesting port itself: an answer would look like a duplicate address", "nothing: this is expected, as in duplicate address detection"},
	ReasonUnansweredOwnAddress: {"unanswered_own_address", StageLookup, Expected, "ARP or ND request for the sender's own address: an answer would look like a duplicate address", "nothing: this is expected, as in duplicate address detection"},
	ReasonUnansweredFree:       {"unanswered_free_address", StageLookup, Expected, "duplicate address detection or an ARP probe for an address that no host has: silence is the right answer", "nothing: this is expected"},
	ReasonProbeAnswer:          {"probe_answer", StageLookup, Expected, "a host's answer to an ARP or ND request of picot, which ends at the agent", "nothing: this is expected"},
	ReasonUnansweredUnknown:    {"unanswered_unknown_address", StageLookup, Notable, "ARP or ND request for an address that has no binding in this network, or whose MAC has no FDB entry; with learning, picot then asks the ports with port security MAC or None, and answers if one has it", checkBindings},
	ReasonUnansweredPortDown:   {"unanswered_port_down", StageLookup, Notable, "ARP or ND request for an address whose port is down", checkDown},
	ReasonUnansweredNodeDown:   {"unanswered_node_down", StageLookup, Notable, "ARP or ND request for an address on a node that neither renews its Lease nor answers probes", "picot show nodes, and the Alive condition of the SRv6Node"},
	ReasonAnswerRate:           {"unanswered_rate_limit", StageLookup, Notable, "ARP or ND request beyond the port's answer rate", "--answer-rate of picot agent, and which host sends so many requests"},
	ReasonRequestRate:          {"unanswered_dhcp_rate_limit", StageLookup, Notable, "the port sends more than 20 DHCP requests, Router Solicitations or multicast Router Advertisements per second, or the agent is overloaded and has not yet read the port's previous request", "which host sends so many requests, and the agent's CPU time"},
	ReasonNoServer:             {"unanswered_no_server", StageGroup, Notable, "the Network leaves DHCP or Router Advertisements to its endpoints, but the sender can reach none with the role DHCPServer or Router", "spec.mac of the server's NetworkEndpoint, and spec.grants and spec.isolation of the Network"},

	ReasonUnknownUnicast: {"unknown_unicast", StageLookup, Fault, "the destination MAC has no FDB entry in this network, and picot does not flood; with an external port, also an ARP or ND message from a member whose MAC has none", checkBindings},
	ReasonSegment:        {"segment_denied", StageLookup, Fault, "the network's isolation rules do not allow the sender to send to the target, or a rule may apply and one of them is not known yet", "spec.isolation of the Network, and the labels of both workloads and of their namespaces"},
	ReasonPolicyEgress:   {"policy_egress", StageLookup, Notable, "the policies that select the sender do not allow the flow, or cannot read the frame", checkPolicies},
	ReasonPolicyIngress:  {"policy_ingress", StageLookup, Notable, "the policies that select the target do not allow the flow, or cannot read the frame; the drop is counted on the port or uplink that the frame came from", checkPolicies},
	ReasonSamePort:       {"same_port", StageLookup, Fault, "the destination is on the port that the frame came from", "why the sender does not deliver it locally"},
	ReasonPortDown:       {"port_down", StageLookup, Fault, "the target port is down or deleted", checkDown},
	ReasonNodeUnresolved: {"next_hop_unresolved", StageLookup, Fault, "there is no usable next hop to the target's node", "picot show nodes, which names the missing route or neighbour"},
	ReasonTooBig:         {"too_big", StageLookup, Fault, "the packet exceeds the MTU of the path to its target, and cannot be fragmented", checkMTU},
	ReasonEgressLimit:    {"egress_rate_limit", StageLookup, Notable, "the sender exceeds its endpoint's egress rate limit", checkLimit},
	ReasonIngressLimit:   {"ingress_rate_limit", StageLookup, Notable, "the traffic to the target exceeds its endpoint's ingress rate limit; the drop is counted on the port or uplink that the frame came from", checkLimit},

	ReasonGatewayTTL:         {"gateway_ttl_expired", StageLookup, Fault, "the TTL or hop limit expires at the network's gateway", "for a routing loop; traceroute causes this, too"},
	ReasonGatewayNoNeighbor:  {"gateway_no_neighbor", StageLookup, Fault, "the network's gateway has no binding for the destination address; with learning, picot then asks the ports with port security MAC or None", checkBindings},
	ReasonGatewayNotIP:       {"gateway_not_ip", StageLookup, Fault, "the frame is addressed to the network's gateway, but is neither a routable IP packet nor an echo request", "the sender's routes: the gateway forwards only unicast IP packets"},
	ReasonGatewayNoRoute:     {"gateway_no_route", StageLookup, Fault, "the destination is outside the network, and no route matches it or routers must not forward to it", "picot show routes, and spec.routes of the Network"},
	ReasonGatewayNextHopDown: {"gateway_next_hop_down", StageLookup, Fault, "each next hop of the route is absent or its port is down, or the node does not know the active one yet", "picot show routes: a next hop that is down does not answer, and the address of an absent one belongs to no host that may be a next hop"},
	ReasonGatewayLoop:        {"gateway_routing_loop", StageLookup, Fault, "the sender is itself a next hop of the route to the destination", "the routing table of the sender: it must reach the destination through another interface"},
	ReasonGatewaySource:      {"gateway_invalid_source", StageLookup, Fault, "the source address is link-local, loopback, multicast or unspecified, so the packet must not leave the network", "that the sender has an address within the network's prefixes"},

	ReasonExternalForeign: {"external_not_for_network", StageLookup, Expected, "a frame from the link of an external port is for no member on this node, belongs to another VLAN, or has an 802.2 SNAP header", "nothing, unless the frame has a VLAN tag and is meant for this network: then spec.external.vlan of the Network"},
	ReasonExternalGroup:   {"external_not_flooded", StageGroup, Expected, "broadcast or multicast of the hosts on the link of an external port, which picot overhears", "nothing, unless a workload needs it: then spec.multicast, spec.dhcp and spec.isolation of the Network, and the policies of the workload"},
	ReasonExternalSource:  {"external_inside_source", StageValidate, Fault, "a frame from the link of an external port comes from the MAC of a workload, or claims a workload's address by ARP or ND", "the Event AddressConflict, or picot pcap for the sender: a physical host or router with an address of spec.allocation.ranges, or a loop in the physical network; a few drops are normal while a host moves"},
	ReasonExternalTagged:  {"external_vlan_tag", StageLookup, Fault, "a frame for the external port has a VLAN tag, with which it could reach another VLAN of the link", "the sender: give each VLAN its own Network with spec.external.vlan"},
	ReasonExternalStandby: {"external_standby", StageLookup, Expected, "a frame for the external port comes from the end of a live migration that does not have the VM, and would make the switch send the VM's frames there", checkNothing},
	ReasonExternalLocator: {"external_locator", StageLookup, Fault, "a packet for the external port is from or to a node's locator, so it could enter any Network as native SRv6", "the sender: only picot uses the locators"},
	ReasonExternalRate:    {"external_rate_limit", StageLookup, Notable, "a port sends more than 100 ARP, ND or DHCP broadcasts per second to the outside, or the outside broadcasts more than 100 DHCP answers or 2 Router Advertisements per second, or one of its hosts sends more announcements or requests for unknown addresses than the members may get", "which host scans the network or sends so many frames"},

	ReasonUDPForged:         {"udp_not_authentic", StageSocket, Fault, "a packet to the port of the UDP transport is malformed, or was changed on its way; picot neither answers nor captures it", "tcpdump on the node for the sender, which may be a port scanner or a pod"},
	ReasonUDPReplayed:       {"udp_replayed", StageSocket, Fault, "a packet of the UDP transport has arrived before, or so late that picot cannot tell", "whether the underlay duplicates packets, or a host replays them"},
	ReasonUDPIncomplete:     {"udp_incomplete", StageSocket, Fault, "a frame from another node was spread over several datagrams of the UDP transport, and not all of them arrived", "whether the underlay loses packets, or this node's receive buffer overflows"},
	ReasonUDPUnknownSession: {"udp_unknown_session", StageSocket, Fault, "a packet to the port of the UDP transport belongs to no session of this node", "tcpdump on the node for the sender, which may be a deleted node; a few are normal after this agent has restarted"},
	ReasonUDPUnknownKey:     {"udp_unknown_key", StageSocket, Expected, "a handshake was not made with the key of a known node, which is normal while a new key spreads; picot does not answer it", "nothing, unless a node stays unreachable: then the public keys in both SRv6Nodes"},
	ReasonUDPHandshake:      {"udp_handshake", StageSocket, Expected, "a message of another node's handshake, which ends at the agent", "nothing: this is expected"},
	ReasonOuterMAC:          {"outer_wrong_mac", StageUplink, Fault, "the destination MAC is not the uplink's: the sender has a wrong or stale MAC for this node, and a switch floods its frames", "the neighbour entry (ip -6 neigh) on the sending node or the last router, and spec.nextHop of this node's SRv6Node"},
	ReasonOuter:             {"outer_malformed", StageUplink, Fault, "the outer header is malformed", checkNode},
	ReasonOuterSID:          {"outer_sid_unknown", StageUplink, Fault, "the outer destination is in this node's locator, but is not one of its SIDs", "that all nodes run with the same --sid-function, and the bits between the locator and bit 64"},
	ReasonOuterSource:       {"outer_source_unknown", StageUplink, Fault, "the outer source is not in the locator of any known node, or not of the node that sealed the UDP packet", "picot show nodes, and the locator in the sender's SRv6Node"},
	ReasonOuterNetwork:      {"outer_network_unknown", StageUplink, Fault, "the SID has the ID of a network that this node does not know", "spec.id of the Network, on both nodes"},
	ReasonOuterSegments:     {"outer_segments_left", StageUplink, Fault, "Segments Left is not 0 in the Routing header", "spec.via of this node's SRv6Node: its SIDs must come before the node's own"},
	ReasonOuterOption:       {"outer_unknown_option", StageUplink, Fault, "an unknown IPv6 option that must not be skipped (RFC 8200 section 4.2)", checkNode},
	ReasonOuterUpper:        {"outer_not_ethernet", StageUplink, Fault, "the payload sent to a SID is not Ethernet", checkNode},
	ReasonOuterICMP:         {"outer_icmp", StageUplink, Expected, "an ICMPv6 message to a SID that needs no answer", "nothing: echo replies and ICMPv6 errors of the underlay are counted here"},
	ReasonOuterProbe:        {"outer_probe", StageUplink, Expected, "another node's answer to a probe, or its notice about a silent or unknown host, which ends at the agent", "nothing: this is expected"},
	ReasonOuterRate:         {"outer_rate_limit", StageUplink, Notable, "a probe, a handshake or an ICMPv6 message to a SID exceeds the rate at which picot answers", "picot pcap for the host or node that sends so many"},
	ReasonOuterECN:          {"ecn_congestion", StageUplink, Fault, "the underlay marked congestion and the inner packet does not support ECN, so it must be dropped (RFC 6040)", "the load of the underlay"},
	ReasonInner:             {"inner_malformed", StageUplink, Fault, "the inner frame is malformed", checkNode},
	ReasonInnerGroup:        {"inner_multicast", StageUplink, Fault, "the inner frame is broadcast or multicast that the network does not carry", "spec.multicast of the Network, on both nodes; a few drops are normal when it changes"},
	ReasonNotLocal:          {"destination_not_local", StageUplink, Fault, "the inner destination MAC is not on this node: the sender's FDB differs from this node's", "picot show fdb on both nodes"},

	ReasonQueueDelay:      {"queue_delay", StageSend, Fault, "frames kept arriving faster than the worker forwards them, and this one had waited over 1 ms, or 5 ms on a port with the driver af_packet; TCP also gets this signal while a slow receiver's queue is long; a packet that supports ECN is marked instead", "picot show workers: add workers or CPU time, or limit the sender's rate; a few drops are normal while TCP sends as fast as it can"},
	ReasonTXFull:          {"tx_ring_full", StageSend, Fault, "the target's tx ring, or the send buffer of the UDP transport, was full", "picot show ports: whether the target receives its frames"},
	ReasonReceiverBacklog: {"receiver_backlog", StageSend, Fault, "too many frames were waiting at the target port: its receiver is too slow", "for a queueing discipline or an overloaded receiver in the target's pod"},
	ReasonReceiverCost:    {"receiver_too_costly", StageSend, Fault, "frames kept arriving faster than the target's network stack received them, so its queue was full, or this frame had waited there for 5 s", "picot show status for the target, and then its pod for long lists of firewall rules, packet captures, tc programs and socket filters"},
	ReasonUplinkBacklog:   {"uplink_backlog", StageSend, Fault, "too many of the sender's frames were waiting for the uplink: the port sends faster than the uplink, or the uplink is stalled", "picot show status for a stalled uplink; otherwise the speed and load of the uplink, and give the sender a rate limit"},
	ReasonNoFreeFrame:     {"no_free_frame", StageSend, Fault, "no frame memory was free", "picot show workers"},
	ReasonHandoffFull:     {"handoff_ring_full", StageSend, Fault, "too many frames were waiting for the target's worker; the port with the most waiting frames loses first", "picot show workers"},
	ReasonUDPSend:         {"udp_send_failed", StageSend, Fault, "the kernel refused to send a packet of the UDP transport", "ip route get for the other node's address, and this node's firewall and IPsec policies"},
	ReasonUDPNoSession:    {"udp_no_session", StageSend, Fault, "the UDP transport has no session with the target's node, because no handshake with it has succeeded yet", "picot show nodes, and picot show status on both nodes"},
	ReasonNoSocket:        {"no_socket", StageSend, Fault, "the target had no open socket", "picot show ports"},

	ReasonARPLength:          {"malformed_arp_length", StageValidate, Fault, "the ARP packet is shorter than 28 bytes", checkNDSender},
	ReasonARPHeader:          {"malformed_arp_header", StageValidate, Fault, "the ARP packet is not for IPv4 over Ethernet", checkNDSender},
	ReasonNDFragment:         {"malformed_nd_fragment", StageValidate, Fault, "a Neighbor Discovery message must not be fragmented (RFC 6980)", checkNDSender},
	ReasonNDHopLimit:         {"malformed_nd_hop_limit", StageValidate, Fault, "the hop limit of the ND message is not 255: a router may have forwarded it", checkNDSender},
	ReasonNDLength:           {"malformed_nd_length", StageValidate, Fault, "the ND message is shorter than its type requires", checkNDSender},
	ReasonNDChecksum:         {"malformed_nd_checksum", StageValidate, Fault, "the ICMPv6 checksum of the ND message is wrong", checkNDSender},
	ReasonNDCode:             {"malformed_nd_code", StageValidate, Fault, "the ICMPv6 code of the ND message is not 0", checkNDSender},
	ReasonNDSource:           {"malformed_nd_source", StageValidate, Fault, "the type of the ND message does not allow its source address", checkNDSender},
	ReasonNDTargetMulticast:  {"malformed_nd_target_multicast", StageValidate, Fault, "the target of the ND message is a multicast address", checkNDSender},
	ReasonNDMapped:           {"malformed_nd_mapped", StageValidate, Fault, "the ND message contains an IPv4-mapped address", checkNDSender},
	ReasonNDUnspecifiedDest:  {"malformed_nd_unspecified_dest", StageValidate, Fault, "duplicate address detection that is not sent to a solicited-node multicast address", checkNDSender},
	ReasonNDUnspecifiedSLLAO: {"malformed_nd_unspecified_sllao", StageValidate, Fault, "the ND message has no source address, but a source link-layer address option", checkNDSender},
	ReasonNDSolicitedGroup:   {"malformed_nd_solicited_group", StageValidate, Fault, "a multicast Neighbor Advertisement has the Solicited flag", checkNDSender},
	ReasonNDTarget:           {"malformed_nd_target", StageValidate, Fault, "the target of the Redirect or Neighbor Solicitation is not allowed", checkNDSender},
	ReasonNDOption:           {"malformed_nd_option", StageValidate, Fault, "an option of the ND message has length 0, exceeds the message, or is not an Ethernet address", checkNDSender},
}
