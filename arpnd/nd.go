// SPDX-License-Identifier: Apache-2.0

package arpnd

import "picot.dev/picot/internal/packet"

const (
	icmpRS       = 133
	icmpNS       = 135
	icmpNA       = 136
	icmpRedirect = 137

	optSLLAO = 1
	optTLLAO = 2
)

// ndTypes describes the five Neighbor Discovery messages. The index is the ICMPv6 type minus 133.
var ndTypes = [5]struct {
	op      Op
	fixed   int  // the length in bytes of this kind of NDP message without its options
	option  byte // the option type in which this kind of NDP message carries a MAC address
	routers bool // true if only routers send this kind of NDP message, so its source must be link-local
}{
	{RS, 8, optSLLAO, false},
	{RA, 16, optSLLAO, true},
	{NS, 24, optSLLAO, false},
	{NA, 24, optTLLAO, false},
	{Redirect, 40, optTLLAO, true},
}

// parseND validates and parses a Neighbor Discovery message whose ICMPv6 header begins at l.L4. The checks
// are those of RFC 4861 sections 6.1.1, 6.1.2, 7.1.1, 7.1.2 and 8.1, and of RFC 6980. Reserved bits and
// unknown options are ignored, as these sections require.
func parseND(frame []byte, l *packet.Layout, m *Message) Malformed {
	t := &ndTypes[frame[l.L4]-icmpRS]
	m.Op = t.op
	if l.Fragment {
		return NDFragment
	}
	ip := frame[l.L3:]
	if ip[7] != 255 {
		return NDHopLimit
	}
	end := l.L3 + l.L3Len
	if end > len(frame) || end-l.L4 < t.fixed {
		return NDLength
	}
	body := frame[l.L4:end]
	src, dst := ip6At(ip[8:]), ip6At(ip[24:])
	if checksum(src, dst, body) != 0 {
		return NDChecksum
	}
	if body[1] != 0 {
		return NDCode
	}
	if src.Is4() {
		return NDMapped
	}
	if src.IsMulticast() || (t.routers && !src.IsLinkLocal6()) {
		return NDSource
	}
	if m.Op == NA && src.IsUnspecified() {
		return NDSource
	}
	if bad := parseTarget(body, dst, m); bad != OK {
		return bad
	}
	if bad := parseOptions(body[t.fixed:], t.option, m); bad != OK {
		return bad
	}
	if src.IsUnspecified() && (m.Op == NS || m.Op == RS) {
		m.Probe = true
		if m.Op == NS && !isSolicitedNode(dst) {
			return NDUnspecifiedDest
		}
		if m.HasLLAO {
			return NDUnspecifiedSLLAO
		}
	}
	m.Sender = src
	return OK
}

// These are the offset of the ICMPv6 header and the frame length of a plain Neighbor Solicitation: one
// without VLAN tags and extension headers, whose only option is the source link-layer address.
const (
	plainICMP = packet.EthernetLen + packet.IPv6Len
	plainLen  = plainICMP + 32
)

// parsePlainNS is a fast path that parses the usual form of a Neighbor Solicitation into m, which must be
// zero. It returns false for any other or invalid frame, and the caller must then use parseND.
func parsePlainNS(frame []byte, l *packet.Layout, m *Message) bool {
	if len(frame) < plainLen || l.L4 != plainICMP || l.L3Len != plainLen-packet.EthernetLen {
		return false
	}
	h := (*[plainLen]byte)(frame)
	src := ip6At(h[22:])
	dst := ip6At(h[38:])
	target := ip6At(h[62:])
	head, option := be64(h[54:]), be64(h[78:])
	switch {
	case h[21] != 255, head>>48 != icmpNS<<8, option != (optSLLAO<<8|1)<<48|be64(h[6:])>>16:
		return false
	case src.Hi == 0, src.Hi>>56 == 0xff, target.Hi == 0, target.Hi>>56 == 0xff:
		// The Neighbor Solicitation's source or target address may be unspecified, IPv4-mapped or multicast.
		// Leave these rare cases to the full parser, parseND.
		return false
	}
	sum := packet.PseudoHeader6(src, dst, packet.ProtoICMPv6, plainLen-plainICMP)
	sum = packet.Add(packet.Add(sum, head), packet.Add(target.Hi, target.Lo))
	if packet.Fold(packet.Add(sum, option)) != 0xffff {
		return false
	}
	setEther(frame, m)
	m.Op, m.HasLLAO = NS, true
	m.Target, m.Sender = target, src
	return true
}

// parseTarget reads the target address and the flags of a Neighbor Discovery message into m. body is the
// ICMPv6 message, and dst its IPv6 destination.
func parseTarget(body []byte, dst packet.IP, m *Message) Malformed {
	switch m.Op {
	case RA:
		m.Router = true
		return OK
	case RS:
		return OK
	case NA:
		m.Router = body[4]&0x80 != 0
		m.Solicited = body[4]&0x40 != 0
		m.Override = body[4]&0x20 != 0
		if m.Solicited && dst.IsMulticast() {
			return NDSolicitedGroup
		}
		m.Announcement = !m.Solicited && !m.Unicast
	}
	m.Target = ip6At(body[8:])
	switch {
	case m.Target.Is4():
		return NDMapped
	case m.Target.IsMulticast():
		return NDTargetMulticast
	case m.Op == NS && m.Target.IsUnspecified(): // no host may have the address :: (RFC 4291 section 2.5.2)
		return NDTarget
	}
	if m.Op == Redirect {
		to := ip6At(body[24:])
		if to.IsMulticast() || (!m.Target.IsLinkLocal6() && m.Target != to) {
			return NDTarget
		}
	}
	return OK
}

// parseOptions validates all options, and reads the first link-layer address option of type want. It sets
// ShaMismatch if any option of that type differs from the Ethernet source.
func parseOptions(b []byte, want byte, m *Message) Malformed {
	for len(b) > 0 {
		if len(b) < 8 {
			return NDOption
		}
		n := int(b[1]) * 8
		if n == 0 || n > len(b) {
			return NDOption
		}
		if b[0] == want {
			if n != 8 {
				return NDOption
			}
			mac := macAt(b, 2)
			if !m.HasLLAO {
				m.SenderMAC = mac
				m.HasLLAO = true
			}
			if mac != m.EtherSrc && m.Op != Redirect {
				m.ShaMismatch = true
			}
		}
		b = b[n:]
	}
	return OK
}

// isSolicitedNode reports whether ip is a solicited-node multicast address, in ff02::1:ff00:0/104 (RFC 4291
// section 2.7.1).
func isSolicitedNode(ip packet.IP) bool {
	return ip.Hi == 0xff02<<48 && ip.Lo>>24 == 0x1ff
}

// checksum computes the ICMPv6 checksum of body (RFC 4443 section 2.3). The result is 0 if body contains a
// correct checksum.
func checksum(src, dst packet.IP, body []byte) uint16 {
	pseudo := packet.PseudoHeader6(src, dst, packet.ProtoICMPv6, len(body))
	return ^packet.Fold(packet.Add(pseudo, packet.Sum(body)))
}
