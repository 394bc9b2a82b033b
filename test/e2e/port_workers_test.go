// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// nativePod adds a pod whose veth has the given number of queues, and gets native XDP.
func (c *cluster) nativePod(n *lab.Node, number, queues int) *lab.Pod {
	c.t.Helper()
	o := podOptions(n, number)
	o.Queues = queues
	o.PlainVeth = true
	p, err := c.AddPod(o)
	c.must(err)
	return p
}

// readBy returns the number of packets that each worker has read from a pod's port.
func (c *cluster) readBy(p *lab.Pod) map[int]uint64 {
	read := map[int]uint64{}
	for _, s := range portOf(c.t, c.status(p.Node), p.Device).Sockets {
		read[s.Worker] += s.Received
	}
	return read
}

// readDuring returns the number of packets that the busiest worker, and that all workers, read from a pod during f.
func (c *cluster) readDuring(p *lab.Pod, f func()) (busiest, all uint64) {
	before := c.readBy(p)
	f()
	for worker, n := range c.readBy(p) {
		busiest = max(busiest, n-before[worker])
		all += n - before[worker]
	}
	return busiest, all
}

// udpFlows are UDP sockets of one pod, which all send to one socket of another.
type udpFlows struct {
	senders  []net.Conn
	receiver *net.UDPConn
}

func (c *cluster) udpFlows(from, to *lab.Pod, address netip.Addr, n int) (f udpFlows) {
	c.t.Helper()
	c.ping(from, 1, address.String()) // datagrams that wait for ARP could be passed by later ones
	c.must(to.Do(func() (err error) {
		f.receiver, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, 0)))
		return err
	}))
	c.t.Cleanup(func() { f.receiver.Close() })
	c.must(from.Do(func() error {
		for range n {
			sender, err := net.Dial("udp", f.receiver.LocalAddr().String())
			if err != nil {
				return err
			}
			c.t.Cleanup(func() { sender.Close() })
			f.senders = append(f.senders, sender)
		}
		return nil
	}))
	return f
}

// burst sends datagrams of the given sizes in each flow. It returns an error unless each arrives once and in order.
func (f udpFlows) burst(sizes ...int) error {
	b := make([]byte, slices.Max(sizes))
	if err := f.receiver.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	for _, sender := range f.senders {
		for i, size := range sizes {
			binary.BigEndian.PutUint16(b, uint16(i))
			if _, err := sender.Write(b[:size]); err != nil {
				return err
			}
		}
		for i := range sizes {
			if _, err := f.receiver.Read(b); err != nil {
				return fmt.Errorf("datagram %d from %s: %w", i, sender.LocalAddr(), err)
			}
			if got := int(binary.BigEndian.Uint16(b)); got != i {
				return fmt.Errorf("datagram %d from %s arrived in place of %d", got, sender.LocalAddr(), i)
			}
		}
	}
	return nil
}

// wantSpread sends 64 flows of each family, and fails the test if one worker reads more than half of them.
func (c *cluster) wantSpread(from, to *lab.Pod) {
	c.t.Helper()
	v4, v6 := c.udpFlows(from, to, to.IP4(), 64), c.udpFlows(from, to, to.IP6(), 64)
	busiest, all := c.readDuring(from, func() {
		c.must(v4.burst(100, 100, 100, 100))
		c.must(v6.burst(100, 100, 100, 100))
	})
	c.t.Logf("the busiest worker read %d of %d packets", busiest, all)
	if 2*busiest > all {
		c.t.Error("one worker read more than half")
	}
}

func TestWorkersShareTheFlowsOfOnePort(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name     string
		afPacket bool
		add      func(*cluster, *lab.Node) *lab.Pod
	}{
		{"a veth with 8 queues", false, func(c *cluster, n *lab.Node) *lab.Pod { return c.nativePod(n, 1, 8) }},
		{"a pod with af_packet", true, func(c *cluster, n *lab.Node) *lab.Pod { return c.pod(n, 1) }},
		{"a VM behind a bridge with af_packet", true, func(c *cluster, n *lab.Node) *lab.Pod {
			return virtualizeBehindBridge(c, c.pod(n, 1)).Pod
		}},
		{"a tap with 2 queues", false, func(c *cluster, n *lab.Node) *lab.Pod {
			g := virtualize(c, c.pod(n, 1), tunAll)
			g.addQueue()
			return g.Pod
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := &cluster{Lab: newLab(t, lab.Options{AFPacket: x.afPacket}), t: t, ctx: testkit.Within(t, wholeTest)}
			c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
			n := c.node(lab.NodeOptions{Workers: 8})
			busy, other := x.add(c, n), c.pod(n, 2)
			c.start(2)
			c.wantSpread(busy, other)
			c.must(lab.Upload(other, busy, busy.IP4(), 1<<20))
			if portOf(t, c.status(n), busy.Device).TXMerged == 0 {
				t.Error("no TCP to the port was merged")
			}
			c.must(n.TakeOver(c.ctx))
			c.wantSpread(busy, other)
		})
	}
}

// Only the first fragment of a datagram has its ports. The others must reach the same worker, or short datagrams would
// pass long ones.
func TestFragmentsAreReadByTheWorkerOfTheirFlow(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{Workers: 4})
	from, to := virtualize(c, c.pod(n, 1), 0).Pod, c.pod(n, 2)
	c.start(2)
	for _, family := range families {
		for range 6 {
			flow := c.udpFlows(from, to, family.of(to), 1)
			busiest, all := c.readDuring(from, func() {
				for range 25 {
					c.must(flow.burst(4000, 100, 4000, 100))
				}
			})
			if busiest < 25*8 {
				t.Errorf("%s: no worker read more than %d of the %d packets of one flow", family.name, busiest, all)
			}
		}
	}
}

func TestPortSocketsFollowTheQueues(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{Workers: 4})
	busy, other := c.nativePod(n, 1, 4), c.pod(n, 2)
	c.on(busy, "ethtool -L eth0 rx 1 tx 1")
	c.on(n, "ethtool -L "+busy.Device+" rx 1 tx 1")
	c.start(2)
	c.on(n, "ethtool -L "+busy.Device+" rx 4")
	c.on(busy, "ethtool -L eth0 tx 4")
	testkit.Until(t, "each worker has a socket of the port", func() bool { return len(c.readBy(busy)) == 4 })
	c.wantSpread(busy, other)

	c.on(busy, "ethtool -L eth0 tx 1")
	if _, err := n.Run(c.ctx, "ethtool", "-L", busy.Device, "rx", "1"); err == nil {
		t.Error("the kernel has removed queues that have sockets, which the agent does not expect")
	}
}

// The kernel cuts a long packet before it passes a veth with native XDP, whose ring takes only 256 of the segments.
func TestDropsOfANativeVethAreShown(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{})
	from, to := c.nativePod(n, 1, 1), c.nativePod(n, 2, 1)
	c.start(2)
	c.ping(from, 1, to.IP4().String())
	h, frame := offloaded{protocol: packet.ProtoTCP, payload: 300 * 100, size: 100}.build(t, from, to, false)
	fd := packetSocket(t, from.Netns(), lab.PodDevice)
	defer unix.Close(fd)
	c.must(unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1))
	_, _ = unix.Write(fd, h.before(frame)) // the kernel may report the drops as an error
	c.must(n.TakeOver(c.ctx))
	out, err := n.Run(c.ctx, picot, "show", "drops", "--run-dir", n.RunDir())
	c.must(err)
	rows := regexp.MustCompile(`(?m)^(\S+) .* kernel: veth dropped +(\d+)`).FindAllStringSubmatch(out, -1)
	if len(rows) != 1 || rows[0][1] != from.Device || atoi(t, rows[0][2]) < 300-256 {
		t.Errorf("want the drops of the veth %s, and of no other:\n%s", from.Device, out)
	}
}
