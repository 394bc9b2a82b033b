// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"picot.dev/picot/internal/packet"
)

const (
	// DefaultFunction is the default value of the SID function bits that select End.DT2U.
	DefaultFunction = 0x0d20
	// MaxNetwork and MaxSegment are the largest network ID and segment that fit into a SID.
	MaxNetwork = 1<<24 - 1
	MaxSegment = 1<<24 - 1
)

// ErrLocator is wrapped by every error of [LocatorFrom].
var ErrLocator = errors.New("not a usable locator")

// Locator is a node's SRv6 prefix (RFC 8986 section 3.1). The zero value contains no address.
type Locator struct {
	Hi   uint64 // the top 64 bits of the locator's IPv6 prefix, with the host bits zero
	Bits uint8  // the locator's prefix length, from 32 to 64
}

// LocatorFrom converts p to a Locator. p must be an IPv6 unicast prefix of 32 to 64 bits without host bits.
func LocatorFrom(p netip.Prefix) (Locator, error) {
	a := p.Addr()
	switch {
	case !p.IsValid() || !a.Is6():
		return Locator{}, fmt.Errorf("%w: %s: must be an IPv6 prefix, like 2001:db8:0:1::/64", ErrLocator, p)
	case p.Bits() < 32 || p.Bits() > 64:
		return Locator{}, fmt.Errorf("%w: %s: must be a prefix of 32 to 64 bits", ErrLocator, p)
	case p.Masked() != p:
		return Locator{}, fmt.Errorf("%w: %s has host bits: write %s", ErrLocator, p, p.Masked())
	case a.IsUnspecified() || a.IsMulticast() || a.IsLinkLocalUnicast():
		return Locator{}, fmt.Errorf("%w: %s: must be a routable unicast prefix", ErrLocator, p)
	}
	return Locator{Hi: packet.IPFromAddr(a).Hi, Bits: uint8(p.Bits())}, nil
}

// Mask returns the locator's network mask for the top 64 bits of an address.
func (l Locator) Mask() uint64 { return ^uint64(0) << (64 - l.Bits) }

// Contains reports whether the locator contains the addresses whose top 64 bits are hi.
func (l Locator) Contains(hi uint64) bool { return l.Bits != 0 && (hi^l.Hi)&l.Mask() == 0 }

// Overlaps reports whether the two locators have an address in common.
func (l Locator) Overlaps(o Locator) bool {
	return l.Bits != 0 && o.Bits != 0 && (l.Hi^o.Hi)&l.Mask()&o.Mask() == 0
}

// Prefix returns the locator as a prefix, which is invalid for the zero Locator.
func (l Locator) Prefix() netip.Prefix {
	if l.Bits == 0 {
		return netip.Prefix{}
	}
	return netip.PrefixFrom(packet.IP{Hi: l.Hi}.Addr(), int(l.Bits))
}

func (l Locator) String() string { return l.Prefix().String() }

// SID is an SRv6 segment identifier: an IPv6 address in a locator, in network byte order.
type SID [16]byte

// NewSID returns the SID in locator l for a function, a network ID and an argument. It uses only the low 24
// bits of network and arg.
func NewSID(l Locator, function uint16, network, arg uint32) SID {
	var s SID
	binary.BigEndian.PutUint64(s[:8], l.Hi)
	binary.BigEndian.PutUint64(s[8:], sidLow(function, network, arg))
	return s
}

func sidLow(function uint16, network, arg uint32) uint64 {
	return uint64(function)<<48 | uint64(network&MaxNetwork)<<24 | uint64(arg&MaxSegment)
}

// Addr returns the SID as an IP address.
func (s SID) Addr() netip.Addr { return netip.AddrFrom16(s) }

// Hi returns the top 64 bits of the SID, which hold the locator padded with zeros.
func (s *SID) Hi() uint64 { return binary.BigEndian.Uint64(s[:8]) }

func (s SID) String() string { return s.Addr().String() }
