// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Probe requests an ARP or ND probe (arpnd.BuildProbe) that checks whether a host is alive. The probe must be
// sent only on Port, with the VLAN tags of the host's last frame.
type Probe struct {
	Port table.PortID
	IP   packet.IP
	MAC  packet.MAC // zero if the probe is for all hosts behind the port
	Tags packet.Tags
	// Decisive is true if the host has ignored the probe before this one, or gets no other.
	Decisive bool
	// Search is true for the probe of a search (arpnd.BuildSearch), whose sender's address is From.
	Search bool
	From   packet.IP
	// EchoFrom is the source of an ICMP echo request (arpnd.BuildEcho) that the host also gets, or zero. In a search,
	// the echo request replaces the ARP request.
	EchoFrom packet.IP
	// Sender is the host on whose behalf picot asks, or zero. In a search it replaces From and
	// EchoFrom. Otherwise the host gets that request in addition.
	Sender packet.Host
	// Trail is that of the request which has caused the search, or which Sender has sent.
	Trail arpnd.Trail
}

// Ask is a query from the Core to the workers: when did a frame with this source MAC and IP address last
// arrive on Port? A zero IP matches any address. The caller passes the answer to [Core.LastSeen].
type Ask struct {
	Key  model.Key
	Port table.PortID
	IP   packet.IP
	MAC  packet.MAC
}

// Notice is a message for the Core of another node, which gets it as a [snoop.Signal].
type Notice struct {
	Kind    snoop.SignalKind
	Node    string // the name of a node, or AllNodes
	Network string
	IP      packet.IP
	MAC     packet.MAC
	Tags    packet.Tags
	Sender  packet.Host
	Trail   arpnd.Trail
}

// AllNodes is the Node of a [Notice] for all other nodes of the cluster.
const AllNodes = "*"

// Defence requests the answer (arpnd.BuildDefence) that tells the host at To that MAC has the address IP.
type Defence struct {
	Port    table.PortID
	To, MAC packet.MAC
	Tags    packet.Tags
	IP      packet.IP
	Router  bool
}

// Take requests that a local endpoint take over a virtual address, as if it had announced it.
type Take struct {
	Endpoint model.EndpointRef
	Key      model.Key
	Router   bool
}

// EventKind is the type of an [Event].
type EventKind uint8

// These are the kinds of events that learning reports.
const (
	EventMoved        EventKind = iota + 1 // a local endpoint took over a learned binding; Event.Holder is the previous owner
	EventLost                              // another node took over a learned binding of this node
	EventMACLimit                          // a port has reached its limit of learned MACs
	EventAddressLimit                      // a MAC has reached its limit of learned IP addresses
	EventRateLimit                         // a port has exceeded its limit of source addresses reported per second
	numEventKinds
)

func (k EventKind) String() string {
	return [numEventKinds]string{"none", "moved", "lost", "MAC limit", "address limit", "observation limit"}[k%numEventKinds]
}

// Event is a notification for users about a binding or a port.
type Event struct {
	Kind     EventKind
	Key      model.Key
	Endpoint model.EndpointRef // the local endpoint that the event concerns
	// Holder is the binding with its previous owner in an EventMoved, and with its new owner in an EventLost.
	Holder model.Binding
	Limit  int
}

// Intents are the actions that a Core asks its caller to perform. Within each list, the caller must perform
// the actions in order.
type Intents struct {
	Writes []model.Write
	Probes []Probe
	Asks   []Ask
	Events []Event

	Notices  []Notice
	Defences []Defence
	Takes    []Take
}
