// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

const (
	// GARPLen, NALen and ProbeLen are the buffer sizes that the Build functions need, without VLAN tags,
	// padding and FCS.
	GARPLen  = packet.EthernetLen + arpLen
	NALen    = packet.EthernetLen + packet.IPv6Len + naLen
	ProbeLen = NALen
)

// BuildGARP writes a gratuitous ARP to dst, which announces that ip is at mac. It returns the frame's length,
// or 0 if dst is shorter than GARPLen or ip is not IPv4.
//
// The frame is a broadcast request with ip as both sender and target (RFC 5227 section 2.3). A request
// updates a cache as a reply does (RFC 826), and some hosts ignore unexpected replies (RFC 5227 section 3).
func BuildGARP(dst []byte, ip packet.IP, mac packet.MAC) int {
	if len(dst) < GARPLen || !ip.Is4() {
		return 0
	}
	putEther(dst, packet.Broadcast, mac, packet.EtherTypeARP)
	putARP(dst[packet.EthernetLen:], 1, mac, ip.V4(), packet.MAC{}, ip.V4())
	return GARPLen
}

// RARPLen is the length of the frame that [BuildRARP] writes, which is the minimum of Ethernet without the FCS.
const RARPLen = 60

// BuildRARP writes a broadcast RARP request from mac to dst (RFC 903), as hypervisors do after a migration. It
// teaches the switches where mac is, and changes no host's cache. It returns the frame's length, or 0 if dst is
// shorter than RARPLen.
func BuildRARP(dst []byte, mac packet.MAC) int {
	const requestReverse = 3
	if len(dst) < RARPLen {
		return 0
	}
	clear(dst[:RARPLen])
	putEther(dst, packet.Broadcast, mac, packet.EtherTypeRARP)
	putARP(dst[packet.EthernetLen:], requestReverse, mac, 0, mac, 0)
	return RARPLen
}

// BuildUnsolicitedNA writes a Neighbor Advertisement for all nodes to dst, which announces that ip is at mac.
// It returns the frame's length, or 0 if dst is shorter than NALen or ip is not IPv6. The Override flag is
// set, so that hosts replace their cached MAC (RFC 4861 section 7.2.6).
func BuildUnsolicitedNA(dst []byte, ip packet.IP, mac packet.MAC, router bool) int {
	if len(dst) < NALen || ip.Is4() {
		return 0
	}
	flags := byte(flagOverride)
	if router {
		flags |= flagRouter
	}
	putEther(dst, allNodesMAC(), mac, packet.EtherTypeIPv6)
	putND(dst[packet.EthernetLen:], icmpNA, flags, ip, allNodes, ip, optTLLAO, mac)
	return NALen
}

// Prober holds the source addresses and VLAN tags of a probe that [BuildProbe] writes.
type Prober struct {
	// MAC is the network's gateway MAC, or model.ReservedMAC.
	MAC packet.MAC
	// IP is the sender's address; see [Senders]. For an IPv6 target it may be zero.
	IP packet.IP
	// Tags are the VLAN tags that the probed host uses.
	Tags packet.Tags
}

// BuildProbe writes a unicast frame to dst that asks the host at mac whether it still has ip. It returns the
// frame's length, or 0 if dst is shorter than ProbeLen plus the tags.
//
// For IPv4 it is an ARP request from p.IP. BuildProbe returns 0 if that is not an IPv4 address, because a host that
// is checking its own address sees a request from 0.0.0.0 as a conflict (RFC 5227 section 2.1.1).
//
// For IPv6 it is a Neighbor Solicitation from the gateway's address, or else from the link-local address of
// p.MAC. The source is never ::, which would be duplicate address detection and could make the host give up
// its address (RFC 4862 section 5.4.3).
//
// Neither 0.0.0.0 nor :: is ever safe, because picot cannot foresee when a host begins to check its address.
func BuildProbe(dst []byte, p Prober, ip packet.IP, mac packet.MAC) int {
	tags := p.Tags.Len()
	if len(dst) < ProbeLen+tags || (ip.Is4() && !p.IP.Is4()) {
		return 0
	}
	return insertTags(dst, p.Tags, buildProbe(dst[tags:], p, ip, mac))
}

// BuildDefence writes the answer to an ARP probe or to duplicate address detection, by which the host at "to" has
// checked ip (rules A4 and N7). It returns the frame's length, or 0 if dst is shorter than NALen plus the tags.
func BuildDefence(dst []byte, ip packet.IP, owner, to packet.MAC, router bool, tags packet.Tags) int {
	if len(dst) < NALen+tags.Len() {
		return 0
	}
	b := dst[tags.Len():]
	if !ip.Is4() {
		return insertTags(dst, tags, BuildUnsolicitedNA(b, ip, owner, router))
	}
	putEther(b, to, owner, packet.EtherTypeARP)
	putARP(b[packet.EthernetLen:], 2, owner, ip.V4(), to, 0)
	return insertTags(dst, tags, GARPLen)
}

// insertTags adds VLAN tags to the frame of n bytes that begins at dst[tags.Len()], and returns the new length.
func insertTags(dst []byte, tags packet.Tags, n int) int {
	copy(dst, dst[tags.Len():][:packet.EthernetLen-2])
	tags.Put(dst[packet.EthernetLen-2:][:tags.Len()])
	return tags.Len() + n
}

func buildProbe(dst []byte, p Prober, ip packet.IP, mac packet.MAC) int {
	if ip.Is4() {
		putEther(dst, mac, p.MAC, packet.EtherTypeARP)
		putARP(dst[packet.EthernetLen:], 1, p.MAC, p.IP.V4(), packet.MAC{}, ip.V4())
		return GARPLen
	}
	putEther(dst, mac, p.MAC, packet.EtherTypeIPv6)
	putND(dst[packet.EthernetLen:], icmpNS, 0, p.source6(), ip, ip, optSLLAO, p.MAC)
	return ProbeLen
}

func (p Prober) source6() packet.IP {
	if p.IP.Is4() || p.IP.IsUnspecified() {
		return p.MAC.LinkLocal()
	}
	return p.IP
}

func putEther(b []byte, dst, src packet.MAC, etherType uint16) {
	putMAC(b, 0, dst)
	putMAC(b, 6, src)
	binary.BigEndian.PutUint16(b[12:], etherType)
}
