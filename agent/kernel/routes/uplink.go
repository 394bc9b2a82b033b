// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/model"
)

// ErrUplink is wrapped by the error for a device that cannot be an uplink for native SRv6.
var ErrUplink = errors.New("not usable for native SRv6")

// UplinkError is the error of [CheckUplink].
type UplinkError struct{ model.Fault }

// Unwrap returns [ErrUplink].
func (*UplinkError) Unwrap() error { return ErrUplink }

// CheckUplink returns an error with a remedy if the device l cannot be an uplink, because an AF_XDP socket on
// it would not see the frames as they are on the wire. master is the bridge or bond that the device belongs
// to, or nil.
func CheckUplink(l, master netlink.Link) error {
	name := l.Attrs().Name
	refuse := func(what, remedy string) error {
		return &UplinkError{Cause: fmt.Sprintf("%s %s: %v", what, name, ErrUplink), Remedy: remedy}
	}
	switch l.Type() {
	case "vlan":
		return refuse("VLAN device", fmt.Sprintf("use the UDP transport, or use its parent (link %d) with an untagged underlay network", l.Attrs().ParentIndex))
	case "bond", "team":
		return refuse(l.Type(), "use the UDP transport, or separate devices with an address each")
	case "bridge", "openvswitch", "macvlan", "ipvlan", "dummy":
		return refuse(l.Type()+" device", "use the UDP transport, or use the physical device that carries the underlay network")
	}
	if a := l.Attrs(); a.EncapType == "loopback" || (a.EncapType != "" && a.EncapType != "ether") {
		return refuse("device", fmt.Sprintf("it is of type %s; use the UDP transport, or use an Ethernet device", a.EncapType))
	}
	if master != nil && (master.Type() == "bond" || master.Type() == "team") {
		return refuse("member of "+master.Type()+" "+master.Attrs().Name+",", "use the UDP transport, or remove it from the "+master.Type()+
			" and give it an underlay address of its own")
	}
	return nil
}
