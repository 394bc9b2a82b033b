// SPDX-License-Identifier: Apache-2.0

package manager

import (
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// Takeover is the optional second interface of a manager whose sockets or programs outlive the agent. The old
// agent calls Offer and Release. The new agent calls CanReplace and Inherit, and then TookOver or Disinherit,
// all after it has listed the objects and devices and before its first Apply.
type Takeover interface {
	// Offer adds the manager's open ports or uplinks to the inventory for a new agent.
	Offer(*Inventory)
	// Release closes the handles of the manager's programs when the agent exits. The pins keep the programs
	// attached. takenOver is true if a new agent has taken them over.
	Release(takenOver bool) error

	// CanReplace returns an error if this agent's settings would interrupt traffic that the old agent
	// forwards. It compares only ports and paths that work, so a new agent may always replace a broken one.
	// The argument "function" is the old agent's --sid-function, or 0 if that is unknown.
	CanReplace(old *status.Status, function uint16) error
	// Inherit adopts the offered ports or uplinks that are still desired, while the old agent still forwards.
	// It may run before the manager has a data path, and runs again if the inventory changes.
	Inherit(Inventory)
	// TookOver closes those of the old agent's sockets that the manager did not adopt.
	TookOver(Inventory)
	// Disinherit undoes Inherit after a takeover has failed.
	Disinherit() error
}

// Inventory lists the ports that have sockets, and all configured uplinks. Package upgrade sends its fields
// to the new agent.
type Inventory struct {
	Ports   []OpenPort
	Uplinks []OpenUplink
	// PathMTUs holds, by node, the limits that the probes have found.
	PathMTUs map[string]PathMTU
}

// PathMTU is a limit that the probes have found, with the one of several equal-cost paths that has it.
type PathMTU struct {
	MTU  int    // the length of the longest SRv6 packet
	Hop  int    // the index of the next hop
	Flow uint64 // the flow hash
}

// OpenPort describes a port whose sockets are open. During an upgrade the old agent sends it to the
// new agent, so its field names must not change.
type OpenPort struct {
	Endpoint model.EndpointKey
	Device   string
	IfIndex  int
	ID       table.PortID
	Worker   int
	Packet   bool     // true if the port has the driver af_packet
	Mode     xdp.Mode // the mode of its XDP program otherwise
	// NoNativeXDP is true if the port uses the driver af_packet because its device has refused native XDP.
	NoNativeXDP bool
	WhyNotWhole string // see status.Port
	// EarlierDrops is the number of frames that a veth had dropped before the port was open.
	EarlierDrops uint64
	Relay        int // the index of the device on which an external port sends, if it shares its own with the node
}

// OpenUplink describes an uplink to the new agent during an upgrade. IfIndex is 0 if the uplink is not
// attached.
type OpenUplink struct {
	Device   string
	IfIndex  int
	ZeroCopy bool // the old agent's setting
}
