// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"net"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// makeCostly attaches a filter that takes milliseconds for a datagram from costlyDatagram, and then drops it. That needs
// no capability. The filter searches the datagram 2,000 times for a netlink attribute that it does not have.
func (c *cluster) makeCostly(receiver *net.UDPConn) {
	const (
		findAttribute = 0xfffff000 + 12 // SKF_AD_OFF + SKF_AD_NLATTR in linux/filter.h
		udpHeaderLen  = 8
	)
	code := []unix.SockFilter{{Code: unix.BPF_LDX | unix.BPF_IMM, K: 1}}
	for range 2000 {
		code = append(code,
			unix.SockFilter{Code: unix.BPF_LD | unix.BPF_IMM, K: udpHeaderLen},
			unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: findAttribute})
	}
	code = append(code, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K})
	raw, err := receiver.SyscallConn()
	c.must(err)
	c.must(raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})
	}))
	c.must(err)
}

// costlyDatagram returns a payload of empty netlink attributes.
func costlyDatagram() (b []byte) {
	for range 340 {
		b = binary.NativeEndian.AppendUint16(b, unix.SizeofNlAttr)
		b = binary.NativeEndian.AppendUint16(b, 0)
	}
	return b
}

// The ping is sent after the node has received the flood, and must be answered while much of that still waits.
func TestPingsPassAFloodToASlowPod(t *testing.T) {
	t.Parallel()
	c := newCluster(t, defaults, lab.Routed)
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	here, there := c.node(lab.NodeOptions{Args: []string{"--workers=1"}}), c.node(lab.NodeOptions{})
	slow, flooder, other := c.pod(here, 1), c.pod(there, 2), c.pod(there, 3)
	c.must(here.Start(c.ctx))
	c.must(there.Start(c.ctx))
	c.must(here.WaitReady(c.ctx, 1))
	c.must(there.WaitReady(c.ctx, 2))
	awaitSessions(t, here, there)
	flood := c.udpFlows(flooder, slow, slow.IP4(), 1)
	c.makeCostly(flood.receiver)
	received := func() (frames uint64) {
		s := c.status(here)
		for _, u := range s.AllUplinks() {
			frames += u.RX
		}
		return frames
	}
	sent := 0
	waiting := func() int { return sent - int(c.portOfPod(slow).TX+c.droppedAsCostly(here)) }
	// A burst fits into the sockets on its way even if no worker runs.
	const burst = 100
	testkit.Until(t, "a ping has passed the flood", func() bool {
		for range 3 {
			before := received()
			for range burst {
				_, err := flood.senders[0].Write(costlyDatagram())
				c.must(err)
			}
			sent += burst
			testkit.Until(t, "the node has received the burst", func() bool { return received() >= before+burst })
		}
		c.ping(other, 1, slow.IP4().String())
		return waiting() > burst
	})
}

// The kernel runs a pod's socket filter on the worker's thread. The worker must keep serving the pod's neighbours, and
// report the pod once it loses frames.
func TestCostlyReceiverCostsOnlyItself(t *testing.T) {
	t.Parallel()
	withEachDriver(t, func(t *testing.T, networkSpec string) {
		c, local, costly, remote := podsWith(t, networkSpec, "")
		flows := map[*lab.Pod]udpFlows{
			local:  c.udpFlows(local, costly, costly.IP4(), 1),
			remote: c.udpFlows(remote, costly, costly.IP4(), 1),
		}
		for _, flow := range flows {
			c.makeCostly(flow.receiver)
		}
		sent := uint64(0)
		testkit.Until(t, "the pod's queue overflows", func() bool {
			for _, pair := range [][2]*lab.Pod{{local, remote}, {remote, local}} {
				from, other := pair[0], pair[1]
				for range 256 {
					_, err := flows[from].senders[0].Write(costlyDatagram())
					c.must(err)
					sent++
				}
				c.must(lab.Upload(from, other, other.IP4(), 1000))
			}
			return c.droppedAsCostly(costly.Node) > 0
		})
		if got := c.portOfPod(costly).TX; got > sent/2 {
			t.Errorf("the worker ran the filter for %d of %d datagrams, want at most half", got, sent)
		}
		testkit.Until(t, "only that pod is reported", func() bool { return slices.Equal(c.reportedAsSlow(costly.Node), []string{costly.Name}) })

		// Without its filter, the pod receives as before.
		for _, flow := range flows {
			c.must(flow.receiver.Close())
		}
		c.must(lab.Upload(local, costly, costly.IP4(), 8<<20))
		c.account()
	})
}
