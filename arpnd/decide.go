// SPDX-License-Identifier: Apache-2.0

package arpnd

import "picot.dev/picot/internal/packet"

// View holds the facts that [Decide] needs about the target address of an ARP or NDP request. The caller
// looks them up in its forwarding tables.
type View struct {
	// Known is true if a Neighbor or the network's gateway has the target address.
	Known bool
	// MAC and Router are copied from the target's Neighbor. They are ignored if Gateway is true.
	MAC    packet.MAC
	Router bool
	// OwnPort is true if the target is on the port that sent the request.
	OwnPort bool
	// OwnerDown is true if the host that has the requested address is on this node, and its port is down.
	OwnerDown bool
	// NodeDead is true if the target's node is considered dead.
	NodeDead bool
	// Gateway is true if the target is one of the network's gateway addresses.
	Gateway bool
	// GatewayMAC is the MAC of the network's gateway, or zero if there is none. The caller must set it even
	// if the message's target address is not the gateway's.
	GatewayMAC packet.MAC
	// FromPicot is true if picot has sent the request from its own MAC in another network, and a guest has bridged it
	// into this one. The owner's answer would end at the same MAC here.
	FromPicot bool
}

// Answer returns the MAC and the router flag for the reply to a request: those of the gateway if the target
// is a gateway address, and otherwise those of the target's Neighbor. Pass them to [Reply].
func (v *View) Answer() (mac packet.MAC, router bool) {
	if v.Gateway {
		return v.GatewayMAC, true
	}
	return v.MAC, v.Router
}

// Outcome is the decision for a well-formed ARP or NDP message.
type Outcome uint8

const (
	// NotARequest means that the message needs no answer. The frame is handled like any other.
	NotARequest Outcome = iota
	// Answer means that the caller must call Reply and send the frame back to the port it came from.
	Answer
	// Forward means that the request is unicast, and is forwarded to its Ethernet destination.
	Forward
	// Announcement means that a host announces its own address. It gets no answer.
	Announcement

	// The following outcomes describe ARP or NDP requests that get no answer. Each has a drop reason of the
	// same name.

	UnansweredUnknown    // no binding has the requested IP address
	UnansweredSamePort   // the requested IP address is on the port that sent the request
	UnansweredOwnAddress // the sender asks for its own IP address
	UnansweredPortDown   // the port that has the requested IP address is down
	UnansweredNodeDown   // the node that has the requested IP address is down
	numOutcomes
)

var outcomeNames = [numOutcomes]string{
	NotARequest:          "not-a-request",
	Answer:               "answer",
	Forward:              "forward",
	Announcement:         "announcement",
	UnansweredUnknown:    "unanswered-unknown",
	UnansweredSamePort:   "unanswered-same-port",
	UnansweredOwnAddress: "unanswered-own-address",
	UnansweredPortDown:   "unanswered-port-down",
	UnansweredNodeDown:   "unanswered-node-down",
}

// NumOutcomes is the number of Outcome values, for arrays of counters.
const NumOutcomes = int(numOutcomes)

// String returns a short lower-case name that does not change between versions.
func (o Outcome) String() string { return name(outcomeNames[:], int(o)) }

// NeedsView reports whether [Decide] needs a complete [View] for the message. If so, the caller must look up
// the message's target address to fill in the View. Otherwise it needs to set only View.GatewayMAC.
func NeedsView(m *Message) bool {
	return (m.Op == ARPRequest || m.Op == NS) && !m.Announcement
}

// Decide returns what to do with an ARP or NDP message that Parse accepted. Labels such as A6 name the rules
// in docs/reference/arp-ndp.md.
//
// A unicast request is forwarded, so that only the owner of the address answers (A6, N6), unless it is sent
// to the gateway MAC or comes from picot. A probe for duplicate addresses is never forwarded (A4, N7):
// another host that probes for the same address would see a conflict and give the address up (RFC 5227 section
// 2.1.1, RFC 4862 section 5.4.3). A host gets no answer about its own address, because it would see a
// duplicate (A3). There is no answer for a target that is unknown or down (A7).
func Decide(m *Message, v *View) Outcome {
	toGateway := m.Unicast && m.EtherDst == v.GatewayMAC && !v.GatewayMAC.IsZero()
	if m.Announcement && (!m.Unicast || toGateway) {
		return Announcement
	}
	if m.Op != ARPRequest && m.Op != NS {
		return NotARequest
	}
	if m.Unicast && !toGateway && !m.Probe && !v.FromPicot {
		return Forward
	}
	if v.Gateway {
		return decideGateway(m, v)
	}
	switch {
	case !v.Known:
		return UnansweredUnknown
	case v.OwnPort:
		return UnansweredSamePort
	case m.EtherSrc == v.MAC || m.SenderMAC == v.MAC:
		return UnansweredOwnAddress
	case v.OwnerDown:
		return UnansweredPortDown
	case v.NodeDead:
		return UnansweredNodeDown
	}
	return Answer
}

// decideGateway decides a request for an address of the network's gateway. The gateway exists on every node
// and has no port, so it is never down.
func decideGateway(m *Message, v *View) Outcome {
	switch {
	case v.GatewayMAC.IsZero():
		return UnansweredUnknown
	case m.EtherSrc == v.GatewayMAC || m.SenderMAC == v.GatewayMAC:
		return UnansweredOwnAddress
	}
	return Answer
}
