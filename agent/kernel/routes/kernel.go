// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"cmp"
	"errors"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nodeaddrs"
	"picot.dev/picot/internal/packet"
)

// Kernel is the part of the kernel's routing interfaces that this package uses. [Netlink] implements it,
// and package routestest has a fake for tests.
type Kernel interface {
	// Lookup returns all next hops of the route that the FIB selects for dst and mark. It returns an error if
	// there is no usable route.
	Lookup(dst netip.Addr, mark uint32) ([]Hop, error)
	Link(index int) (Link, error)
	// Paths returns how the kernel sends UDP packets to each of the IPv4 or IPv6 destinations, in their order.
	Paths(to ...netip.AddrPort) []Path
	// PathFrom is like Paths for a sender that chooses its source address.
	PathFrom(source netip.Addr, to netip.AddrPort) Path
	// TooBig returns the destinations of the UDP packets that ICMP errors have called too long since the last call.
	// Anyone can forge such an error, and some may be missing. So only the answers to probes set a path MTU
	// (TestForgedICMPErrorHasNoEffect).
	TooBig() map[netip.AddrPort]bool
	// LinkAddresses returns the IPv4 and IPv6 addresses of each device, by device index. It omits temporary
	// IPv6 addresses, and those for which duplicate address detection has failed.
	LinkAddresses() (map[int][]netip.Addr, error)

	// Addresses and Connections list the addresses that the node itself needs.
	Addresses(own uint8) ([]nodeaddrs.InUse, error)
	Connections() ([]nodeaddrs.InUse, error)

	Neighbors() ([]Neighbor, error)
	// Manage makes the kernel resolve a neighbour and keep it resolved, and tags the entry with protocol.
	Manage(k NeighborKey, protocol uint8) error
	// Unmanage undoes Manage, so that the neighbour entry expires normally.
	Unmanage(k NeighborKey) error

	Routes(tables ...int) ([]Route, error)
	AddRoute(Route) error
	DeleteRoute(Route) error

	Rules() ([]Rule, error)
	AddRule(Rule) error
	DeleteRule(Rule) error
}

// IsTransient reports whether the kernel could not answer because file descriptors or memory were lacking, or
// because a concurrent change interrupted it. Such an error does not mean that the requested object is gone.
func IsTransient(err error) bool {
	return slices.ContainsFunc([]error{unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.ENOBUFS, unix.EINTR},
		func(transient error) bool { return errors.Is(err, transient) })
}

// Hop is one next hop of a FIB entry.
type Hop struct {
	Link    int
	Gateway netip.Addr // the next hop's address; for an on-link destination, the destination itself
	MTU     int        // the route's MTU; 0 if the route sets none
	Weight  int        // the weight of the next hop in its ECMP set; at least 1
	Default bool       // true if the route is a default route in the sense of [IsDefault]
}

// IsDefault reports whether an IPv6 route to p is so wide that it cannot have been made for picot's locators.
// Besides ::/0, this holds for prefixes such as 2000::/3 and fc00::/7.
func IsDefault(p netip.Prefix) bool { return p.Bits() < 16 }

// Link holds the attributes of a next hop's outgoing device.
type Link struct {
	Name string
	MAC  packet.MAC
	MTU  int
}

// NeighborKey identifies an entry of the kernel's neighbour table.
type NeighborKey struct {
	Link int
	IP   netip.Addr // the neighbour's address, without a zone
}

func (k NeighborKey) compare(o NeighborKey) int {
	return cmp.Or(cmp.Compare(k.Link, o.Link), k.IP.Compare(o.IP))
}

// Neighbor is an entry of the neighbour table.
type Neighbor struct {
	NeighborKey
	MAC packet.MAC
	// Usable is true if the neighbour's MAC is valid, which it is in the states reachable, stale, delay,
	// probe, permanent and noarp.
	Usable bool
	// Fixed is true if the neighbour entry never expires, because its state is permanent or noarp.
	Fixed bool
	// Managed is true if the neighbour entry has the flag NTF_EXT_MANAGED, which makes the kernel keep it
	// resolved.
	Managed  bool
	Protocol uint8
}

// Route holds the attributes of an IPv6 route that this package uses.
type Route struct {
	Table       int
	Prefix      netip.Prefix
	Metric      int
	Protocol    uint8
	Unreachable bool // true if the route forwards no packets, as is also the case for the type blackhole
	Gateway     netip.Addr
	// Link is the index of the route's outgoing device. If it is 0 when the route is added, the kernel
	// chooses the device.
	Link int
}

// Rule holds the attributes of an IPv6 policy rule that this package uses.
type Rule struct {
	Priority int
	Protocol uint8
	Mark     uint32 // the fwmark that the rule matches; all 32 bits are compared
	Not      bool   // if true, the rule matches the packets whose fwmark differs from Mark
	Table    int
	// Altered is true if the rule has further conditions, which picot never writes.
	Altered bool
}

func (r Rule) compare(o Rule) int {
	return cmp.Or(cmp.Compare(r.Priority, o.Priority), cmp.Compare(r.Table, o.Table),
		cmp.Compare(r.Mark, o.Mark), cmp.Compare(r.Protocol, o.Protocol), compareBool(r.Not, o.Not), compareBool(r.Altered, o.Altered))
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
