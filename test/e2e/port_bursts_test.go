// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

func (c *cluster) setOption(conn syscall.Conn, level, option, value int) {
	c.t.Helper()
	raw, err := conn.SyscallConn()
	c.must(err)
	c.must(raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), level, option, value) }))
	c.must(err)
}

// wantWholeBursts sends bursts of numbered datagrams, and fails the test unless each arrives once and in order. The
// datagrams leave the pod in a few whole packets, which fit into the sockets on their way even if no worker runs.
func (c *cluster) wantWholeBursts(from, to *lab.Pod) {
	c.t.Helper()
	const (
		flows    = 5
		packets  = 40
		segments = 64
		size     = 20
	)
	f := c.udpFlows(from, to, to.IP4(), flows)
	c.setOption(f.receiver, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20)
	b := make([]byte, segments*size)
	for _, sender := range f.senders {
		c.setOption(sender.(*net.UDPConn), unix.SOL_UDP, unix.UDP_SEGMENT, size)
		for packet := range packets {
			for i := range segments {
				binary.BigEndian.PutUint16(b[i*size:], uint16(packet*segments+i))
			}
			_, err := sender.Write(b)
			c.must(err)
		}
		c.must(f.receiver.SetReadDeadline(time.Now().Add(patience)))
		for i := range packets * segments {
			_, err := f.receiver.Read(b)
			if got := int(binary.BigEndian.Uint16(b)); err != nil || got != i {
				c.t.Fatalf("datagram %d from %s to %s is lost: %v", i, from.Name, to.Name, err)
			}
		}
	}
}

func TestBurstsPassAnyNumberOfWorkers(t *testing.T) {
	t.Parallel()
	for _, workers := range []int{1, 4} {
		t.Run(fmt.Sprint(workers, " workers"), func(t *testing.T) {
			c := &cluster{Lab: newLab(t, lab.Options{}), t: t, ctx: testkit.Within(t, wholeTest)}
			c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
			var pods []*lab.Pod
			for range 2 {
				n := c.node(lab.NodeOptions{Workers: workers})
				for range 2 {
					pods = append(pods, c.pod(n, 1+len(pods)))
				}
			}
			c.start(2)
			c.wantWholeBursts(pods[0], pods[1])
			c.wantWholeBursts(pods[1], pods[0])
			c.wantWholeBursts(pods[2], pods[0])
			c.wantWholeBursts(pods[2], pods[1])
		})
	}
}

// Each of four workers reads about a quarter of the flows, and one of them owns the receiver's port.
func TestAHeldWorkerStopsOnlyTheLanesThatItReads(t *testing.T) {
	t.Parallel()
	const workers, flows = 4, 200
	c := &cluster{Lab: newLab(t, lab.Options{}), t: t, ctx: testkit.Within(t, wholeTest)}
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	from := c.pod(c.node(lab.NodeOptions{}), 1)
	to := c.pod(c.node(lab.NodeOptions{Workers: workers}), 2)
	c.start(1)
	c.pinNeighbors([][2]*lab.Pod{{from, to}})
	for worker := range workers {
		f := c.udpFlows(from, to, to.IP4(), flows)
		c.holdWorker(to.Node, worker, func() {
			b := make([]byte, 20)
			for _, sender := range f.senders {
				_, err := sender.Write(b)
				c.must(err)
			}
			c.must(f.receiver.SetReadDeadline(time.Now().Add(patience)))
			for i := range flows / 2 {
				if _, err := f.receiver.Read(b); err != nil {
					t.Fatalf("%d of %d flows arrived without worker %d, want at least half: %v", i, flows, worker, err)
				}
			}
		})
	}
}
