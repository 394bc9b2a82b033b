// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"cmp"
	"fmt"
	"strings"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/protocol"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// maxNamed is the number of policies that an Event names.
const maxNamed = 3

// adviceEvent tells the owner of the endpoint e which setting would carry its flow d.
func adviceEvent(e model.EndpointKey, network string, d walk.DroppedFlow, a remedy.Advice) manager.TrafficEvent {
	message := fmt.Sprintf("picot dropped %s in Network %s: %s; %s", a.Frames, network, a.Cause, a.Remedy)
	return manager.TrafficEvent{Endpoint: e, Warning: !d.Protocol.IsDiscovery(), Reason: a.Reason, Message: message}
}

// eventOf describes a denied flow of the endpoint e to its owner. The text must name no object of another namespace.
func eventOf(state *model.State, e model.EndpointKey, p *table.Port, d walk.DroppedFlow) manager.TrafficEvent {
	event := manager.TrafficEvent{Endpoint: e, Warning: !d.Protocol.IsDiscovery()}
	network := state.Endpoints[e].Network
	var cause string
	switch d.Reason {
	case walk.ReasonPolicyIngress:
		event.Reason = "IngressDenied"
		cause = policyCause(p, d)
	case walk.ReasonPolicyEgress:
		event.Reason = "EgressDenied"
		cause = policyCause(p, d)
	default:
		event.Reason = "IsolationDenied"
		cause = "spec.isolation of the Network forbids it, and no policy can allow it; ask the administrator"
	}
	event.Message = fmt.Sprintf("picot dropped %s in Network %s: %s", flowText(d, peerText(state, network, e.Namespace, d.Peer)), network, cause)
	return event
}

func policyCause(p *table.Port, d walk.DroppedFlow) string {
	var names []string
	for _, policy := range walk.DenyingPolicies(p, d.Reason) {
		if len(names) == maxNamed {
			names = append(names, "and others")
			break
		}
		name := policy.Name
		if policy.Invalid {
			name += " (invalid)"
		}
		names = append(names, name)
	}
	policies := "MultiNetworkPolicy " + cmp.Or(strings.Join(names, ", "), "that selected the pod")
	switch {
	case d.Unreadable:
		return "picot cannot check its headers against " + policies
	case d.Continued:
		return "picot does not know their connection, or " + policies + " no longer allows it"
	}
	return "no rule of " + policies + " allows it"
}

// peerText returns an address, with the name of its endpoint only if that is in the given namespace.
func peerText(state *model.State, network, namespace string, ip packet.IP) string {
	if n, ok := state.Neighbors[model.AddrKey(network, ip.Addr())]; ok && n.Endpoint.Namespace == namespace {
		return fmt.Sprintf("%s (%s)", ip, n.Endpoint.Name)
	}
	return ip.String()
}

// flowText returns a text such as "TCP from 10.0.0.5 to port 22".
func flowText(d walk.DroppedFlow, peer string) string {
	way, port := "to", " on port"
	if d.Inbound {
		way, port = "from", " to port"
	}
	if !d.IP {
		return fmt.Sprintf("a frame of EtherType %#04x %s another host", d.EtherType, way)
	}
	text := fmt.Sprintf("%s %s %s", protocolName(d), way, peer)
	if d.Service != 0 {
		text += fmt.Sprintf("%s %d", port, d.Service)
	}
	return text
}

func protocolName(d walk.DroppedFlow) string {
	// A unicast packet to a well-known port can belong to any program.
	if d.Protocol.IsDiscovery() || (d.Protocol != protocol.Unknown && d.Protocol != protocol.Ping && d.Service == 0) {
		return d.Protocol.String()
	}
	switch d.Proto {
	case packet.ProtoTCP:
		if d.Continued {
			return "TCP segments"
		}
		return "TCP"
	case packet.ProtoUDP:
		return "UDP"
	case packet.ProtoSCTP:
		return "SCTP"
	case packet.ProtoICMP, packet.ProtoICMPv6:
		return "ICMP"
	}
	return fmt.Sprintf("IP protocol %d", d.Proto)
}
