// SPDX-License-Identifier: Apache-2.0

package arpnd

import "picot.dev/picot/internal/packet"

// Op is the kind of an address resolution message.
type Op uint8

const (
	// OpNone marks a frame that is neither ARP, RARP nor Neighbor Discovery.
	OpNone Op = iota
	ARPRequest
	ARPReply
	// ARPOther is an ARP packet with an operation other than 1 and 2.
	ARPOther
	// RARP is a reverse ARP frame (EtherType 0x8035, RFC 903); hypervisors send
	// it when a guest has moved.
	RARP
	// RS, RA, NS, NA and Redirect are the Neighbor Discovery messages with the ICMPv6 types 133 to 137:
	// Router Solicitation, Router Advertisement, Neighbor Solicitation, Neighbor Advertisement and Redirect.
	RS
	RA
	NS
	NA
	Redirect
	numOps
)

var opNames = [numOps]string{
	"none", "arp-request", "arp-reply", "arp-other", "rarp", "rs", "ra", "ns", "na", "redirect",
}

// String returns a short lower-case name that does not change between versions.
func (o Op) String() string { return name(opNames[:], int(o)) }

// Malformed is the reason why an ARP or NDP message is invalid. The zero value, OK, means that the message is valid.
// Each other value has its own drop reason and counter.
type Malformed uint8

const (
	OK Malformed = iota
	// ARPLength is an ARP packet shorter than 28 bytes (RFC 826).
	ARPLength
	// ARPHeader is an ARP packet that is not for IPv4 over Ethernet (RFC 826).
	ARPHeader
	// NDFragment is a Neighbor Discovery message behind a Fragment header (RFC 6980 section 5).
	NDFragment
	// NDHopLimit marks a message whose hop limit is not 255, which means that a router may have forwarded it.
	// This check and the following ones are from RFC 4861 sections 6.1, 7.1 and 8.1.
	NDHopLimit
	// NDLength means that a Neighbor Discovery message is shorter than the minimum length for its message
	// type.
	NDLength
	// NDChecksum is a message with a wrong ICMPv6 checksum.
	NDChecksum
	// NDCode is a message whose ICMPv6 code is not 0.
	NDCode
	// NDSource is a message with a forbidden source address: multicast (RFC 4291 section 2.7), :: in a
	// Neighbor Advertisement, or not link-local in a Router Advertisement or Redirect.
	NDSource
	// NDTargetMulticast is a message whose target is a multicast address.
	NDTargetMulticast
	// NDMapped is a message with an IPv4-mapped address (RFC 4291 section 2.5.5.2). It is refused because the
	// address would match an IPv4 binding.
	NDMapped
	// NDUnspecifiedDest is a Neighbor Solicitation from :: whose destination is not a solicited-node group
	// (RFC 4861 section 7.1.1).
	NDUnspecifiedDest
	// NDUnspecifiedSLLAO is a solicitation from :: that has a source link-layer address option.
	NDUnspecifiedSLLAO
	// NDSolicitedGroup is a multicast Neighbor Advertisement with the Solicited flag (RFC 4861 section
	// 7.1.2).
	NDSolicitedGroup
	// NDTarget marks a Neighbor Solicitation whose target is the unspecified address (::). It also marks a
	// Redirect with an invalid target or destination (RFC 4861 section 8.1).
	NDTarget
	// NDOption is a message with an option that is empty or truncated, or a link-layer address option that is
	// not 8 bytes long (RFC 4861 section 4.6, RFC 2464 section 6).
	NDOption
	numMalformed
)

var malformedNames = [numMalformed]string{
	"ok", "arp_length", "arp_header", "nd_fragment", "nd_hop_limit", "nd_length", "nd_checksum",
	"nd_code", "nd_source", "nd_target_multicast", "nd_mapped", "nd_unspecified_dest",
	"nd_unspecified_sllao", "nd_solicited_group", "nd_target", "nd_option",
}

// NumMalformed is the number of Malformed values, for arrays of counters.
const NumMalformed = int(numMalformed)

// String returns a short lower-case name that does not change between versions.
func (m Malformed) String() string { return name(malformedNames[:], int(m)) }

func name(names []string, i int) string {
	if i < len(names) {
		return names[i]
	}
	return "invalid"
}

// Message is a parsed ARP, RARP or Neighbor Discovery message. An address field is zero if this kind of
// message has no such address.
type Message struct {
	Op Op
	// Unicast is true if the Ethernet destination is a unicast address.
	Unicast bool
	// Probe is true if the sender has no IP address yet: an ARP request from 0.0.0.0 (RFC 5227 section
	// 2.1.1), or a solicitation from ::.
	Probe bool
	// Announcement is true for a gratuitous ARP (RFC 5227 section 2.3) and an unsolicited Neighbor
	// Advertisement (RFC 4861 section 7.2.6).
	Announcement bool
	// HasLLAO is true if the message itself contains SenderMAC: in a link-layer address option, or as ARP's
	// sender hardware address.
	HasLLAO bool
	// ShaMismatch is true if the sender MAC in the message differs from the Ethernet source. It is never set
	// for a Redirect, whose option has the MAC of the next hop.
	ShaMismatch bool
	// Router, Solicited and Override are the flags of a Neighbor Advertisement. Router is also set for a
	// Router Advertisement.
	Router, Solicited, Override bool

	// Target is ARP's target protocol address, or the Target Address of Neighbor Discovery.
	Target packet.IP
	// Sender is ARP's sender protocol address, or the IPv6 source address.
	Sender packet.IP
	// SenderMAC is ARP's sender hardware address, or the MAC in the link-layer address option. Without such
	// an option it is the Ethernet source.
	SenderMAC packet.MAC
	// EtherSrc and EtherDst are the addresses of the frame.
	EtherSrc, EtherDst packet.MAC
}
