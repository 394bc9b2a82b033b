// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/internal/packet"
)

// wholeUDP returns a packet of n datagrams of a size, for the ring of a port that delivers whole packets.
func (p *steppedPort) wholeUDP(to packet.MAC, n, size int) []byte {
	var h offload.Header
	h.SetUDP(packet.EthernetLen+packet.IPv4MinLen, size)
	return behindPrefix(h, p.frame(to, n*size))
}

// A flow mixes whole packets with single datagrams. A frame on the packet socket must not pass a frame that still
// waits for another worker or in the tx ring.
func TestWholeUDPPacketsOvertakeNoDatagram(t *testing.T) {
	forAnyWorkers(t, "ports", func(s *stepped, last int) {
		const segments, pairs = 10, 20
		from, to := s.tapPort(0), s.tapPort(last)
		// A tap takes whole UDP packets only since Linux 6.2.
		s.workers[0].byPort[to.id.Index()].sendGSO = func(*worker, *sock, [][]byte) unix.Errno { return 0 }
		single := described(from.frame(to.mac, 30), 0)
		sendPairs := func(workers ...*worker) {
			for range pairs {
				offer(from.queues[0], single, 1)
				offer(from.queues[0], from.wholeUDP(to.mac, segments, 100), 1)
			}
			s.run(workers...)
		}
		whole := func() int { return int(s.Counters(to.id.Index()).TXMerged) / (segments - 1) }

		sendPairs(s.workers[0])
		if last > 0 && s.delivered(to) > 0 {
			s.t.Fatalf("%d frames have passed the first datagram, whose worker has not run", s.delivered(to))
		}
		s.run()
		s.wantDelivered(to, pairs*(1+segments))

		// The receiver's worker is no longer needed.
		to.queues[0].Sent()
		before := whole()
		sendPairs(s.workers[0])
		s.wantDelivered(to, 2*pairs*(1+segments))
		if viaRing := len(to.queues[0].Sent()); whole()-before != pairs || viaRing != 0 {
			s.t.Errorf("%d of %d packets stayed whole, and %d frames used the tx ring", whole()-before, pairs, viaRing)
		}

		s.time.advance(skipRingsFor)
		s.passes("single datagrams after the last whole packet", from.queues[0], to.queues[0], single, pairs)
	})
}
