// SPDX-License-Identifier: Apache-2.0

package snoop

import (
	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// SignalKind is the event that a [Signal] reports. Notices carry these numbers (docs/reference/wire.md).
type SignalKind uint8

const (
	// Request means that a host or another node asks for the address.
	Request SignalKind = 0
	// Check is a Request for duplicate address detection, whose sender waits only one second.
	Check SignalKind = 1
	// Routed means that the gateway has a packet for the address.
	Routed SignalKind = 2
	// Claim means that a host uses a MAC or an address that is bound elsewhere.
	Claim SignalKind = 3
	// Answer means that a host has answered picot's ARP request or Neighbor Solicitation for the address.
	Answer SignalKind = 4
	// Present and Silent come only from other nodes, and say whether the owner has answered.
	Present SignalKind = 5
	Silent  SignalKind = 6
	// Unknown means that a host or the gateway needs an address that has no binding.
	Unknown SignalKind = 7
	// Scan comes only from other nodes. It is an Unknown from a port that asks for many such addresses.
	Scan SignalKind = 8
	// Moved comes only from other nodes. It says that the VM with the MAC has migrated to the sender. Its IP holds no
	// address, but the rest of a model.Move.
	Moved SignalKind = 9
)

// IsNotice reports whether nodes send signals of this kind to each other.
func (k SignalKind) IsNotice() bool {
	switch k {
	case Request, Check, Present, Silent, Unknown, Scan, Moved:
		return true
	}
	return false
}

// Signal tells learning that the owner of a learned or virtual address may have left or is unknown, or what a host or
// another node has said about that. Unlike an [Observation], it never creates a binding by itself.
type Signal struct {
	Kind    SignalKind
	Network string
	// IP is the address, or zero if the signal is only about MAC.
	IP packet.IP
	// MAC is the sender's if the signal comes from a port, and the owner's if it comes from another node. For
	// Unknown and Scan, another node names the host that asks.
	MAC  packet.MAC
	Tags packet.Tags
	// Sender is the sender of the request that has caused a Request, Unknown or Scan. It is zero unless picot may
	// repeat that request to other hosts.
	Sender packet.Host
	// Trail is empty unless picot has sent that request in other networks, and a guest has bridged it into this one.
	Trail arpnd.Trail

	// Node is the node that sent the signal. If it is empty, the other fields describe a frame from a port.
	Node   string
	Port   table.PortID
	Router bool // the Router flag of a Neighbor Advertisement
}
