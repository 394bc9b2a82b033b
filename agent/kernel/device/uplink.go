// SPDX-License-Identifier: Apache-2.0

package device

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/netdev"
)

// ErrNoMatch means that no device matches a [Selector].
var ErrNoMatch = errors.New("device does not exist")

// MaxUplinkQueues is the maximum number of queues used on one uplink. Each queue needs its own shard of frame
// memory.
const MaxUplinkQueues = 64

// ErrTooManyQueues means that a device uses more receive queues than the agent has reserved memory for.
var ErrTooManyQueues = errors.New("too many receive queues")

// CheckQueues implements Kernel.
func (Netlink) CheckQueues(ifindex, reserved int) error {
	rx := 0
	if l, err := find(ifindex); err == nil {
		rx, _, _ = netdev.Queues(l.Attrs().Name) // a device that does not report its queues passes
	}
	if rx > reserved {
		return fmt.Errorf("%w: the device has %d, but the agent has memory for %d", ErrTooManyQueues, rx, reserved)
	}
	return nil
}

// isPlain reports whether the device is an Ethernet card or a veth that belongs to no other device.
func isPlain(l netlink.Link) bool {
	a := l.Attrs()
	return (l.Type() == "device" || l.Type() == "veth") && a.EncapType == "ether" && a.MasterIndex == 0
}

// Matching returns the devices that a Selector matches, in the calling thread's network namespace. If there
// is none, the error is [ErrNoMatch].
func Matching(s Selector) ([]netlink.Link, error) {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("list the node's devices: %w", err)
	}
	addresses := map[int][]netip.Addr{}
	if s.cidr.IsValid() {
		kernel, err := routes.Open(nil)
		if err != nil {
			return nil, err
		}
		defer kernel.Close()
		addresses, err = kernel.LinkAddresses()
		if err != nil {
			return nil, err
		}
	}
	links = slices.DeleteFunc(links, func(l netlink.Link) bool { return !s.Matches(l.Attrs().Name, addresses[l.Attrs().Index]) })
	if len(links) == 0 {
		return nil, ErrNoMatch
	}
	return links, nil
}

// QueuesToReserve returns the number of queues for which the data path must reserve frame memory for the
// uplink that s selects. The memory is laid out before the agent knows the other nodes, and therefore before
// it knows the device. So the result is the largest number of receive queues among the devices that could
// become that uplink, or 1 if there is none.
//
// The result depends only on the node's devices, because an upgrade is lossless only if the old and the new
// agent reserve the same number.
func QueuesToReserve(s Selector) int {
	links, err := Matching(s)
	if err != nil && s.IsSet() {
		// The device may appear later, or this node's SRv6Node may name another one.
		return QueuesToReserve(Selector{})
	}
	queues := 1
	for _, l := range links {
		n := l.Attrs().NumRxQueues
		if n <= queues {
			continue
		}
		if s.IsName() || (isPlain(l) && (s.IsSet() || leadsToOtherHosts(l))) {
			queues = n
		}
	}
	return min(queues, MaxUplinkQueues)
}

// leadsToOtherHosts reports whether a device has an address in a subnet, or is a card with any global address
// or a route through a gateway. That excludes unused cards and the veths of pods.
func leadsToOtherHosts(l netlink.Link) bool {
	card := l.Type() == "device"
	// A failed dump only makes the device look unused. CheckQueues notices if too few queues were reserved.
	addresses, _ := netlink.AddrList(l, netlink.FAMILY_ALL)
	for _, a := range addresses {
		if ones, bits := a.Mask.Size(); a.IP.IsGlobalUnicast() && (card || ones < bits) {
			return true
		}
	}
	if !card {
		return false
	}
	found, _ := netlink.RouteList(l, netlink.FAMILY_ALL)
	return slices.ContainsFunc(found, func(r netlink.Route) bool { return r.Gw != nil || r.Via != nil })
}
