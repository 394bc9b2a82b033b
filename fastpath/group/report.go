// SPDX-License-Identifier: Apache-2.0

package group

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// Change is the meaning of a [Record].
type Change uint8

// These are the changes.
const (
	// Join means that the host wants the group.
	Join Change = iota + 1
	// JoinV1 is a Join by IGMPv1. Such a host may take 10 s to answer any query.
	JoinV1
	// Leave means that the host may no longer want the group. Only a query can tell.
	Leave
)

// Record is one statement of a host about a group.
type Record struct {
	Group  packet.IP
	Change Change
}

// These are the types of IGMP messages, and of the records of IGMPv3 and MLDv2 (RFC 3376 section 4.2.12).
const (
	typeQuery    = 0x11
	typeV1Report = 0x12
	typeV2Report = 0x16
	typeV2Leave  = 0x17
	typeV3Report = 0x22

	modeIsInclude   = 1
	modeIsExclude   = 2
	changeToInclude = 3
	changeToExclude = 4
	allowNewSources = 5
	blockOldSources = 6
)

const (
	recordHeaderLen = 4
	addressLen4     = 4
	addressLen6     = 16
)

// Reader yields the records of one report. The zero value has none.
type Reader struct {
	rest       []byte
	left       int    // the number of records that rest should still hold
	only       Change // set for a message of an older version; rest then begins with its group
	addressLen int
}

// Read returns the Reader of a frame that [packet.Parse] has accepted. It has no records unless the frame is a
// whole report or leave message with the right checksum.
func Read(frame []byte, l *packet.Layout) Reader {
	if l.Fragment || l.L4 == 0 || l.L4+headerLen > l.End() {
		return Reader{}
	}
	switch m := frame[l.L4:l.End()]; {
	case l.IsIPv4() && l.Proto == packet.ProtoIGMP && packet.Fold(packet.Sum(m)) == 0xffff:
		return readIGMP(m)
	case l.IsIPv6() && l.Proto == packet.ProtoICMPv6 && sum6(l.Source, packet.IPv6(frame[l.L3:]).Destination(), m) == 0xffff:
		return readMLD(m)
	}
	return Reader{}
}

func sum6(from, to packet.IP, m []byte) uint16 {
	return packet.Fold(packet.Add(packet.PseudoHeader6(from, to, packet.ProtoICMPv6, len(m)), packet.Sum(m)))
}

func readIGMP(m []byte) Reader {
	r := Reader{rest: m[headerLen-addressLen4:], left: 1, addressLen: addressLen4}
	switch m[0] {
	case typeV1Report:
		r.only = JoinV1
	case typeV2Report:
		r.only = Join
	case typeV2Leave:
		r.only = Leave
	case typeV3Report:
		r.rest = m[headerLen:]
		r.left = int(binary.BigEndian.Uint16(m[6:]))
	default:
		return Reader{}
	}
	return r
}

func readMLD(m []byte) Reader {
	r := Reader{rest: m[headerLen:], left: 1, addressLen: addressLen6}
	switch m[0] {
	case packet.ICMPv6MLDReport:
		r.only = Join
	case packet.ICMPv6MLDDone:
		r.only = Leave
	case packet.ICMPv6MLDv2Report:
		r.left = int(binary.BigEndian.Uint16(m[6:]))
	default:
		return Reader{}
	}
	return r
}

// Next returns the next record, or false at the end. It skips records of unknown types and those that name no
// group of the report's address family, and stops at a truncated one.
func (r *Reader) Next() (Record, bool) {
	for r.left > 0 {
		r.left--
		change := r.only
		at := 0
		size := r.addressLen
		if change == 0 {
			if len(r.rest) < recordHeaderLen {
				break
			}
			sources := int(binary.BigEndian.Uint16(r.rest[2:]))
			auxiliaryWords := int(r.rest[1])
			change, at = changeOf(r.rest[0], sources), recordHeaderLen
			size = at + (1+sources)*r.addressLen + 4*auxiliaryWords
		}
		if size > len(r.rest) {
			break
		}
		group := packet.IPFrom4(binary.BigEndian.Uint32(r.rest[at:]))
		if r.addressLen == addressLen6 {
			group = packet.IPFrom16((*[addressLen6]byte)(r.rest[at:]))
		}
		r.rest = r.rest[size:]
		if change != 0 && group.IsMulticast() && group.Is4() == (r.addressLen == addressLen4) {
			return Record{group, change}, true
		}
	}
	r.left = 0
	return Record{}, false
}

// changeOf returns the meaning of a record with the given number of sources, or 0 if it has none.
func changeOf(recordType byte, sources int) Change {
	switch recordType {
	case modeIsExclude, changeToExclude:
		return Join
	case modeIsInclude, changeToInclude:
		if sources == 0 {
			return Leave
		}
		return Join
	case allowNewSources:
		if sources > 0 {
			return Join
		}
	case blockOldSources:
		return Leave
	}
	return 0
}
