// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/binary"

	"picot.dev/picot/internal/packet"
)

// An IPv4 packet without DF that is too long for its path or port is fragmented (RFC 791 section 3.2). The walk
// decides the packet as a whole and only sets Frame.MTU, so all checks hold for each fragment. The worker then cuts
// the packet with a Fragmenter. TFTP, for example, needs this.

// minFragmentMTU is the smallest MTU for which picot fragments. It bounds the number of frames that one packet can
// become, and equals the smallest path MTU that Linux accepts (net.ipv4.route.min_pmtu).
const minFragmentMTU = 552

// These constants describe the IPv4 header (RFC 791 section 3.1).
const (
	ipFragmentField = 6
	ipDontFragment  = 0x4000
	ipMore          = 0x2000
	ipOffset        = 0x1fff
	ipMaxHeader     = 60
	ipMaxLen        = 0xffff
	ipOffsetLen     = 8
	ipOptionCopied  = 0x80
)

// canFragment reports whether the frame b may be cut into IP packets of at most mtu bytes.
func canFragment(b []byte, l *packet.Layout, mtu int) bool {
	if !l.IsIPv4() || mtu < minFragmentMTU {
		return false
	}
	ip := packet.IPv4(b[l.L3:])
	field := binary.BigEndian.Uint16(ip[ipFragmentField:])
	// An offset that overflowed would make a first fragment, whose ports the walk has not checked. New header
	// checksums must not hide a damaged header.
	return field&ipDontFragment == 0 && int(field&ipOffset)*ipOffsetLen+l.L3Len <= ipMaxLen &&
		packet.Fold(packet.Sum(ip[:ip.HeaderLen()])) == 0xffff
}

// fragmentTo marks f to be cut into IP packets of at most mtu bytes, or returns false if that is not allowed.
func (f *Frame) fragmentTo(l *packet.Layout, mtu int) bool {
	if b := f.Bytes(); (b[0]&1 != 0 && !f.isCopy) || !canFragment(b, l, mtu) {
		return false
	}
	f.MTU = uint16(mtu)
	return true
}

// fragmentsOf returns the number of fragments of a packet, and the length of the data in each but the last.
func fragmentsOf(ip packet.IPv4, mtu int) (count, size int) {
	size = (mtu - ip.HeaderLen()) &^ (ipOffsetLen - 1)
	// The last fragment may fill the MTU, because its length need not be a multiple of 8.
	return 1 + (max(ip.TotalLen()-mtu, 0)+size-1)/size, size
}

// Fragmenter cuts a frame whose MTU is set into fragments. It works inside the frame's buffer: the headers of each
// fragment overwrite the end of the previous one. It does not allocate.
type Fragmenter struct {
	rest    Frame // the part that is not cut yet, beginning with the room for its headers
	headers [Headroom + packet.EthernetLen + 2*packet.VLANLen + ipMaxHeader]byte
	// ip and data are the offsets of the IPv4 header and of its payload in each fragment.
	ip, data   int
	left, size int // the number of remaining fragments, and the length of the data in each but the last
}

// Begin starts to cut f, and returns the number of its fragments. The caller must call Next that many times.
func (x *Fragmenter) Begin(f *Frame) int {
	var l packet.Layout
	b, inner := f.Bytes(), 0
	if f.Verdict == Remote && packet.Parse(b, &l) {
		inner = l.L4
	}
	packet.Parse(b[inner:], &l)
	ip := packet.IPv4(b[inner+l.L3:])
	x.ip, x.data = inner+l.L3, inner+l.L3+ip.HeaderLen()
	x.left, x.size = fragmentsOf(ip, int(f.MTU))
	copy(x.headers[:], b[:x.data])
	x.rest = *f
	x.rest.Len = inner + l.End()
	x.rest.MTU = 0
	return x.left
}

// Next returns the next fragment, with the verdict of the whole frame. Its bytes are valid until the next call.
func (x *Fragmenter) Next() Frame {
	f := x.rest
	copy(f.Bytes(), x.headers[:x.data])
	x.left--
	if x.left > 0 {
		f.Len = x.data + x.size
		f.Bytes()[x.ip+ipFragmentField] |= ipMore >> 8
		x.rest.Off = x.rest.Off + x.size
		x.rest.Len = x.rest.Len - x.size
		next := x.headers[x.ip:x.data]
		binary.BigEndian.PutUint16(next[ipFragmentField:], binary.BigEndian.Uint16(next[ipFragmentField:])+uint16(x.size/ipOffsetLen))
		blankUncopied(next[packet.IPv4MinLen:])
	}
	ip := packet.IPv4(f.Bytes()[x.ip:])
	ip.SetTotalLen(len(ip))
	ip.SetChecksum(ip.ComputeChecksum())
	if f.Verdict == Remote {
		packet.IPv6(f.Bytes()[packet.EthernetLen:]).SetPayloadLen(f.Len - packet.EthernetLen - packet.IPv6Len)
	}
	return f
}

// blankUncopied overwrites the IPv4 options that belong only in the first fragment with NOPs, so that all headers
// have the same length. Linux does the same (ip_options_fragment in net/ipv4/ip_options.c).
func blankUncopied(options []byte) {
	for len(options) > 1 && options[0] != optionEnd {
		n := 1
		if options[0] != optionNop {
			n = int(options[1])
			if n < 2 || n > len(options) {
				return
			}
		}
		if options[0]&ipOptionCopied == 0 {
			for i := range n {
				options[i] = optionNop
			}
		}
		options = options[n:]
	}
}
