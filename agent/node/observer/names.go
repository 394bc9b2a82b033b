// SPDX-License-Identifier: Apache-2.0

package observer

import (
	"fmt"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// These are the values of status.End.Role.
const (
	roleGateway = "gateway"
	roleOutside = "outside"
)

// names looks up the names of a flow in the node's tables.
type names struct {
	node   string
	tables *tables.Tables
	// ports holds the latest port of each index. A removed port stays, because a worker may still report its frames.
	ports   map[int]namedPort
	version uint64 // the version of the snapshot with which notePorts last ran
}

type namedPort struct {
	id     table.PortID
	device string
	end    status.End
}

func newNames(node string, t *tables.Tables) names {
	return names{node: node, tables: t, ports: map[int]namedPort{}}
}

// notePorts records new ports and new labels, if the workers have got new tables.
func (n *names) notePorts() {
	s := n.tables.Last()
	if s.Version == n.version {
		return
	}
	n.version = s.Version
	for key, p := range n.tables.Ports() {
		known := n.ports[p.ID.Index()]
		if known.id != p.ID || known.end.Profile != p.Member.Profile {
			e := n.tables.State().Endpoints[key]
			n.ports[p.ID.Index()] = namedPort{p.ID, p.Name, endOf(key, n.node, e.Reservation, e.Network, p.Member.Profile)}
		}
	}
}

// port returns the names of a port, or the zero value if another port has its index by now.
func (n *names) port(id table.PortID) namedPort {
	if n.ports[id.Index()].id != id {
		n.notePorts()
	}
	if p := n.ports[id.Index()]; p.id == id {
		return p
	}
	return namedPort{}
}

// flowOf returns a flow without its times and its count.
func (n *names) flowOf(k *flowlog.Key) status.Flow {
	s := n.tables.Last()
	f := status.Flow{Node: n.node, Verdict: flowlog.VerdictName(k.Verdict), Protocol: protocolOf(&k.Headers)}
	if k.Reason != walk.ReasonNone {
		f.Reason = k.Reason.String()
	}
	if k.Sender.IsUnknown() {
		return asOthers(&f)
	}
	network := &model.Network{}
	if i, ok := s.NetworkByID(k.Sender.Network); ok {
		network = &s.Networks[i].Network
	}
	f.Network = network.Name
	if k.Sender.Port != 0 {
		p := n.port(k.Sender.Port)
		f.Device = p.device
		f.From = p.end
	} else {
		f.Device = n.uplink(int(k.Sender.Uplink))
		f.From = n.remoteSender(s, network.Name, k)
	}
	if k.Others {
		return asOthers(&f)
	}
	if k.DeniedBy != 0 {
		f.To = n.port(k.DeniedBy).end
		f.Policies = remedy.DenyingPolicies(s.PortByID(k.DeniedBy), k.Reason)
	} else {
		f.To = n.target(network, &k.Headers)
	}
	if k.Reason == walk.ReasonPolicyEgress {
		f.Policies = remedy.DenyingPolicies(s.PortByID(k.Sender.Port), k.Reason)
	}
	addAddresses(&f.From, k.From)
	addAddresses(&f.To, k.To)
	return f
}

func (n *names) uplink(number int) string {
	if devices := n.tables.Uplinks(); number < len(devices) {
		return devices[number]
	}
	return status.UDPUplink
}

// remoteSender names the workload of another node that sent a flow.
func (n *names) remoteSender(s *table.Snapshot, network string, k *flowlog.Key) (e status.End) {
	if k.Sender.Node == 0 || int(k.Sender.Node) >= len(s.Nodes) {
		return e
	}
	e.Node = s.Nodes[k.Sender.Node].Name
	// A routed frame has the gateway's MAC, so its IP address must find the sender. A workload may forge either
	// address, but not its segment. Only a binding from a manifest can lack one.
	for _, b := range []*model.Binding{n.byMAC(network, k.From.MAC), n.byIP(network, k.From.IP)} {
		if b != nil && b.Node == e.Node && (b.Segment == uint32(k.Sender.Segment) || b.Segment == 0) {
			return ownerOf(b, network)
		}
	}
	return e
}

// target names the host that a flow is for. The IP address decides only if the MAC is not a host's.
func (n *names) target(network *model.Network, h *flowlog.Headers) status.End {
	routed := !h.To.MAC.IsZero() && h.To.MAC == network.Gateway.MAC
	if !routed && !h.To.MAC.IsGroup() {
		b := n.byMAC(network.Name, h.To.MAC)
		unknownHost := b == nil && !h.To.MAC.IsZero() && h.To.MAC != network.ServerMAC()
		if unknownHost && network.External.Enabled() && !network.KeepsForMembers(h.To.IP.Addr()) {
			return status.End{Role: roleOutside}
		}
		return ownerOf(b, network.Name)
	}
	if b := n.byIP(network.Name, h.To.IP); b != nil {
		return ownerOf(b, network.Name)
	}
	if network.Gateway.Has(h.To.IP.Addr()) {
		return status.End{Role: roleGateway}
	}
	return status.End{}
}

// byMAC returns the FDBEntry of a MAC, or nil.
func (n *names) byMAC(network string, mac packet.MAC) *model.Binding {
	return n.tables.State().FDB[model.MACKey(network, mac)]
}

// byIP returns the FDBEntry of the host that has an address, or nil.
func (n *names) byIP(network string, ip packet.IP) *model.Binding {
	if b := n.tables.State().Neighbors[model.IPKey(network, ip)]; b != nil {
		return n.byMAC(network, b.MAC)
	}
	return nil
}

// ownerOf names the owner of a binding, which may be nil.
func ownerOf(b *model.Binding, network string) status.End {
	if b == nil {
		return status.End{}
	}
	return endOf(b.Endpoint.EndpointKey, b.Node, b.Reservation, network, b.Profile)
}

// endOf derives the names of a pod and a VM from those of their objects, because a node does not know the pods of
// other nodes.
func endOf(key model.EndpointKey, node, reservation, network string, profile model.Profile) status.End {
	if key.IsExternal() {
		return status.End{Role: roleOutside}
	}
	pod, _ := cniapi.PodOf(key.Name)
	return status.End{Namespace: key.Namespace, Pod: pod, VM: cniapi.VMOf(reservation, network), Endpoint: key.Name, Node: node, Profile: profile}
}

func addAddresses(e *status.End, h flowlog.Host) {
	e.Port = h.Port
	if !h.MAC.IsZero() {
		e.MAC = h.MAC.String()
	}
	if h.IP != (packet.IP{}) {
		e.IP = h.IP.String()
	}
}

func protocolOf(h *flowlog.Headers) string {
	name := filter.ProtocolOf(h.EtherType, h.Proto, h.NDP)
	switch {
	case name != "" || h.EtherType == 0:
		return string(name)
	case h.EtherType != packet.EtherTypeIPv4 && h.EtherType != packet.EtherTypeIPv6:
		return fmt.Sprintf("EtherType %#04x", h.EtherType)
	}
	return fmt.Sprintf("IP protocol %d", h.Proto)
}
