// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"net/netip"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/fastpath/table"
)

// targetIP4 returns the IPv4 address of the i-th simulated host that the benchmark's ARP requests ask for.
func targetIP4(i int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 0, byte((firstTarget + i) >> 8), byte(firstTarget + i)})
}

func targetIP6(i int) netip.Addr {
	return netip.AddrFrom16([16]byte{0: 0xfd, 3: 0x10, 14: byte((firstTarget + i) >> 8), 15: byte(firstTarget + i)})
}

var sourceIP6 = netip.MustParseAddr("fd00:10::a")

// arpRequest returns a 64-byte frame with an ARP request for the i-th target host.
func arpRequest(i int) []byte {
	b := make([]byte, frameSize)
	copy(b, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})
	copy(b[6:], sourceMAC[:])
	copy(b[12:], []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 1})
	copy(b[22:], sourceMAC[:])
	copy(b[28:], sourceIP.AsSlice())
	copy(b[38:], targetIP4(i).AsSlice())
	return b
}

const arpTargetAt = 40 // the offset of the last two bytes of the target IP address in an ARP request's frame

// neighbors adds an FDB entry and two Neighbors (IPv4 and IPv6) for each simulated host that the benchmark's
// requests ask for. The entries place these hosts on a remote node.
func neighbors(b *table.Builder) error {
	for i := range targets {
		err := b.SetFDB(benchNetwork, table.FDBEntry{MAC: target(i), Node: otherNode, Segment: benchSegment, Static: true})
		for _, ip := range []netip.Addr{targetIP4(i), targetIP6(i)} {
			err = errors.Join(err, b.SetNeighbor(benchNetwork, table.NeighborEntry{IP: ip, MAC: target(i), Static: true}))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// requesterPort returns the port that sends the ARP and NDP requests, with its IPv4 and IPv6 address.
func requesterPort() table.Port {
	p := sourcePort()
	p.Addresses = append(p.Addresses, sourceIP6)
	return p
}

// picotAnswers returns a constructor for a picot node that answers ARP and NDP requests for the target hosts.
func picotAnswers(pins string) func(wires) (forwarder, error) {
	return func(w wires) (forwarder, error) {
		n, err := newNode(pins, 16)
		if err != nil {
			return nil, err
		}
		in, err := n.plug(w.host, w.in, requesterPort())
		err = errors.Join(err, neighbors(n.Builder))
		if err != nil {
			return nil, errors.Join(err, n.Close())
		}
		n.out = in.Index()
		n.publish()
		return n, nil
	}
}

// reflectFrame turns a frame into a reply to its sender: the source MAC becomes the destination, and a fixed
// MAC becomes the source.
func reflectFrame(frame []byte) {
	copy(frame[:6], frame[6:12])
	copy(frame[6:12], []byte{2, 0, 0, 0, 5, 0})
}

func bareReflector(pins string) func(wires) (forwarder, error) {
	return func(w wires) (forwarder, error) {
		b, err := newBare(w.host, pins, w.in, w.in, batchSize, reflectFrame)
		if err != nil {
			return nil, err
		}
		return b, nil
	}
}

// benchAnswers measures the rate of ARP answers.
func benchAnswers(ctx context.Context, s *session) (err error) {
	frames := gen.Options{Frame: arpRequest(0), Flows: targets, Fields: []gen.Field{{Offset: arpTargetAt, Base: firstTarget}}}
	a, err := s.buildReflector("picot", frames, picotAnswers(s.pins))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	b, err := s.buildReflector("bare", frames, bareReflector(s.pins))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	s.setup("arp: requests for %d addresses in turn from one port with port security MACAndIP, no limit on the rate of answers; the bare reflector only swaps MACs, rings and batch as in veth", targets)
	as, bs, err := alternate(ctx, s.Pairs, a, b, gen.Load{Duration: s.Duration})
	if err != nil {
		return err
	}
	r := comparedRates("arp", "ARP answers / bare AF_XDP reflector", "answers/s", as, bs)
	r.Note = r.Note + byCore(as, bs) + accounted(as, bs)
	s.add(r)
	return nil
}
