// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// This file makes random mixtures of UDP batches and single datagrams, and the sockets that send and read them.

const (
	mixedFlows = 8
	// firstMixedPort is the destination port of flow 0. The other flows have the following ports.
	firstMixedPort = 7100
	// maxBatch and maxBatchBytes are what every supported kernel accepts in one call (UDP_MAX_SEGMENTS in linux/udp.h).
	maxBatch      = 64
	maxBatchBytes = 65000
	// roundDatagrams is the number of datagrams after which a round ends. A round fits into each socket and ring on its
	// way, even if no worker runs, and the next round begins only when it has been read. So a busy machine loses nothing.
	roundDatagrams = 128
	// sentSingly is set in the first byte of a single datagram, and in that of no datagram of a batch.
	sentSingly = 0x80
)

// udpWrite is one system call of a sender.
type udpWrite struct {
	flow      int
	datagrams [][]byte // all but the last have the same length
}

// mixture holds the writes of one round.
type mixture []udpWrite

// String describes the writes, so that a failure can be repeated by hand.
func (m mixture) String() (s string) {
	for _, w := range m {
		n := len(w.datagrams)
		s += fmt.Sprintf("flow %d: %d × %d bytes, the last has %d\n", w.flow, n, len(w.datagrams[0]), len(w.datagrams[n-1]))
	}
	return s
}

// familyOfFlow returns the IP family of a flow.
func familyOfFlow(flow int) family { return families[flow%2] }

// longestDatagram returns the longest UDP payload of a flow that needs no fragments.
func longestDatagram(flow, mtu int) int { return mtu - []int{20, packet.IPv6Len}[flow%2] - 8 }

// newMixture returns random writes. A write often has the flow and the size of the one before it, because only the
// sender's word then tells where a batch ends.
func newMixture(r *rand.Rand, mtu int) (m mixture) {
	var flow, size int
	for total := 0; total < roundDatagrams; {
		if size == 0 || r.IntN(2) == 0 {
			flow = r.IntN(mixedFlows)
			longest := longestDatagram(flow, mtu)
			size = []int{1 + r.IntN(24), 200, 1200, longest, 1 + r.IntN(longest)}[r.IntN(5)]
		}
		if r.IntN(2) == 0 {
			for range 1 + r.IntN(4) {
				m = append(m, udpWrite{flow, [][]byte{randomDatagram(r, size*min(r.IntN(16), 1), sentSingly)}}) // some are empty
				total++
			}
			continue
		}
		most := min(maxBatch, maxBatchBytes/size)
		count := []int{2, 2 + r.IntN(8), 2 + r.IntN(most-1), most}[r.IntN(4)]
		w := udpWrite{flow: flow}
		for range count - 1 {
			w.datagrams = append(w.datagrams, randomDatagram(r, size, 0))
		}
		last := []int{size, size, 1, 1 + r.IntN(size)}[r.IntN(4)]
		w.datagrams = append(w.datagrams, randomDatagram(r, last, 0))
		m = append(m, w)
		total += count
	}
	return m
}

// randomDatagram returns n random bytes. The bit sentSingly of the first byte is that of mark.
func randomDatagram(r *rand.Rand, n int, mark byte) []byte {
	b := make([]byte, 0, n+8)
	for len(b) < n {
		b = binary.LittleEndian.AppendUint64(b, r.Uint64())
	}
	if n > 0 {
		b[0] = b[0]&^sentSingly | mark
	}
	return b[:n]
}

// byFlow holds the datagrams of each flow, in order.
type byFlow [mixedFlows][][]byte

func (m mixture) byFlow() (all byFlow) {
	for _, w := range m {
		all[w.flow] = append(all[w.flow], w.datagrams...)
	}
	return all
}

func (f byFlow) count() int { return len(slices.Concat(f[:]...)) }

// differ returns an error for the first datagram that is not the wanted one.
func (f byFlow) differ(want byFlow) error {
	for flow, got := range f {
		for i := range min(len(got), len(want[flow])) {
			if w := want[flow][i]; !bytes.Equal(got[i], w) {
				return fmt.Errorf("datagram %d of flow %d has %d bytes (%.8x), want %d bytes (%.8x)", i, flow, len(got[i]), got[i], len(w), w)
			}
		}
		if len(got) != len(want[flow]) {
			return fmt.Errorf("flow %d has %d datagrams, want %d", flow, len(got), len(want[flow]))
		}
	}
	return nil
}

// mixedSockets holds both sockets of each flow between two hosts.
type mixedSockets struct {
	flows  [mixedFlows]udpFlow
	buffer [1 << 16]byte
}

// mixedSockets opens the flows from one host to another, which has the addresses of the pod "as". Half of the receivers
// of each family enable UDP_GRO, so they read a packet as it arrives. The kernel cuts it for the others.
func (c *cluster) mixedSockets(from, to func(func() error) error, as *lab.Pod) *mixedSockets {
	s := &mixedSockets{}
	for flow := range s.flows {
		address := netip.AddrPortFrom(familyOfFlow(flow).of(as), uint16(firstMixedPort+flow))
		f := c.udpBetweenHosts(from, to, address)
		c.setOption(f.to, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20)
		c.setOption(f.to, unix.SOL_UDP, unix.UDP_GRO, flow/2%2)
		s.flows[flow] = *f
	}
	return s
}

// bridgedSockets opens the flows between two new hosts on a Linux bridge, which have the addresses of the given pods.
func (c *cluster) bridgedSockets(from, to *lab.Pod) *mixedSockets {
	t := c.t
	bridge := testnet.New(t, "bridge")
	c.on(bridge, `sysctl -qew net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0
		ip link add br0 up type bridge mcast_snooping 0`)
	host := func(as, peer *lab.Pod) *testnet.NS {
		ns := testnet.New(t, as.Name)
		addresses := []string{as.IP4().String() + "/24", as.IP6().String() + "/64"}
		testnet.Veth(t, testnet.End{NS: ns, Name: lab.PodDevice, MAC: as.MAC, MTU: c.MTU(), Addrs: addresses},
			testnet.End{NS: bridge, Name: as.Name, MTU: c.MTU()})
		bridge.IP(t, "link set "+as.Name+" master br0")
		for _, address := range peer.Addresses {
			ns.IP(t, fmt.Sprintf("neigh replace %s lladdr %s dev %s", address, peer.MAC, lab.PodDevice))
		}
		return ns
	}
	sender := host(from, to)
	receiver := host(to, from)
	c.waitForwarding(bridge)
	c.ping(sender, 1, to.IP6().String())
	return c.mixedSockets(sender.Do, receiver.Do, to)
}

// send makes all writes of a round.
func (s *mixedSockets) send(m mixture) error {
	return onOneCPU(func() error {
		for _, w := range m {
			if err := writeBatch(s.flows[w.flow].from, netip.AddrPort{}, w.datagrams); err != nil {
				return err
			}
		}
		return nil
	})
}

// writeBatch sends datagrams with one system call. A connected socket needs no address.
func writeBatch(conn *net.UDPConn, to netip.AddrPort, datagrams [][]byte) error {
	var control []byte
	if len(datagrams) > 1 {
		header := unix.Cmsghdr{Level: unix.SOL_UDP, Type: unix.UDP_SEGMENT}
		header.SetLen(unix.CmsgLen(2))
		control, _ = binary.Append(nil, binary.NativeEndian, header) // Append cannot fail for this type
		control = binary.NativeEndian.AppendUint16(control, uint16(len(datagrams[0])))
	}
	_, _, err := conn.WriteMsgUDPAddrPort(slices.Concat(datagrams...), control, to)
	return err
}

// read returns as many datagrams of each flow as there are in "like". It fails if a datagram that was sent singly
// arrives in one packet with others.
func (s *mixedSockets) read(like byFlow) (got byFlow, err error) {
	deadline := time.Now().Add(patience)
	for flow, f := range s.flows {
		for len(got[flow]) < len(like[flow]) {
			datagrams, err := s.readBatch(f.to, deadline)
			if err != nil {
				return got, fmt.Errorf("%w: %w", got.differ(like), err)
			}
			if len(datagrams) > 1 {
				if i := slices.IndexFunc(datagrams, func(b []byte) bool { return b[0]&sentSingly != 0 }); i >= 0 {
					return got, fmt.Errorf("datagram %d of flow %d was sent singly, but arrived in a packet of %d", len(got[flow])+i, flow, len(datagrams))
				}
			}
			got[flow] = append(got[flow], datagrams...)
		}
	}
	return got, nil
}

// readBatch returns the datagrams of one read. Only a socket with UDP_GRO gets several.
func (s *mixedSockets) readBatch(conn *net.UDPConn, deadline time.Time) ([][]byte, error) {
	if err := conn.SetReadDeadline(deadline); err != nil {
		return nil, err
	}
	control := make([]byte, unix.CmsgSpace(4))
	n, controlLen, _, _, err := conn.ReadMsgUDPAddrPort(s.buffer[:], control)
	if err != nil {
		return nil, err
	}
	b := bytes.Clone(s.buffer[:n])
	if controlLen == 0 {
		return [][]byte{b}, nil
	}
	size := int(binary.NativeEndian.Uint32(control[unix.CmsgLen(0):]))
	return slices.Collect(slices.Chunk(b, size)), nil
}
