// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/packet"
)

// Raw sockets receive the ICMP errors about long UDP packets. IP_RECVERR on the sockets that send would not do,
// because each error, forged or not, would then make the next send call fail.

// maxTooBig is the maximum number of messages of one family that TooBig reads. The kernel drops the rest of a flood.
const maxTooBig = 256

// TooBig implements [Kernel]. Its first call opens the sockets, so the calling thread must be in k's network
// namespace. If that fails, the next call tries again.
func (k *Netlink) TooBig() map[netip.AddrPort]bool {
	found, b := map[netip.AddrPort]bool{}, make([]byte, 128)
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		fd, open := k.icmp[family]
		if !open {
			if fd, err := openICMP(family); err == nil {
				k.icmp[family] = fd
			}
			continue
		}
		for range maxTooBig {
			n, err := unix.Read(fd, b)
			if err != nil {
				break
			}
			if to, ok := quotedDestination(family, b[:n]); ok {
				found[to] = true
			}
		}
	}
	return found
}

// openICMP opens a socket that receives only ICMP Destination Unreachable, or only ICMPv6 Packet Too Big.
func openICMP(family int) (int, error) {
	const icmpFilter, unreachable = 1, 3 // ICMP_FILTER and ICMP_DEST_UNREACH of linux/icmp.h
	protocol := unix.IPPROTO_ICMPV6
	if family == unix.AF_INET {
		protocol = unix.IPPROTO_ICMP
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return -1, err
	}
	// In both filters, a set bit blocks a type.
	if family == unix.AF_INET {
		err = unix.SetsockoptInt(fd, unix.SOL_RAW, icmpFilter, ^(1 << unreachable))
	} else {
		const all = ^uint32(0)
		filter := unix.ICMPv6Filter{Data: [8]uint32{all &^ (1 << packet.ICMPv6PacketTooBig), all, all, all, all, all, all, all}}
		err = unix.SetsockoptICMPv6Filter(fd, unix.SOL_ICMPV6, unix.ICMPV6_FILTER, &filter)
	}
	if err != nil {
		_ = unix.Close(fd)
	}
	return fd, err
}

// quotedDestination returns the destination of the UDP packet that a message from openICMP's socket calls too long.
// It expects IP headers without options.
func quotedDestination(family int, b []byte) (_ netip.AddrPort, ok bool) {
	const (
		icmpLen             = 8
		portsLen            = 4
		fragmentationNeeded = 4
	)
	if family == unix.AF_INET6 {
		if len(b) < icmpLen+packet.IPv6Len+portsLen {
			return netip.AddrPort{}, false
		}
		q := b[icmpLen:]
		return netip.AddrPortFrom(netip.AddrFrom16([16]byte(q[24:])), binary.BigEndian.Uint16(q[packet.IPv6Len+2:])), q[6] == packet.ProtoUDP
	}
	// A raw IPv4 socket also delivers the error's own IP header.
	if len(b) < 2*packet.IPv4MinLen+icmpLen+portsLen || b[packet.IPv4MinLen+1] != fragmentationNeeded {
		return netip.AddrPort{}, false
	}
	q := b[packet.IPv4MinLen+icmpLen:]
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(q[16:])), binary.BigEndian.Uint16(q[packet.IPv4MinLen+2:])), q[9] == packet.ProtoUDP
}
