// SPDX-License-Identifier: Apache-2.0

// Package openflow renders the OpenFlow flows that keep ARP, NDP, broadcasts and multicast from being copied to
// all gateway routers of a bridge.
//
// [Render] takes the description of a bridge ([Input]) and returns the desired flows ([Set]) in a fixed
// order. A flow holds its match and actions in the format of OpenFlow 1.3; its text form is only for output.
// The package does no I/O and is safe for concurrent use; the package gateway/bridge installs the flows.
//
// picot uses no OpenFlow library, because it needs only a few match fields and actions, but must read every flow of
// other programs. So it keeps matches and actions as the switch's bytes, and compares those that it does not know
// without decoding them.
//
// # Flows
//
// The flows are added to those of ovn-kubernetes in table 0. Each of the first three rows stands for four flows: ARP,
// and the ICMPv6 types 134, 135 and 136. Multicast includes broadcasts.
//
//	105  multicast from each of the other ports               -> source, other ports, learn
//	104  multicast from the bridge's MAC, so from any router  -> source, other ports
//	 52  from an ingress port to the bridge's MAC             -> source, NORMAL
//	     the same in a VLAN                                   -> source, the host's port, learn
//	  3  RARP broadcasts from the patch port of a localnet    -> source, other ports, learn
//	  2  each of the exceptions                               -> NORMAL
//	  1  all other multicast from each of the other ports     -> source, other ports, learn
//
// The table uses these terms:
//
//   - The source is the one router that still gets ARP and NDP. A router that picot does not find in the northbound
//     database gets no copied bindings, so it is treated like the source.
//   - The ingress ports are the uplink and, on the default bridge, the patch port of every secondary localnet.
//   - The other ports are all that lead to no gateway router, including the host's.
//   - The exceptions are the MACs of link protocols such as spanning tree, which NORMAL drops: 01:80:c2:00:00:* and
//     01:00:0c:*. With mcast_snooping_enable, IP multicast is one too. So are ARP and IPv6 multicast if picot does not
//     serve their address family.
//   - Learn addresses the frame to its own sender and applies NORMAL, which learns the sender's port and drops the
//     frame. For ARP and RARP broadcasts from a localnet it addresses the frame to the bridge's MAC instead, because
//     OVN injects such frames to announce a new port (learnInjectedSender). The host therefore receives these
//     broadcasts twice. In a VLAN, the second copy can go to the router that sent a frame last.
//
// The flows apply to the routers' VLAN, which is the tag_request of the source's localnet port. They add and remove
// the tag for access ports, and leave the ports of other VLANs to NORMAL. docs/guides/ovn-gateway.md lists the ports
// that flows cannot name.
//
// The flows name their output ports. The port flag NO_FLOOD would also keep broadcasts from the other routers, but it
// outlives a killed gateway. Releases of ovn-kubernetes deliver Neighbor Advertisements only by flooding, so those
// routers would lose IPv6. Flows are safe, because ovn-kubernetes removes them by itself
// (TestKilledGatewayIsAsGoodAsNone). They name none of those routers, so they do not grow with the networks.
//
// After a restart, owned.go and gateway/existing_flows.go recognise the flows by priority, match and first output, so
// change them together with these. The flows in rules_test.go are ovn-kubernetes' own, and must stay so.
//
// # Tests
//
//	go test ./gateway/openflow                     # only rendering; -update rewrites the golden files
//	go test ./gateway/bridge -run TestDriver -v    # only the switch; ovs-ofctl checks the flows that it has received
//	go test ./gateway/bridge -run Resubmits -v     # the resubmits for one ARP reply, in OVN with 2 and 80 networks
//
// The last two use package test/lab/ovn, and need root.
package openflow
