// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/xsk"
)

// The kernel divides one message into at most maxSegments datagrams (UDP_MAX_SEGMENTS before Linux 6.9), which
// together have at most maxPayload bytes.
const (
	maxSegments = 64
	maxPayload  = 1<<16 - 1 - 20 - 8
)

// Sender collects SRv6 packets, seals them, and sends them with few system calls.
type Sender struct {
	// Number is the sender in the streams of package esp. No other goroutine of the node may have it.
	Number int

	packets []outgoing
	parts   [][]byte
	results []unix.Errno
	// queues lists, for each source port, the indexes of the packets that leave from it.
	queues [SourcePorts][]int

	writer   xsk.DatagramWriter
	messages []xsk.Datagram
	counts   []int // the number of packets in each message
	pieces   [][]byte
	sealed   []byte // the datagrams of the source port that is being sent
}

// outgoing is a packet that waits in a Sender. Its bytes are Sender.parts[first:end].
type outgoing struct {
	from       netip.Addr
	to         netip.AddrPort
	session    *esp.Session
	first, end int
	at, size   int // once it is sealed, its datagram is Sender.sealed[at:at+size]
	tos        byte
}

// Add queues an SRv6 packet, of which start has at least the IPv6 header. The bytes must not change until
// Flush has returned. If from is zero, the kernel chooses the source address. All packets for one destination
// must have the same from.
func (s *Sender) Add(from netip.Addr, to netip.AddrPort, session *esp.Session, start []byte) {
	result := unix.EDESTADDRREQ
	if to.IsValid() && session == nil {
		result = unix.ENOKEY
	} else if to.IsValid() {
		q := &s.queues[start[flowByte]%SourcePorts]
		*q = append(*q, len(s.packets))
		result = 0
	}
	s.results = append(s.results, result)
	s.packets = append(s.packets, outgoing{from: from, to: to, session: session, first: len(s.parts), tos: trafficClass(start)})
	s.Extend(start)
}

// Extend appends more bytes to the packet that was added last.
func (s *Sender) Extend(part []byte) {
	s.parts = append(s.parts, part)
	s.packets[len(s.packets)-1].end = len(s.parts)
}

// Flush sends the queued packets, and keeps the order within each flow. It returns one result for each packet,
// which is valid until the next Add. The result is 0 if the kernel accepted the packet. Otherwise it is the
// kernel's error, such as EMSGSIZE, or EDESTADDRREQ if the packet has no address, or ENOKEY if it has no session.
func (s *Sender) Flush(sockets *Sockets) []unix.Errno {
	for lane := range s.queues {
		if q := s.queues[lane]; len(q) > 0 {
			s.send(sockets.Send[lane], s.seal(lane, q))
			s.queues[lane] = q[:0]
		}
	}
	results := s.results
	clear(s.packets) // an ended session must not stay in memory
	s.packets = s.packets[:0]
	s.parts = s.parts[:0]
	s.results = s.results[:0]
	return results
}

// seal writes the datagrams of a lane into s.sealed, one after the other. It returns the queue without the packets
// that could not be sealed.
func (s *Sender) seal(lane int, queue []int) []int {
	s.sealed = s.sealed[:0]
	kept := queue[:0]
	for _, i := range queue {
		var ok bool
		p := &s.packets[i]
		p.at = len(s.sealed)
		s.sealed, ok = p.session.Seal(s.sealed, s.Number, lane, s.parts[p.first:p.end])
		if ok {
			p.size = len(s.sealed) - p.at
			kept = append(kept, i)
		} else {
			s.results[i] = unix.ENOKEY
		}
	}
	return kept
}

func (s *Sender) fail(queue []int, errno unix.Errno) {
	for _, i := range queue {
		s.results[i] = errno
	}
}

// send sends the packets in queue on one socket.
//
// The kernel refuses a message of several packets if the route uses IPsec, if the packets are too long, and on
// older kernels if the device cannot compute checksums (udp_send_skb in net/ipv4/udp.c). send then tries each
// of these packets alone. It does not remember the refusal, because the failed call costs little compared to
// the single packets.
func (s *Sender) send(fd int, queue []int) {
	for len(queue) > 0 {
		s.pack(queue, maxSegments)
		done, refused, errno := s.write(fd)
		if refused == 1 {
			s.fail(queue[done:done+1], errno)
		} else if refused > 1 {
			s.sendSingly(fd, queue[done:done+refused])
		}
		queue = queue[done+refused:]
	}
}

func (s *Sender) sendSingly(fd int, queue []int) {
	for len(queue) > 0 {
		s.pack(queue, 1)
		done, refused, errno := s.write(fd)
		s.fail(queue[done:done+refused], errno)
		queue = queue[done+refused:]
	}
}

// write passes s.messages to the kernel until it refuses one. It returns the number of packets that were sent,
// and the number of packets in the refused message with the kernel's error.
func (s *Sender) write(fd int) (done, refused int, errno unix.Errno) {
	for i := 0; i < len(s.messages); {
		n, errno := s.writer.Send(fd, s.messages[i:])
		if errno != 0 {
			return done, s.counts[i], errno
		}
		for ; n > 0; n, i = n-1, i+1 {
			done += s.counts[i]
		}
	}
	return done, 0, 0
}

// maxMessages is the maximum number of messages in one system call. It limits the work that send repeats after
// the kernel has refused a message.
const maxMessages = 32

// pack fills s.messages from the start of queue, with at most limit packets in each message.
func (s *Sender) pack(queue []int, limit int) {
	s.messages = s.messages[:0]
	s.counts = s.counts[:0]
	s.pieces = s.pieces[:0]
	for len(queue) > 0 && len(s.messages) < maxMessages {
		n := s.series(queue[:min(len(queue), limit)])
		start := len(s.pieces)
		first, last := &s.packets[queue[0]], &s.packets[queue[n-1]]
		s.pieces = append(s.pieces, s.sealed[first.at:last.at+last.size])
		m := xsk.Datagram{From: first.from, To: first.to, TOS: first.tos, Pieces: s.pieces[start:]}
		if n > 1 {
			m.Segment = first.size
		}
		s.messages = append(s.messages, m)
		s.counts = append(s.counts, n)
		queue = queue[n:]
	}
}

// series returns how many packets from the start of queue can share one message. They need the same address,
// DSCP, ECN and length, except that the last may be shorter.
func (s *Sender) series(queue []int) int {
	first := &s.packets[queue[0]]
	total := first.size
	for n := 1; n < len(queue); n++ {
		p := &s.packets[queue[n]]
		total += p.size
		if p.to != first.to || p.tos != first.tos || p.size > first.size || total > maxPayload {
			return n
		}
		if p.size < first.size {
			return n + 1
		}
	}
	return len(queue)
}

// SendOne sends one datagram from the source port of lane 0, and returns the kernel's error or 0. Unlike a Sender, it
// allocates.
func (s *Sockets) SendOne(from netip.Addr, to netip.AddrPort, payload []byte) unix.Errno {
	_, errno := new(xsk.DatagramWriter).Send(s.Send[0], []xsk.Datagram{{From: from, To: to, Pieces: [][]byte{payload}}})
	return errno
}
