// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// This file puts a link between two nodes that loses and reorders the datagrams of the UDP transport. Unlike netem, it
// is seeded, needs no kernel module, and decrypts what it carries. So it knows exactly which frames the receiver can
// complete, and in which order.

// disturbance holds the probabilities with which a link loses a datagram, and lets later ones pass it.
type disturbance struct{ loss, reordering float64 }

// apply returns the numbers of the datagrams that arrive out of n, in the order of their arrival.
func (d disturbance) apply(r *rand.Rand, n int) (arrivals []int) {
	const farthest = 40 // longer than most batches, and far within the replay window
	due := make([]int, n)
	for i := range n {
		due[i] = i
		if r.Float64() < d.reordering {
			due[i] += 2 + r.IntN(1+r.IntN(farthest))
		}
		if r.Float64() >= d.loss {
			arrivals = append(arrivals, i)
		}
	}
	slices.SortStableFunc(arrivals, func(a, b int) int { return cmp.Compare(due[a], due[b]) })
	return arrivals
}

// faultyLink is a socket in the router that gets all datagrams between the nodes of a pair. It forwards them only
// during a call of carry.
type faultyLink struct {
	*pair
	conn *net.UDPConn
	keys map[uint32][]byte
}

// insertFaultyLink needs an IPv4 underlay and running agents.
func (p *pair) insertFaultyLink() *faultyLink {
	l := &faultyLink{pair: p, keys: map[uint32][]byte{}}
	l.fetchKeys()
	p.must(p.Underlay().Do(func() (err error) {
		l.conn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 9})
		return err
	}))
	p.t.Cleanup(func() { l.conn.Close() })
	p.setOption(l.conn, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20)
	p.on(p.Underlay(), fmt.Sprintf("nft 'table ip link { chain in { type nat hook prerouting priority -100; udp dport %d redirect to :9; }; }'",
		model.DefaultUDPPort))
	return l
}

func (l *faultyLink) fetchKeys() {
	for spi, key := range l.sessionKeys() {
		l.keys[spi] = key[:]
	}
}

// carriedDatagram is a workload's datagram on the link.
type carriedDatagram struct {
	flow    int
	payload []byte
	in      []int // the numbers of the transport's datagrams that hold its frame
}

func carriedByFlow(list []carriedDatagram) (all byFlow) {
	for _, d := range list {
		all[d.flow] = append(all[d.flow], d.payload)
	}
	return all
}

// carry waits until n datagrams of the mixed flows have entered the link, and passes them to a node. It returns them
// in the order of their entry, and those that can arrive in the order in which their frames become complete.
func (l *faultyLink) carry(to *lab.Node, n int, d disturbance, r *rand.Rand) (entered, left byFlow) {
	wire, carried := l.collect(to, n)
	entered = carriedByFlow(carried)
	var passed [][]byte
	arrival := map[int]int{}
	for at, i := range d.apply(r, len(wire)) {
		arrival[i] = at
		passed = append(passed, wire[i])
	}
	var complete []carriedDatagram
	for _, c := range carried {
		var arrivals []int
		for _, i := range c.in {
			if at, ok := arrival[i]; ok {
				arrivals = append(arrivals, at)
			}
		}
		if len(arrivals) == len(c.in) {
			c.in = arrivals
			complete = append(complete, c)
		}
	}
	slices.SortStableFunc(complete, func(a, b carriedDatagram) int { return cmp.Compare(slices.Max(a.in), slices.Max(b.in)) })

	// A running agent would give up the parts of a frame if this test got no CPU for a second.
	resume := testkit.Pause(l.t, to.PID())
	defer resume()
	l.must(onOneCPU(func() error { return l.forward(to, passed) }))
	return entered, carriedByFlow(complete)
}

// collect reads the transport's datagrams for a node until they hold n datagrams of the mixed flows. It forwards
// handshakes and the other direction at once.
func (l *faultyLink) collect(to *lab.Node, n int) (wire [][]byte, carried []carriedDatagram) {
	deadline := time.Now().Add(patience)
	b := make([]byte, 1<<16)
	for len(carried) < n {
		// Decode only when the link is idle, because that begins at the first datagram each time.
		l.must(l.conn.SetReadDeadline(time.Now().Add(2 * time.Millisecond)))
		length, source, err := l.conn.ReadFromUDPAddrPort(b)
		if err != nil {
			carried = l.decode(wire)
			if len(carried) < n && time.Now().After(deadline) {
				l.t.Fatalf("%d of %d datagrams have entered the link: %v", len(carried), n, err)
			}
			continue
		}
		next := l.n1
		if source.Addr() == l.n1.Addresses[0] {
			next = l.n2
		}
		spi := binary.BigEndian.Uint32(b)
		if next != to || spi == 0 {
			l.must(l.forward(next, [][]byte{b[:length]}))
			continue
		}
		if l.keys[spi] == nil {
			l.fetchKeys() // the nodes change their keys if probes get no reply
		}
		wire = append(wire, bytes.Clone(b[:length]))
	}
	return wire, carried
}

// decode returns the datagrams of the mixed flows in the order in which they were sent.
func (l *faultyLink) decode(wire [][]byte) (carried []carriedDatagram) {
	packets, err := decodeAGGFRAG(l.keys, wire)
	l.must(err)
	for _, p := range packets {
		frame := gopacket.NewPacket(p.data[packet.IPv6Len:], layers.LayerTypeEthernet, gopacket.NoCopy)
		udp, ok := frame.TransportLayer().(*layers.UDP)
		if ok && udp.DstPort >= firstMixedPort && udp.DstPort < firstMixedPort+mixedFlows {
			carried = append(carried, carriedDatagram{int(udp.DstPort - firstMixedPort), udp.Payload, p.datagrams})
		}
	}
	slices.SortStableFunc(carried, func(a, b carriedDatagram) int { return cmp.Compare(a.in[0], b.in[0]) })
	return carried
}

// forward sends datagrams to a node. Like the GRO of a NIC, it merges neighbours of one lane and one length.
func (l *faultyLink) forward(to *lab.Node, wire [][]byte) error {
	const lane = 8 // the first byte of the IV
	for len(wire) > 0 {
		first := wire[0]
		n := 1
		for n < min(len(wire), maxBatch, maxBatchBytes/len(first)) && len(wire[n]) == len(first) && wire[n][lane] == first[lane] {
			n++
		}
		if err := writeBatch(l.conn, netip.AddrPortFrom(to.Addresses[0], model.DefaultUDPPort), wire[:n]); err != nil {
			return err
		}
		wire = wire[n:]
	}
	return nil
}
