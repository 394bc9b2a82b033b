// SPDX-License-Identifier: Apache-2.0

package model

import "fmt"

// External describes a network's external port, which connects the network to a physical link. A network
// without such a port has the zero value.
type External struct {
	Device string // name of the device on each selected node
	VLAN   uint16 // VLAN ID on the device; 0 if the port is the device itself
	// NodeSelector selects the nodes that may hold the port, in the text form of a label selector. The empty
	// string selects all nodes.
	NodeSelector string
}

// Enabled reports whether the network has an external port.
func (e *External) Enabled() bool { return e.Device != "" }

// Link returns the device and the VLAN for messages, such as "eth1" or "VLAN 100 on eth1".
func (e *External) Link() string {
	if e.VLAN == 0 {
		return e.Device
	}
	return fmt.Sprintf("VLAN %d on %s", e.VLAN, e.Device)
}

// ExternalSegment is the source segment with which frames from an external port cross the underlay. It is the
// largest value that a SID can hold, and no endpoint may use it.
const ExternalSegment = 1<<24 - 1

// externalNamespace is the namespace in every [ExternalEndpoint]. No NetworkEndpoint can have it, because the
// name of a real namespace contains no dot.
const externalNamespace = "picot.external"

// ExternalEndpoint returns the owner of the bindings that picot learns at a network's external port. No
// NetworkEndpoint exists for it. Each node sends the traffic for these bindings to the port's current
// [Holder], whichever node the bindings name.
func ExternalEndpoint(network string) EndpointRef {
	return EndpointRef{EndpointKey: EndpointKey{Namespace: externalNamespace, Name: network}, UID: "external"}
}

// IsExternal reports whether k is the key of an [ExternalEndpoint]. Its Name is then the network's name.
func (k EndpointKey) IsExternal() bool { return k.Namespace == externalNamespace }

// Holder names the node that has a network's external port open.
type Holder struct {
	Node string // empty if no node holds the port
	// Term grows with each change of the holder. If two nodes both act as the holder, the higher term wins.
	Term uint64
}
