// SPDX-License-Identifier: Apache-2.0

// Package gro merges consecutive segments of a TCP stream into one packet, so that the receiver's network
// stack runs once for all of them.
//
// It follows the rule of the kernel's generic receive offload (net/ipv4/tcp_offload.c): splitting the packet
// again must yield exactly the original frames. It never merges frames with a VLAN tag, IP options, extension
// headers or a wrong checksum, and never modifies a frame. A Packet must be used by only one goroutine.
package gro

import (
	"bytes"
	"encoding/binary"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

const (
	// MinFrame is the minimum length in bytes of the first frame of a merged packet.
	MinFrame = 512

	maxLen = 65535 // the maximum length of a merged packet with its Ethernet header, below the kernel's GSO_LEGACY_MAX_SIZE
	// maxPieces is the maximum number of buffers in a merged packet. It is enough for a packet of maxLen
	// bytes that is merged from frames of only MinFrame bytes.
	maxPieces  = 192
	l3         = packet.EthernetLen
	tcpLen     = 20
	maxHeaders = l3 + packet.IPv6Len + 60
	vnetLen    = xsk.VirtioHeaderLen

	flagPSH = 0x08
	flagACK = 0x10
	flagECE = 0x40
)

// Packet holds the TCP segments merged so far. The zero value is an empty packet. Its methods do not
// allocate.
type Packet struct {
	head     [vnetLen + maxHeaders]byte // the virtio_net_hdr, followed by the headers of the first segment
	partsBuf [maxPieces][]byte
	parts    [][]byte // the buffers of the merged packet: the headers, then each segment's payload
	l4, data int      // the offsets of the TCP header and of the payload in each frame
	size     int      // the payload length of the first segment
	payload  int      // the total payload length of all segments
	segments int
	pushed   byte // the TCP PSH flag of the segment that was added last
}

// Reset empties the packet.
func (p *Packet) Reset() {
	p.segments = 0
	p.payload = 0
	p.pushed = 0
	p.parts = p.parts[:0]
}

// Segments returns how many frames were added.
func (p *Packet) Segments() int { return p.segments }

// Add appends a frame to the merged packet, if the frame can begin or continue that packet. It reports
// whether it did. A frame consists of one or more buffers, and each buffer except the last must have an even
// length. The packet refers to these buffers until Reset is called.
func (p *Packet) Add(frame [][]byte) bool {
	b, n := frame[0], 0
	for _, piece := range frame {
		n += len(piece)
	}
	if p.segments == 0 && !p.begin(b, n) {
		return false
	}
	ended := p.pushed != 0 || p.payload != p.segments*p.size
	if ended || len(b) <= p.data || n > p.data+p.size {
		return false
	}
	if n+p.payload > maxLen || len(p.parts)+len(frame) > maxPieces {
		return false
	}
	// Merging must be reversible. So build the headers that this frame would get if the merged packet were
	// split again, and compare them with its real headers.
	var room [maxHeaders]byte
	want := room[:copy(room[:], p.headers())]
	pseudo := p.setLength(want, n, p.segments)
	tcp, got := want[p.l4:], b[p.l4:]
	binary.BigEndian.PutUint32(tcp[4:], binary.BigEndian.Uint32(tcp[4:])+uint32(p.payload))
	tcp[13] = tcp[13] | got[13]&flagPSH
	tcp[16] = got[16]
	tcp[17] = got[17]
	if !bytes.Equal(want, b[:p.data]) {
		return false
	}
	// Verify each segment's TCP checksum now, because the receiving network stack does not verify the
	// checksum of a merged packet.
	sum := packet.Add(pseudo, packet.Sum(got))
	for _, piece := range frame[1:] {
		sum = packet.Add(sum, packet.Sum(piece))
	}
	if packet.Fold(sum) != 0xffff {
		return false
	}
	p.parts = append(append(p.parts, b[p.data:]), frame[1:]...)
	p.segments = p.segments + 1
	p.payload = p.payload + n - p.data
	p.pushed = got[13] & flagPSH
	return true
}

// begin copies the headers of the first frame, which has n bytes and starts with b. It reports whether the
// frame can begin a packet.
func (p *Packet) begin(b []byte, n int) bool {
	if len(b) < MinFrame {
		return false
	}
	const dontFragment = 0x4000
	switch ip, etherType := b[l3:], binary.BigEndian.Uint16(b[l3-2:]); {
	case etherType == packet.EtherTypeIPv4 && ip[0] == 0x45 && ip[9] == packet.ProtoTCP && binary.BigEndian.Uint16(ip[6:])&^dontFragment == 0:
		p.l4 = l3 + packet.IPv4MinLen
	case etherType == packet.EtherTypeIPv6 && ip[0]>>4 == 6 && ip[6] == packet.ProtoTCP:
		p.l4 = l3 + packet.IPv6Len
	default:
		return false
	}
	p.data = p.l4 + int(b[p.l4+12]>>4)*4
	p.size = n - p.data
	p.parts = append(p.partsBuf[:0], p.head[:vnetLen+p.data])
	copy(p.headers(), b)
	return p.data >= p.l4+tcpLen && b[p.l4+13]&^flagECE == flagACK
}

func (p *Packet) headers() []byte { return p.head[vnetLen:][:p.data] }
func (p *Packet) isIPv4() bool    { return p.l4 == l3+packet.IPv4MinLen }

// setLength rewrites a copy of the first TCP segment's headers into the headers that a later segment must
// have. That segment's frame is n bytes long, and the argument "later" is the number of segments that precede
// it. setLength returns the checksum of the TCP pseudo-header.
func (p *Packet) setLength(headers []byte, n, later int) uint64 {
	if p.isIPv4() {
		h := packet.IPv4(headers[l3:])
		binary.BigEndian.PutUint16(h[2:], uint16(n-l3))
		binary.BigEndian.PutUint16(h[4:], binary.BigEndian.Uint16(h[4:])+uint16(later))
		h.SetChecksum(0)
		h.SetChecksum(h.ComputeChecksum())
		return packet.PseudoHeader4(h.Source().V4(), h.Destination().V4(), packet.ProtoTCP, n-p.l4)
	}
	h := packet.IPv6(headers[l3:])
	binary.BigEndian.PutUint16(h[4:], uint16(n-p.l4))
	return packet.PseudoHeader6(h.Source(), h.Destination(), packet.ProtoTCP, n-p.l4)
}

// Finish returns the buffers of the merged packet, which must have at least two segments. The first buffer
// holds a virtio_net_hdr (virtio 1.2 section 5.1.6) and all headers. Call Reset before the next Add.
func (p *Packet) Finish() [][]byte {
	headers := p.headers()
	binary.BigEndian.PutUint16(headers[p.l4+16:], packet.Fold(p.setLength(headers, p.data+p.payload, 0)))
	headers[p.l4+13] |= p.pushed
	(*offload.Header)(p.head[:]).SetTCP(p.isIPv4(), p.l4, p.data, p.size)
	return p.parts
}
