// SPDX-License-Identifier: Apache-2.0

// Package gro merges consecutive segments of a TCP stream into one packet, so that the receiver's network
// stack runs once for all of them.
//
// Segments from a native uplink, or from a port with native XDP, arrive one by one. For each one the kernel would run the
// receiver's TCP stack on the worker's CPU, which would be most of a stream's cost. The kernel's own GRO in the pod does not
// help, because a veth delivers each frame at once, so no batch forms. Threaded NAPI in the pod makes a stream slower on a
// busy machine.
//
// It follows the rule of the kernel's generic receive offload (net/ipv4/tcp_offload.c): splitting the packet
// again must yield exactly the original frames. It never merges frames with a VLAN tag, IP options, extension
// headers or a wrong checksum, and never modifies a frame. A Packet must be used by only one goroutine.
//
// A pod's kernel cuts the TCP inside its own tunnel into segments. If they arrived one by one, the receiver would run
// its TCP stack for each, and acknowledge every second one.
//
// A virtio header cannot describe TCP inside a tunnel. So the VXLAN or Geneve datagrams of such a stream become a UDP
// packet of many datagrams, which the receiver's kernel cuts again and handles in one batch. If they had no UDP
// checksum, they then have a correct one.
//
// The package also joins the segments that another node has cut from one packet; see [Packet.Batch].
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
	// minBatchFrame is the length of a UDP datagram with one byte over IPv4.
	minBatchFrame = l3 + packet.IPv4MinLen + udpLen + 1

	maxLen = 65535 // the maximum length of a merged packet with its Ethernet header, below the kernel's GSO_LEGACY_MAX_SIZE
	// maxPieces is the maximum number of buffers in a merged packet. It is enough for a packet of maxLen
	// bytes that is merged from frames of only MinFrame bytes.
	maxPieces = 192
	// maxDatagrams is the maximum number of datagrams in a UDP packet (UDP_MAX_SEGMENTS in older kernels).
	maxDatagrams = 64

	l3         = packet.EthernetLen
	tcpLen     = 20
	udpLen     = 8
	maxHeaders = l3 + packet.IPv6Len + 60
	vnetLen    = xsk.VirtioHeaderLen

	flagPSH = 0x08
	flagACK = 0x10
	flagECE = 0x40
)

// Packet holds the TCP segments merged so far. The zero value is an empty packet. Its methods do not
// allocate.
type Packet struct {
	// Tunnels allows the merging of TCP segments inside VXLAN and Geneve. Reset does not change it.
	Tunnels bool
	// Batch is for the segments of a packet that another node has cut. They may be short, and of any UDP flow. Their
	// checksums are not verified, because that node has just computed them. Reset does not change it.
	Batch bool

	proto    uint8                      // TCP or UDP
	gathered [maxHeaders]byte           // the headers of a frame whose first buffer is too short for them
	head     [vnetLen + maxHeaders]byte // the virtio_net_hdr, followed by the headers of the first segment
	partsBuf [maxPieces][]byte
	parts    [][]byte // the buffers of the merged packet: the headers, then each segment's payload
	l4, data int      // the offsets of the transport header and of the payload in each frame
	size     int      // the payload length of the first segment
	payload  int      // the total payload length of all segments
	segments int
	pushed   byte // the TCP PSH flag of the segment that was added last
	keptLen  int  // the number of bytes in kept
	kept     [maxLen]byte
}

// Reset empties the packet.
func (p *Packet) Reset() {
	p.segments = 0
	p.payload = 0
	p.pushed = 0
	p.keptLen = 0
	p.parts = p.parts[:0]
}

// Segments returns how many frames were added.
func (p *Packet) Segments() int { return p.segments }

// IsTCP reports whether the merged packet is TCP, and not UDP.
func (p *Packet) IsTCP() bool { return p.proto == packet.ProtoTCP }

// Add appends a frame to the merged packet, if the frame can begin or continue that packet. It reports
// whether it did. A frame consists of one or more buffers. Unless p is a Batch, each buffer except the last must have
// an even length, and the first must hold the headers. The packet refers to these buffers until Keep or Reset is called.
func (p *Packet) Add(frame [][]byte) bool {
	n := 0
	for _, piece := range frame {
		n += len(piece)
	}
	if n < minBatchFrame {
		return false
	}
	b := frame[0]
	if p.Batch && len(b) < min(n, maxHeaders) {
		b = p.gathered[:packet.Gather(p.gathered[:], frame)]
	}
	if p.segments == 0 && !p.begin(b, n) {
		return false
	}
	ended := p.pushed != 0 || p.payload != p.segments*p.size
	if ended || len(b) < p.data || n <= p.data || n > p.data+p.size {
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
	t, got := want[p.l4:], b[p.l4:]
	pushed := byte(0)
	if p.proto == packet.ProtoTCP {
		pushed = got[13] & flagPSH
		binary.BigEndian.PutUint32(t[4:], binary.BigEndian.Uint32(t[4:])+uint32(p.payload))
		t[13] |= pushed
	} else if p.segments == maxDatagrams || (!p.Batch && !packet.IsTCP(b)) {
		return false
	}
	copy(p.checksum(want), p.checksum(b))
	if !bytes.Equal(want, b[:p.data]) {
		return false
	}
	// Verify each segment's checksum now, because the receiving network stack does not verify the
	// checksum of a merged packet.
	if !p.Batch && !p.hasRightChecksum(frame, pseudo) {
		return false
	}
	p.parts = packet.AppendFrom(p.parts, frame, p.data)
	p.segments = p.segments + 1
	p.payload = p.payload + n - p.data
	p.pushed = pushed
	return true
}

// Keep copies the payloads so far into p, so that the buffers of their frames may change.
func (p *Packet) Keep() {
	if len(p.parts) < 2 {
		return
	}
	from := 1
	if p.keptLen > 0 {
		from++
	}
	p.keptLen += packet.Gather(p.kept[p.keptLen:], p.parts[from:])
	p.parts = append(p.parts[:1], p.kept[:p.keptLen])
}

// hasRightChecksum reports whether the transport checksum of a frame is correct, given the sum of its pseudo-header. A
// UDP datagram over IPv4 needs none. Over IPv6 only the receiver knows whether it does (RFC 6936), and it could not
// tell after a merge.
func (p *Packet) hasRightChecksum(frame [][]byte, pseudo uint64) bool {
	t := frame[0][p.l4:]
	if p.proto == packet.ProtoUDP && packet.UDP(t).Checksum() == 0 {
		return p.isIPv4()
	}
	sum := packet.Add(pseudo, packet.Sum(t))
	for _, piece := range frame[1:] {
		sum = packet.Add(sum, packet.Sum(piece))
	}
	return packet.Fold(sum) == 0xffff
}

// checksum returns the transport checksum in the headers of a frame.
func (p *Packet) checksum(headers []byte) []byte {
	if p.proto == packet.ProtoUDP {
		return headers[p.l4+6:][:2]
	}
	return headers[p.l4+16:][:2]
}

// begin copies the headers of the first frame, which has n bytes and starts with b. It reports whether the
// frame can begin a packet.
func (p *Packet) begin(b []byte, n int) bool {
	if len(b) < MinFrame && !p.Batch {
		return false
	}
	const dontFragment = 0x4000
	switch ip, etherType := b[l3:], binary.BigEndian.Uint16(b[l3-2:]); {
	case etherType == packet.EtherTypeIPv4 && ip[0] == 0x45 && binary.BigEndian.Uint16(ip[6:])&^dontFragment == 0:
		p.l4, p.proto = l3+packet.IPv4MinLen, ip[9]
	case etherType == packet.EtherTypeIPv6 && ip[0]>>4 == 6:
		p.l4, p.proto = l3+packet.IPv6Len, ip[6]
	default:
		return false
	}
	switch t := b[min(p.l4, len(b)):]; {
	case p.proto == packet.ProtoTCP && len(t) >= tcpLen && t[12]>>4*4 >= tcpLen && t[13]&^flagECE == flagACK:
		p.data = p.l4 + int(t[12]>>4)*4
	case p.proto == packet.ProtoUDP && (p.Batch || (p.Tunnels && packet.IsTCP(b))):
		p.data = p.l4 + udpLen
	default:
		return false
	}
	p.size = n - p.data
	p.parts = append(p.partsBuf[:0], p.head[:vnetLen+p.data])
	copy(p.headers(), b)
	return true
}

func (p *Packet) headers() []byte { return p.head[vnetLen:][:p.data] }
func (p *Packet) isIPv4() bool    { return p.l4 == l3+packet.IPv4MinLen }

// setLength rewrites a copy of the first segment's headers into the headers that a later segment must
// have. That segment's frame is n bytes long, and the argument "later" is the number of segments that precede
// it. setLength returns the checksum of the pseudo-header.
func (p *Packet) setLength(headers []byte, n, later int) uint64 {
	if p.proto == packet.ProtoUDP {
		binary.BigEndian.PutUint16(headers[p.l4+4:], uint16(n-p.l4))
	}
	if p.isIPv4() {
		h := packet.IPv4(headers[l3:])
		binary.BigEndian.PutUint16(h[2:], uint16(n-l3))
		binary.BigEndian.PutUint16(h[4:], binary.BigEndian.Uint16(h[4:])+uint16(later))
		h.SetChecksum(0)
		h.SetChecksum(h.ComputeChecksum())
		return packet.PseudoHeader4(h.Source().V4(), h.Destination().V4(), p.proto, n-p.l4)
	}
	h := packet.IPv6(headers[l3:])
	binary.BigEndian.PutUint16(h[4:], uint16(n-p.l4))
	return packet.PseudoHeader6(h.Source(), h.Destination(), p.proto, n-p.l4)
}

// Finish returns the buffers of the merged packet, which must not be empty. The first buffer
// holds a virtio_net_hdr (virtio 1.2 section 5.1.6) and all headers. Call Reset before the next Add.
func (p *Packet) Finish() [][]byte {
	headers := p.headers()
	binary.BigEndian.PutUint16(p.checksum(headers), packet.Fold(p.setLength(headers, p.data+p.payload, 0)))
	h := (*offload.Header)(p.head[:])
	if p.proto == packet.ProtoUDP {
		h.SetUDP(p.l4, p.size)
		return p.parts
	}
	headers[p.l4+13] |= p.pushed
	h.SetTCP(p.isIPv4(), p.l4, p.data, p.size)
	return p.parts
}
