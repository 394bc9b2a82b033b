// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// Outer holds the fields that [Decap] read from the outer headers. If Decap fails, only the fields that it
// read before the failure are valid.
type Outer struct {
	Src, Dst  SID
	Inner     int    // the offset of the inner Ethernet header in the frame
	End       int    // the offset of the end of the inner frame, according to the outer payload length
	FlowLabel uint32 // the 20-bit outer flow label
	// Pointer is the offset of the field that made Decap fail, counted from the outer IPv6 header. It is set
	// if Decap returns SegmentsLeft, Option or UpperLayer.
	Pointer    uint32
	Report     bool   // true if the packet has an unknown IPv6 option that requires an ICMPv6 Parameter Problem
	Network    uint32 // the 24-bit network ID in the destination SID
	Arg        uint32 // the sending endpoint's segment, from the last 24 bits of the destination SID
	Function   uint16
	NextHeader byte // the protocol number of the header that follows the outer extension headers
	TOS        byte // the Traffic Class byte of the outer IPv6 header
}

// Reason is the result of Decap: OK, or the cause for which a frame cannot be decapsulated.
type Reason uint8

const (
	OK              Reason = iota
	Runt                   // the frame is shorter than the outer Ethernet and IPv6 headers
	NotIPv6                // the outer EtherType is not IPv6, or the frame has a VLAN tag
	BadVersion             // the outer IP version is not 6
	BadLength              // the outer payload length exceeds the frame
	NotOurs                // the outer destination address is outside this node's locator
	SIDBits                // the destination SID has bits set between the end of the locator and bit 64
	FunctionUnknown        // the destination SID's function is not End.DT2U; ICMPv6 packets may also use function 0
	HeaderCut              // an extension header extends beyond the packet
	SegmentsLeft           // a Routing header has segments left, although this node must be the last segment
	Option                 // the packet has an unknown option that must not be skipped (RFC 8200 section 4.2)
	UpperLayer             // the outer packet's payload is not Ethernet (next header 143)
	InnerRunt              // the outer packet's payload is shorter than an Ethernet header
	ICMP                   // the packet is an ICMPv6 message to a SID of this node, which the caller may answer
	NumReasons
)

var reasonNames = [NumReasons]string{
	"ok", "runt", "not-ipv6", "bad-version", "bad-length", "not-ours", "sid-bits", "function-unknown",
	"header-cut", "segments-left", "option", "upper-layer", "inner-runt", "icmp",
}

// String returns the reason's name.
func (r Reason) String() string {
	if r < NumReasons {
		return reasonNames[r]
	}
	return "unknown"
}

// Decap checks a frame's outer headers against this node's locator and End.DT2U function, and fills o. If it
// returns OK, the inner frame is frame[o.Inner:o.End]. The caller must still check that the source node and
// the network are known.
//
// Decap processes extension headers according to RFC 8200 section 4. It skips any Routing header whose
// Segments Left is 0, without checking Last Entry or TLVs (RFC 8754 section 4.3.1.1). It does not reassemble
// fragments, and returns [UpperLayer] for them. As a final destination, it ignores the hop limit (RFC 8200
// section 3).
func Decap(frame []byte, self Locator, function uint16, o *Outer) Reason {
	if len(frame) < BaseOverhead {
		return Runt
	}
	h := (*[BaseOverhead]byte)(frame)
	if binary.BigEndian.Uint16(h[12:]) != packet.EtherTypeIPv6 {
		return NotIPv6
	}
	first := binary.BigEndian.Uint64(h[14:])
	if first>>60 != 6 {
		return BadVersion
	}
	end := BaseOverhead + int(first>>16&0xffff)
	if end > len(frame) {
		return BadLength
	}
	hi := binary.BigEndian.Uint64(h[38:])
	lo := binary.BigEndian.Uint64(h[46:])
	// Assign the fields of the Outer struct one by one. A struct literal would be slower, because the
	// compiler would build it on the stack and then copy it.
	o.Src = SID(h[22:38])
	o.Dst = SID(h[38:54])
	o.Inner = BaseOverhead
	o.End = end
	o.Pointer = 0
	o.Report = false
	o.Function = uint16(lo >> 48)
	o.Network = uint32(lo >> 24 & MaxNetwork)
	o.Arg = uint32(lo & MaxSegment)
	o.NextHeader = byte(first >> 8)
	o.TOS = byte(first >> 52)
	o.FlowLabel = uint32(first >> 32 & 0xfffff)
	if hi != self.Hi || self.Bits == 0 {
		if self.Contains(hi) {
			return SIDBits
		}
		return NotOurs
	}
	if o.NextHeader != packet.ProtoEthernet {
		c := walkChain(frame[packet.EthernetLen:end])
		o.NextHeader = c.next
		o.Inner = packet.EthernetLen + c.at
		o.Pointer = uint32(c.pointer)
		o.Report = c.report
		if c.reason != OK {
			return c.reason
		}
	}
	if o.NextHeader == packet.ProtoICMPv6 && (o.Function == function || o.Function == 0) {
		return ICMP
	}
	if o.Function != function || function == 0 {
		return FunctionUnknown
	}
	if o.NextHeader != packet.ProtoEthernet {
		o.Pointer = uint32(o.Inner - packet.EthernetLen)
		return UpperLayer
	}
	if o.End-o.Inner < packet.EthernetLen {
		return InnerRunt
	}
	return OK
}
