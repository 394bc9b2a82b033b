// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"cmp"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/xsk"
)

// The kernel divides one message into at most maxSegments datagrams (UDP_MAX_SEGMENTS before Linux 6.9), which
// together have at most maxPayload bytes.
const (
	maxSegments = 64
	maxPayload  = 1<<16 - 1 - 20 - 8
)

const (
	// minLast is the smallest number of bytes of packets in the last of a message's datagrams.
	minLast = 96
	// sizeStep is the difference between two payloads that ESP's padding cannot hide.
	sizeStep = 4
)

// Path tells a Sender how to reach a node.
type Path struct {
	Node    int        // any number that no other node has
	From    netip.Addr // if it is zero, the kernel chooses the source address
	To      netip.AddrPort
	Session *esp.Session
	Size    int // the number of bytes of SRv6 packets in a full datagram; it must be positive
}

// Sender collects SRv6 packets, packs them into sealed datagrams, and sends those with few system calls.
type Sender struct {
	// Number is the sender in the streams of package esp. No other goroutine of the node may have it.
	Number int

	paths   []Path
	packets []outgoing
	parts   [][]byte
	results []unix.Errno
	// queues lists, for each source port, the indexes of the packets that leave from it.
	queues [SourcePorts][]int

	// These fields are about the source port that is being sent.
	packer    aggfrag.Packer
	datagrams []datagram
	sealed    []byte // the bytes of the datagrams, one after the other

	writer   xsk.DatagramWriter
	messages []xsk.Datagram
	counts   []int // the number of datagrams in each message
	pieces   [][]byte
}

// class is what all packets in a datagram have in common. They need the same ECN field, because a router may mark the
// datagram only if all of them allow that.
type class struct {
	path int // an index in Sender.paths
	ecn  byte
}

// outgoing is a packet that waits in a Sender. Its bytes are Sender.parts[first:end].
type outgoing struct {
	class
	first, end int
}

// datagram is a sealed datagram, whose bytes are Sender.sealed[at:at+size].
type datagram struct {
	class
	at, size int
	packets  []int // the indexes of the packets of which it carries bytes
}

// Add queues an SRv6 packet, of which start has at least the IPv6 header. The bytes must not change until Flush has
// returned.
func (s *Sender) Add(path *Path, start []byte) {
	result := unix.Errno(0)
	switch {
	case !path.To.IsValid():
		result = unix.EDESTADDRREQ
	case path.Session == nil:
		result = unix.ENOKEY
	default:
		q := &s.queues[start[flowByte]%SourcePorts]
		*q = append(*q, len(s.packets))
	}
	if len(s.paths) == 0 || s.paths[len(s.paths)-1] != *path {
		s.paths = append(s.paths, *path)
	}
	s.results = append(s.results, result)
	s.packets = append(s.packets, outgoing{class: class{len(s.paths) - 1, ecnOf(start)}, first: len(s.parts)})
	s.Extend(start)
}

// Extend appends more bytes to the packet that was added last.
func (s *Sender) Extend(part []byte) {
	s.parts = append(s.parts, part)
	s.packets[len(s.packets)-1].end = len(s.parts)
}

// Flush sends the queued packets, and keeps the order within each flow. It returns one result for each packet,
// which is valid until the next Add. The result is 0 if the kernel accepted all its datagrams. Otherwise it is the
// kernel's error, such as EMSGSIZE, or EDESTADDRREQ if the packet has no address, or ENOKEY if it has no session,
// or EINVAL if its length field is wrong.
func (s *Sender) Flush(sockets *Sockets) []unix.Errno {
	for lane := range s.queues {
		if q := s.queues[lane]; len(q) > 0 {
			s.sealLane(lane, q)
			s.send(sockets.Send[lane], s.datagrams)
			s.queues[lane] = q[:0]
		}
	}
	results := s.results
	clear(s.paths) // an ended session must not stay in memory
	s.paths = s.paths[:0]
	s.packets = s.packets[:0]
	s.parts = s.parts[:0]
	s.results = s.results[:0]
	return results
}

// sealLane makes s.datagrams from the packets of one lane.
func (s *Sender) sealLane(lane int, queue []int) {
	s.datagrams = s.datagrams[:0]
	s.sealed = s.sealed[:0]
	if len(s.paths) > 1 {
		node := func(packet int) int { return s.paths[s.packets[packet].path].Node }
		slices.SortStableFunc(queue, func(a, b int) int { return cmp.Compare(node(a), node(b)) })
	}
	for len(queue) > 0 {
		n := 1
		for n < len(queue) && s.same(s.packets[queue[0]].class, s.packets[queue[n]].class) {
			n++
		}
		s.seal(lane, queue[:n])
		queue = queue[n:]
	}
}

// same reports whether two classes are equal. A path is in s.paths twice if other packets came in between.
func (s *Sender) same(a, b class) bool {
	return a == b || (a.ecn == b.ecn && s.paths[a.path] == s.paths[b.path])
}

// seal appends the datagrams for packets of one class to s.datagrams.
func (s *Sender) seal(lane int, packets []int) {
	c := s.packets[packets[0]].class
	path := &s.paths[c.path]
	packets = s.pack(packets)
	for s.packer.More() {
		total, size := nextMessage(s.packer.Len(), path.Size)
		for ; total > 0; total -= size {
			payload, first, end := s.packer.Next(min(size, total))
			at := len(s.sealed)
			sealed, ok := path.Session.Seal(s.sealed, s.Number, lane, payload)
			if !ok {
				s.fail(packets[first:], unix.ENOKEY)
				return
			}
			s.sealed = sealed
			s.datagrams = append(s.datagrams, datagram{c, at, len(sealed) - at, packets[first:end]})
		}
	}
}

// pack fills s.packer, and returns the packets that it has accepted. The result overwrites the argument.
func (s *Sender) pack(packets []int) []int {
	s.packer.Reset()
	accepted := packets[:0]
	for _, i := range packets {
		if s.packer.Add(s.parts[s.packets[i].first:s.packets[i].end]) {
			accepted = append(accepted, i)
		} else {
			s.results[i] = unix.EINVAL
		}
	}
	return accepted
}

// nextMessage returns how many of the waiting bytes of packets the next message takes, and how many of those each of
// its datagrams but the last takes. That size is at most full.
//
// The last of several datagrams is shorter than the others, but not tiny. Some kernels corrupt a message of equal
// datagrams, and a tiny last one crashes the firmware of some cards (Tailscale's issues 19777 and 20994). Test:
// TestLastDatagramOfABatchIsShorterButNotTiny.
func nextMessage(waiting, full int) (total, size int) {
	if waiting <= full {
		return waiting, full
	}
	// One datagram is spare, because a smaller size may need it.
	datagrams := min(maxSegments, maxPayload/esp.SealedLen(aggfrag.HeaderLen+full)) - 1
	total = waiting
	if limit := max(full, datagrams*full-sizeStep); waiting > limit {
		total = min(limit, max(waiting-minLast, minLast))
	}
	for size = full; total > size && size > 2*minLast; size -= sizeStep {
		last := total % size
		if last >= minLast && last <= size-sizeStep {
			break
		}
	}
	return total, size
}

func (s *Sender) fail(packets []int, errno unix.Errno) {
	for _, i := range packets {
		s.results[i] = errno
	}
}

// send sends the datagrams in queue on one socket.
//
// The kernel refuses a message of several datagrams if the route uses IPsec, if the datagrams are too long, and on
// older kernels if the device cannot compute checksums (udp_send_skb in net/ipv4/udp.c). send then tries each
// of these datagrams alone. It does not remember the refusal, because the failed call costs little compared to
// the single datagrams.
func (s *Sender) send(fd int, queue []datagram) {
	for len(queue) > 0 {
		s.makeMessages(queue, maxSegments)
		done, refused, errno := s.write(fd)
		if refused == 1 {
			s.fail(queue[done].packets, errno)
		} else if refused > 1 {
			s.sendSingly(fd, queue[done:done+refused])
		}
		queue = queue[done+refused:]
	}
}

func (s *Sender) sendSingly(fd int, queue []datagram) {
	for len(queue) > 0 {
		s.makeMessages(queue, 1)
		done, refused, errno := s.write(fd)
		if refused > 0 {
			s.fail(queue[done].packets, errno)
		}
		queue = queue[done+refused:]
	}
}

// write passes s.messages to the kernel until it refuses one. It returns the number of datagrams that were sent,
// and the number of datagrams in the refused message with the kernel's error.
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

// makeMessages fills s.messages from the start of queue, with at most limit datagrams in each message.
func (s *Sender) makeMessages(queue []datagram, limit int) {
	s.messages = s.messages[:0]
	s.counts = s.counts[:0]
	s.pieces = s.pieces[:0]
	for len(queue) > 0 && len(s.messages) < maxMessages {
		n := s.series(queue[:min(len(queue), limit)])
		start := len(s.pieces)
		first, last := &queue[0], &queue[n-1]
		path := &s.paths[first.path]
		s.pieces = append(s.pieces, s.sealed[first.at:last.at+last.size])
		// The DSCP stays 0, because a tenant must not choose its class in the underlay. Any pod could otherwise send in
		// the class of the routing protocols, and overtake the packets of other Networks until these fell out of the
		// replay window. Test: TestUDPBehindARouter.
		m := xsk.Datagram{From: path.From, To: path.To, TOS: first.ecn, Pieces: s.pieces[start:]}
		if n > 1 {
			m.Segment = first.size
		}
		s.messages = append(s.messages, m)
		s.counts = append(s.counts, n)
		queue = queue[n:]
	}
}

// series returns how many datagrams from the start of queue can share one message. They need the same class and
// length, except that the last must be shorter.
func (s *Sender) series(queue []datagram) int {
	first := &queue[0]
	total := first.size
	for n := 1; n < len(queue); n++ {
		d := &queue[n]
		total += d.size
		if d.class != first.class || d.size > first.size || total > maxPayload {
			break
		}
		if d.size < first.size {
			return n + 1
		}
	}
	return 1
}
