// SPDX-License-Identifier: Apache-2.0

// Package fragment lets code that drops frames by choice pass or drop an IP datagram as a whole.
//
// A host keeps an incomplete datagram for 30 s or more, and accepts no fragments from anyone once that memory is full
// (ipfrag_time and ipfrag_high_thresh in the kernel's Documentation/networking/ip-sysctl.rst). So the first fragment
// decides, and a [Table] remembers the outcome for the rest:
//
//	if f, ok := table.Read(frame, sender); ok && f.First {
//		table.Decide(f, decide(frame), now)
//	} else if ok {
//		outcome, known := table.Follow(f, now)
//	}
//
// No fragment is held back. If the outcome is not known, the caller decides a later fragment like any other frame.
package fragment

import (
	"hash/maphash"

	"picot.dev/picot/internal/packet"
)

// unit is the number of bytes in which IP counts the offsets of fragments.
const unit = 8

// Fragment describes a frame that holds a part of an IP datagram. It is valid only for the Table that has read it.
type Fragment struct {
	key    uint64 // the keyed hash of the datagram
	sender uint32 // a hash of the sender
	size   int32  // the length of the fragment's data in units, at least 1
	total  int32  // the length of the datagram in units; 0 unless this is the last fragment

	First bool // true if the fragment has the offset 0
}

// datagram holds all that the fragments of one datagram have in common.
type datagram struct {
	sender   uint64
	from, to packet.IP
	id       uint32
	tags     packet.Tags
	macs     [12]byte
	proto    uint32 // 0 for IPv6, where fragments may differ in their Next Header (RFC 8200 section 4.5)
}

// Read describes an Ethernet frame, or returns false if it holds no fragment. It needs only the beginning of the frame
// (see [packet.ParseFragment]). Call [packet.MayBeFragment] first to save most frames the call.
//
// "sender" must be a value that the frame's source cannot forge, such as its port. The frames of one sender never
// change the outcome for the datagrams of another.
func (t *Table[R]) Read(frame []byte, sender uint64) (Fragment, bool) {
	var l packet.Layout
	if !packet.ParseFragment(frame, &l) {
		return Fragment{}, false
	}
	h := packet.FragmentOf(frame, &l)
	if h.Offset == 0 && !h.More {
		return Fragment{}, false // an atomic fragment is a whole datagram (RFC 6946 section 4)
	}
	d := datagram{
		sender: sender, from: l.Source, to: packet.Destination(frame, &l),
		id: h.ID, tags: packet.TagsOf(frame, &l), macs: [12]byte(frame),
	}
	if l.IsIPv4() {
		d.proto = uint32(l.Proto)
	}
	f := Fragment{
		key:    maphash.Comparable(t.seed, d),
		sender: uint32(packet.Scramble(sender)),
		size:   int32(max((h.Len+unit-1)/unit, 1)),
		First:  h.Offset == 0,
	}
	if !h.More {
		f.total = int32(h.Offset/unit) + f.size
	}
	return f, true
}

// At returns the fragment for a separate decision about the same datagram, such as that for one of several receivers.
func (f Fragment) At(place uint64) Fragment {
	f.key = packet.Scramble(f.key + packet.Scramble(place))
	return f
}

// SameDatagram reports whether two fragments have the same sender, addresses and Identification.
func (f Fragment) SameDatagram(g Fragment) bool { return f.key == g.key }
