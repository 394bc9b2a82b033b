// SPDX-License-Identifier: Apache-2.0

// Package status defines the JSON that an agent serves on its control socket, and that "picot show", tests
// and other tools read. Fields may be added, but never changed or removed.
package status

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/internal/finding"
)

// Status is what "picot show" and the health endpoints print. Its JSON form is
// stable: fields are only added.
type Status struct {
	Node    string `json:"node"`
	Locator string `json:"locator,omitempty"`
	Ready   bool   `json:"ready"`
	// Transport is the agent's setting --transport: "udp" or "native".
	Transport string `json:"transport"`
	// Version is the release of the agent, or the version of its Go module.
	Version string `json:"version,omitempty"`
	// Restarts is omitted if the agent has not been restarted.
	Restarts Restarts `json:"restarts,omitzero"`
	// Findings lists the node's faults and notes, the most severe first.
	Findings finding.List `json:"findings,omitempty"`
	// OutOfSync is true if the agent has not read all objects yet, or has lost their source for so long that
	// its state may be out of date.
	OutOfSync bool   `json:"outOfSync,omitempty"`
	Snapshot  uint64 `json:"snapshot"`
	Applies   uint64 `json:"applies"`
	// Repairs counts how often the agent restored kernel state of a workload port or the underlay that another
	// process had changed.
	Repairs uint64   `json:"repairs"`
	Ports   []Port   `json:"ports"`
	Uplinks []Uplink `json:"uplinks"`
	// UDP has the counters of the UDP transport, as an uplink named "udp". It is omitted if the node does not
	// use that transport.
	UDP       *Uplink  `json:"udp,omitempty"`
	Nodes     []Node   `json:"nodes"`
	Probes    Probes   `json:"probes"`
	Workers   []Worker `json:"workers"`
	Frames    Frames   `json:"frames"`
	FDBSize   int      `json:"fdbSize"`
	Neighbors int      `json:"neighbors"`
	// NextHops lists the next hops of the routes of the networks in which the node has a port.
	NextHops []NextHop `json:"nextHops,omitempty"`
	// PortsUsed is the number of workload ports that the node's endpoints need. MaxPorts is the limit, set by
	// --max-ports.
	PortsUsed int `json:"portsUsed"`
	MaxPorts  int `json:"maxPorts"`
	// DroppedLastMinute counts the frames that all ports and uplinks dropped in the last minute. It excludes
	// drops that also occur on a healthy node, such as multicast.
	DroppedLastMinute uint64 `json:"droppedLastMinute"`
	// LastMinute has the counters of the ports and uplinks that had traffic in the last minute.
	LastMinute []Recent `json:"lastMinute,omitempty"`
	// History has the node's frame counts of the last five minutes, the oldest first.
	History []Sample `json:"history,omitempty"`
	// Networks lists the Networks that the agent knows, by name.
	Networks []Network `json:"networks,omitempty"`
	// External has the external port of each Network that has one.
	External []ExternalPort `json:"external,omitempty"`
	// API describes the communication with the API server. It is absent if the agent reads manifest files
	// instead.
	API *API `json:"api,omitempty"`
	// Learning has the counters of MAC and address learning. It is absent if the agent reads manifest files,
	// because it then learns nothing.
	Learning *Learning `json:"learning,omitempty"`
	// GatewayReady reports whether the OVN gateway, a separate process, is ready. It is absent if
	// the node has no OVN gateway.
	GatewayReady *bool `json:"gatewayReady,omitempty"`
}

// Sample counts the frames that all ports and uplinks of a node received in a few seconds.
type Sample struct {
	Time      time.Time `json:"time"`    // the end of the interval
	Seconds   float64   `json:"seconds"` // its length
	Forwarded uint64    `json:"forwarded"`
	Dropped   uint64    `json:"dropped"`
}

// Network is a Network as the agent knows it.
type Network struct {
	Name     string   `json:"name"`
	ID       uint32   `json:"id"`
	Prefixes []string `json:"prefixes,omitempty"`
}

// ExternalPort is this node's view of a Network's external port.
type ExternalPort struct {
	Network string `json:"network"`
	Link    string `json:"link"` // the device and the VLAN, such as "VLAN 100 on eth1"
	Open    bool   `json:"open"` // false if this node is not selected, or cannot use the device
}

// Recent has the counters of one port or uplink for the last minute.
type Recent struct {
	Device   string `json:"device"`
	Endpoint string `json:"endpoint,omitempty"` // the name of the port's NetworkEndpoint; empty for an uplink
	// Forwarded counts the frames from the device that picot sent on to a port or a node. Delivered counts
	// the frames that picot sent to the device. Neither includes the ARP and ND that picot answers.
	Forwarded uint64 `json:"forwarded"`
	Delivered uint64 `json:"delivered"`
	// Dropped counts the dropped frames from the device by reason.
	Dropped map[string]uint64 `json:"dropped,omitempty"`
	// Between names, by reason, the workloads whose frames an uplink has dropped most, such as "shop/web to shop/db".
	Between map[string]string `json:"between,omitempty"`
}

// Origin names the source of the frames that were dropped for a reason. It names an uplink only if their senders are
// unknown.
func (r *Recent) Origin(reason string) string {
	return cmp.Or(r.Endpoint, r.Between[reason], "uplink "+r.Device)
}

// Traffic has the counters of a port or an uplink.
type Traffic struct {
	RX      uint64 `json:"rx"`
	RXBytes uint64 `json:"rxBytes"`
	TX      uint64 `json:"tx"`
	TXBytes uint64 `json:"txBytes"`
	TXBusy  uint64 `json:"txBusy"`
	// TXMerged counts the TCP segments that picot merged with the previous segment, to send them as one
	// packet.
	TXMerged   uint64            `json:"txMerged,omitempty"`
	Local      uint64            `json:"local"`
	Remote     uint64            `json:"remote"`
	Answered   uint64            `json:"answered"`
	Consumed   uint64            `json:"consumed"` // frames that end at picot by design, and that no host misses
	Dropped    uint64            `json:"dropped"`
	ICMPErrors uint64            `json:"icmpErrors"`
	ECNMarked  uint64            `json:"ecnMarked,omitempty"` // received frames that got an ECN congestion mark
	Bogus      uint64            `json:"bogus"`
	Drops      map[string]uint64 `json:"drops,omitempty"`      // the number of dropped frames for each drop reason
	ConsumedAs map[string]uint64 `json:"consumedAs,omitempty"` // the number of consumed frames for each reason
	XDP        *XDP              `json:"xdp,omitempty"`
	Socket     SocketStats       `json:"socket"`
}

// Ended returns the number of frames that were dropped or consumed for the named reason.
func (t Traffic) Ended(reason string) uint64 { return t.Drops[reason] + t.ConsumedAs[reason] }

// XDP has the counters of a device's XDP program. A port with the driver af_packet has none.
type XDP struct {
	Redirected   uint64 `json:"redirected"`
	DroppedEmpty uint64 `json:"droppedEmpty"`
	Passed       uint64 `json:"passed"`
	Errors       uint64 `json:"errors"`
	Tags         uint64 `json:"tagsReinserted"`
}

// SocketStats has the kernel's counters for the AF_XDP sockets of a device (XDP_STATISTICS). For the
// UDP transport and the driver af_packet, RingFull counts the packets that the kernel dropped because a
// receive buffer was full.
type SocketStats struct {
	RXDropped uint64 `json:"rxDropped"`
	RingFull  uint64 `json:"ringFull"`
	FillEmpty uint64 `json:"fillEmpty"`
	RXInvalid uint64 `json:"rxInvalid"`
	TXInvalid uint64 `json:"txInvalid"`
	// VethDropped counts the frames that a port's veth dropped before native XDP, mostly because its ring was full.
	VethDropped uint64 `json:"vethDropped,omitempty"`
}

// These are the values of [Port.Driver].
const (
	DriverXDP    = "af_xdp"
	DriverPacket = "af_packet"
)

// Port is the status of one workload port.
type Port struct {
	Port     int    `json:"port"`
	Device   string `json:"device"`
	Endpoint string `json:"endpoint"`
	Network  string `json:"network"`
	MAC      string `json:"mac"`
	Up       bool   `json:"up"`
	MTU      int    `json:"mtu"`
	Worker   int    `json:"worker"`
	Mode     string `json:"mode"`   // where the port's XDP program runs: "native" or "generic"; empty with af_packet
	Driver   string `json:"driver"` // "af_xdp" or "af_packet"; empty if the port is not attached
	Error    string `json:"error,omitempty"`
	// ErrorDetail has the parts of Error. Set both with SetError.
	ErrorDetail finding.Detail `json:"errorDetail,omitzero"`
	Traffic     `json:"traffic"`
	// Remedies has, by drop reason, the settings that would carry the frames that the port has dropped last.
	Remedies map[string][]string `json:"remedies,omitempty"`
	Sockets  []Socket            `json:"sockets,omitempty"`

	// WhyNotWhole is the reason why an af_xdp port gets single segments instead of whole TCP and UDP packets.
	WhyNotWhole string `json:"whyNotWhole,omitempty"`
	// WantsAFPacket is true if spec.portDriver of the port's Network is AFPacket.
	WantsAFPacket bool `json:"wantsAFPacket,omitempty"`
	// IngressLimit and EgressLimit are the port's rate limits in bits per second, or 0 if there is none.
	IngressLimit uint64 `json:"ingressLimit,omitempty"`
	EgressLimit  uint64 `json:"egressLimit,omitempty"`
	// EndpointUID is the UID of the port's NetworkEndpoint, and PodUID that of its pod. With manifests both are empty.
	EndpointUID string `json:"endpointUID,omitempty"`
	PodUID      string `json:"podUID,omitempty"`
}

// SetError sets Error and ErrorDetail.
func (p *Port) SetError(d finding.Detail) {
	p.Error = d.String()
	p.ErrorDetail = d
}

// WholeOverXDP reports whether the port gets whole TCP and UDP packets over AF_XDP.
func (p *Port) WholeOverXDP() bool { return p.Mode == "generic" }

// DriverLabel returns the port's driver for display. It is "af_xdp/whole" if the port gets whole packets over AF_XDP.
func (p *Port) DriverLabel() string {
	if p.WholeOverXDP() {
		return p.Driver + "/whole"
	}
	return p.Driver
}

// UDPUplink is the name under which the status and captures show the UDP transport among the uplinks.
const UDPUplink = "udp"

// Uplink returns the row of the named uplink device, or nil.
func (s *Status) Uplink(device string) *Uplink {
	for i := range s.Uplinks {
		if s.Uplinks[i].Device == device {
			return &s.Uplinks[i]
		}
	}
	return nil
}

// ReachedNodes returns the rows of the living nodes to which the agent has a path without a fault.
func (s *Status) ReachedNodes() []Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return !n.Alive || len(n.NextHops) == 0 || n.Error != "" })
}

// AllUplinks returns the uplink devices, followed by the UDP transport if the node uses it.
func (s *Status) AllUplinks() []Uplink {
	if s.UDP == nil {
		return s.Uplinks
	}
	return append(slices.Clip(s.Uplinks), *s.UDP)
}

// Uplink is the status of one uplink.
type Uplink struct {
	Device string `json:"device"`
	Up     bool   `json:"up"`
	MTU    int    `json:"mtu"`
	Queues int    `json:"queues"`
	Mode   string `json:"mode,omitempty"`
	// Idle is the reason why the agent has not attached to the device, if that is no fault.
	Idle    string `json:"idle,omitempty"`
	Error   string `json:"error,omitempty"`
	Traffic `json:"traffic"`
	// Between is like [Recent.Between], for all drops that the agent remembers.
	Between map[string]string `json:"between,omitempty"`
	Sockets []Socket          `json:"sockets,omitempty"`
}

// Node is the status of another node, as this agent sees it.
type Node struct {
	Node    string `json:"node"`
	Locator string `json:"locator"`
	Alive   bool   `json:"alive"`
	// Via is spec.via of the node's SRv6Node.
	Via []netip.Addr `json:"via,omitempty"`
	// Encrypted is true if packets to the node travel by UDP, and the two nodes have a session. Without one, the
	// UDP transport sends nothing. Native SRv6 is never encrypted.
	Encrypted bool `json:"encrypted"`
	// Sessions counts the sessions with the node that this agent has used. Each change of keys adds one.
	Sessions uint64 `json:"sessions,omitempty"`
	// MTU is the length in bytes of the longest IP packet of a workload that a native path carries. The UDP
	// transport has no such limit.
	MTU int `json:"mtu,omitempty"`
	// NextHops lists the next hops to the node. A native next hop is an uplink device and a MAC
	// address. The next hop of the UDP transport is "udp" and the other node's address and port.
	NextHops []string `json:"nextHops"`
	// PathMTU is the MTU of the underlay on the path, if the probes have found that it is too small for a port.
	// With the UDP transport it is the length of the datagrams, while that is below the MTU of the route.
	PathMTU int    `json:"pathMTU,omitempty"`
	Error   string `json:"error,omitempty"`
	// ErrorDetail has the parts of Error. Set both with SetError.
	ErrorDetail finding.Detail `json:"errorDetail,omitzero"`
	// The agent sends probes to the other node, with the same outer headers as workload frames have. RTT is
	// the round-trip time of the last answered probe in seconds. RecentLoss is the fraction of the recent
	// probes that were lost, from 0 to 1.
	RTT        float64 `json:"rttSeconds,omitempty"`
	Answered   uint64  `json:"probesAnswered"`
	Lost       uint64  `json:"probesLost"`
	RecentLoss float64 `json:"recentLoss"`
	// Lossy is true while the agent reports the path as PathLossy. The node still counts as reached.
	Lossy bool `json:"lossy,omitempty"`
}

// SetError sets Error and ErrorDetail.
func (n *Node) SetError(d finding.Detail) {
	n.Error = d.String()
	n.ErrorDetail = d
}

// Probes counts the probes of all other nodes. It leaves out those that are lost while a node is starting or
// unreachable, so that it measures the random losses of the underlay.
type Probes struct {
	Answered uint64 `json:"answered"`
	Lost     uint64 `json:"lost"`
}

// Worker is the status of one worker thread.
type Worker struct {
	Worker  int    `json:"worker"`
	Rounds  uint64 `json:"rounds"`
	Sockets int    `json:"sockets"`
	// Handoffs counts the frames that this worker handed off to other workers.
	Handoffs uint64 `json:"handedOver"`
	// Frames counts the frames that this worker has read from ports and uplinks since the agent started.
	Frames uint64 `json:"frames"`
	// BusySeconds is how long the worker has had frames to forward. Polling empty sockets does not count.
	BusySeconds float64 `json:"busySeconds"`
	// BusyShare is the busy part of the last whole second, from 0 to 1.
	BusyShare float64 `json:"busyShare"`
}

// Frames counts the chunks of the frame pool by their current use.
type Frames struct {
	Total   int `json:"total"`
	Free    int `json:"free"`
	Fill    int `json:"fill"`
	Batch   int `json:"batch"`
	TX      int `json:"tx"`
	Handoff int `json:"handoff"`
}

// FDBEntry is one entry of the data path's forwarding table.
type FDBEntry struct {
	Network string `json:"network"`
	MAC     string `json:"mac"`
	Kind    string `json:"kind"`
	// Where is the destination of frames for the MAC: the device name of a local port, or the name of another
	// node.
	Where   string `json:"where"`
	Segment uint32 `json:"segment"`
	Static  bool   `json:"static"`
	// Notice is true if the entry rests on the notice of a live migration, which the API server has not confirmed yet.
	Notice bool `json:"notice,omitempty"`
	// Endpoint and VM are as in [Neighbor].
	Endpoint string `json:"endpoint,omitempty"`
	VM       string `json:"vm,omitempty"`
}

// Neighbor is one entry of the data path's neighbour table. IP is empty only if --address names a MAC that has no
// IP address.
type Neighbor struct {
	Network string `json:"network"`
	IP      string `json:"ip"`
	MAC     string `json:"mac"`
	Router  bool   `json:"router"`
	Static  bool   `json:"static"`
	Gateway bool   `json:"gateway"`
	// Endpoint is the namespace and name of the NetworkEndpoint that has the address; that of a pod is named
	// POD.INTERFACE. VM is the name of its KubeVirt VM, and Node is its node.
	Endpoint string `json:"endpoint,omitempty"`
	VM       string `json:"vm,omitempty"`
	Node     string `json:"node,omitempty"`
}

// Route is one next hop of a route of a network's gateway.
type Route struct {
	Network string `json:"network"`
	To      string `json:"to"`
	Via     string `json:"via"`
	// State is "alive" or "down", or "absent" if no host that may be a next hop has the address. It is
	// "unchecked" on a node without a port in the network, and with an external port. A route that uses one of several
	// next hops has "active" and "standby" instead of "alive".
	State string `json:"state"`
	// Reason explains the state.
	Reason string `json:"reason,omitempty"`
	MAC    string `json:"mac,omitempty"`
	// Where is the location of the next hop: the device name of a local port, or the name of another node.
	Where string `json:"where,omitempty"`
}

// NextHop is one address in the routes of a network.
type NextHop struct {
	Network string `json:"network"`
	Address string `json:"address"`
	// State is "alive" or "down", or "absent" if no host that may be a next hop has the address.
	State string `json:"state"`
	// Reason explains the state.
	Reason string `json:"reason"`
}

// Socket is the status of one AF_XDP socket.
type Socket struct {
	Queue       int    `json:"queue"`
	Worker      int    `json:"worker"`
	State       string `json:"state"`
	ZeroCopy    bool   `json:"zeroCopy"`
	Received    uint64 `json:"received"` // for af_packet, a packet of many segments counts once
	Sent        uint64 `json:"sent"`
	Filled      int    `json:"filled"`
	Outstanding int    `json:"outstanding"`
}

// Mode returns how the socket is bound: "zero-copy" or "copy".
func (s Socket) Mode() string {
	if s.ZeroCopy {
		return "zero-copy"
	}
	return "copy"
}
