// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// TCP is a view of a TCP segment, starting at its header (RFC 9293 section 3.1).
type TCP []byte

func (b TCP) Valid() bool          { return len(b) >= 20 && b.HeaderLen() >= 20 && b.HeaderLen() <= len(b) }
func (b TCP) HeaderLen() int       { return int(b[12]>>4) * 4 }
func (b TCP) Checksum() uint16     { return binary.BigEndian.Uint16(b[16:18]) }
func (b TCP) SetChecksum(v uint16) { binary.BigEndian.PutUint16(b[16:18], v) }

// UDP is a view of a UDP datagram, starting at its header (RFC 768).
type UDP []byte

func (b UDP) Valid() bool          { return len(b) >= 8 && b.Len() >= 8 && b.Len() <= len(b) }
func (b UDP) Len() int             { return int(binary.BigEndian.Uint16(b[4:6])) }
func (b UDP) Checksum() uint16     { return binary.BigEndian.Uint16(b[6:8]) }
func (b UDP) SetChecksum(v uint16) { binary.BigEndian.PutUint16(b[6:8], v) }

// ICMPv4 is a view of an ICMP message, starting at its type field (RFC 792).
type ICMPv4 []byte

// These are the values of an ICMPv4 message's type field.
const (
	ICMPv4EchoReply    = 0
	ICMPv4Unreachable  = 3
	ICMPv4Redirect     = 5
	ICMPv4Echo         = 8
	ICMPv4RouterAdvert = 9
	ICMPv4TimeExceeded = 11
	ICMPv4ParamProblem = 12
)

func (b ICMPv4) Valid() bool  { return len(b) >= 8 }
func (b ICMPv4) Type() byte   { return b[0] }
func (b ICMPv4) Code() byte   { return b[1] }
func (b ICMPv4) Rest() uint32 { return binary.BigEndian.Uint32(b[4:8]) }

// ICMPv6 is a view of an ICMPv6 message, starting at its type field (RFC 4443).
type ICMPv6 []byte

// These are the values of an ICMPv6 message's type field.
const (
	ICMPv6Unreachable   = 1
	ICMPv6PacketTooBig  = 2
	ICMPv6TimeExceeded  = 3
	ICMPv6ParamProblem  = 4
	ICMPv6Echo          = 128
	ICMPv6EchoReply     = 129
	ICMPv6MLDQuery      = 130
	ICMPv6MLDReport     = 131
	ICMPv6MLDDone       = 132
	ICMPv6RouterSolicit = 133
	ICMPv6RouterAdvert  = 134
	ICMPv6NeighSolicit  = 135
	ICMPv6NeighAdvert   = 136
	ICMPv6Redirect      = 137
	ICMPv6MLDv2Report   = 143
)

func (b ICMPv6) Valid() bool          { return len(b) >= 8 }
func (b ICMPv6) Type() byte           { return b[0] }
func (b ICMPv6) Code() byte           { return b[1] }
func (b ICMPv6) SetType(t, code byte) { b[0], b[1] = t, code }
func (b ICMPv6) SetChecksum(v uint16) { binary.BigEndian.PutUint16(b[2:4], v) }
func (b ICMPv6) Rest() uint32         { return binary.BigEndian.Uint32(b[4:8]) }
func (b ICMPv6) SetRest(v uint32)     { binary.BigEndian.PutUint32(b[4:8], v) }

// IsError reports whether b is an ICMPv6 error message (RFC 4443 section 2.1).
func (b ICMPv6) IsError() bool { return b[0] < 128 }
