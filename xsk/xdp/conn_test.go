// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// connPair is a veth pair without traffic of its own. Both ends have the name eth0.
type connPair struct{ near, far *testnet.NS }

func newConnPair(t *testing.T, queues, mtu int) connPair {
	t.Helper()
	xsktest.RequireSafeKernel(t)
	p := connPair{testnet.New(t, "near"), testnet.New(t, "far")}
	p.near.Sysctl(t, "net.ipv6.conf.default.disable_ipv6", "1")
	p.far.Sysctl(t, "net.ipv6.conf.default.disable_ipv6", "1")
	testnet.Veth(t,
		testnet.End{NS: p.near, Name: "eth0", Queues: queues, MTU: mtu},
		testnet.End{NS: p.far, Name: "eth0", Queues: queues, MTU: mtu, MAC: "02:00:00:00:00:02", Addrs: []string{"192.0.2.2/24"}})
	p.far.IP(t, "neigh add 192.0.2.1 lladdr 02:00:00:00:00:01 dev eth0")
	return p
}

func tryConn(t *testing.T, ns *testnet.NS, name string) (c *Conn, err error) {
	t.Helper()
	ns.Run(t, func() { c, err = Open(name) })
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func mustConn(t *testing.T, ns *testnet.NS) *Conn {
	t.Helper()
	c, err := tryConn(t, ns, "eth0")
	testkit.Must(t, err)
	return c
}

// dial returns a UDP socket of the far end. Each one is a flow of its own.
func (p connPair) dial(t *testing.T) (socket net.Conn) {
	t.Helper()
	testkit.Must(t, p.far.Do(func() (err error) {
		socket, err = net.Dial("udp4", "192.0.2.1:9")
		return err
	}))
	t.Cleanup(func() { socket.Close() })
	return socket
}

// sendFlows sends one datagram in each of n flows. The last byte of a datagram is its number.
func (p connPair) sendFlows(t *testing.T, n int) {
	t.Helper()
	for flow := range n {
		_, err := p.dial(t).Write([]byte{byte(flow)})
		testkit.Must(t, err)
	}
}

func numberedFrame(seq, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte((seq + i) % 251)
	}
	binary.BigEndian.PutUint16(b[12:], 0x88b5) // the EtherType for local experiments
	return b
}

func TestConnReceivesFromEveryQueue(t *testing.T) {
	const flows = 200
	p := newConnPair(t, 4, 1500)
	c := mustConn(t, p.near)
	p.sendFlows(t, flows)
	testkit.Until(t, "frames on all four queues", func() bool {
		return len(c.sockets) == 4 && !slices.ContainsFunc(c.sockets, func(s *xsk.Socket) bool { return !hasFrames(s) })
	})
	seen := map[byte]bool{}
	for range flows {
		frame, err := c.Receive(testkit.Context(t))
		testkit.Must(t, err)
		seen[frame[len(frame)-1]] = true
	}
	if len(seen) != flows {
		t.Errorf("got the frames of %d flows, want %d", len(seen), flows)
	}
}

func TestConnCarriesFramesOfEverySizeAndReusesItsChunks(t *testing.T) {
	mtu := 1500
	if xsk.HasMultiBuffer() {
		mtu = 9000
	}
	p := newConnPair(t, 1, mtu)
	from, to := mustConn(t, p.far), mustConn(t, p.near)
	ctx := testkit.Context(t)
	for size := 14; size <= mtu+14; size++ {
		want := numberedFrame(size, size)
		testkit.Must(t, from.Send(ctx, want))
		got, err := to.Receive(ctx)
		if err != nil || !bytes.Equal(got, want) {
			t.Fatalf("a frame of %d bytes arrived changed, with %d bytes and the error %v", size, len(got), err)
		}
	}
	for _, size := range []int{0, 13, mtu + 23} {
		if err := from.Send(ctx, make([]byte, size)); !strings.Contains(fmt.Sprint(err), "invalid frame") {
			t.Errorf("a frame of %d bytes: got the error %v", size, err)
		}
	}
}

// The sender's kernel leaves the checksum to its veth, and would drop a reply that still has it unfinished.
func TestConnCanAnswerAUDPSocket(t *testing.T) {
	p := newConnPair(t, 1, 1500)
	c := mustConn(t, p.near)
	socket := p.dial(t)
	_, err := socket.Write([]byte("hello"))
	testkit.Must(t, err)
	ctx := testkit.Context(t)
	f, err := c.Receive(ctx)
	testkit.Must(t, err)
	// Swap the MACs, the addresses and the ports, which changes no checksum.
	testkit.Must(t, c.Send(ctx, slices.Concat(f[6:12], f[:6], f[12:26], f[30:34], f[26:30], f[36:38], f[34:36], f[38:])))
	testkit.Must(t, socket.SetReadDeadline(time.Now().Add(testkit.Patience)))
	reply := make([]byte, 16)
	n, err := socket.Read(reply)
	if err != nil || string(reply[:n]) != "hello" {
		t.Errorf("got the reply %q and the error %v", reply[:n], err)
	}
}

func TestConnCountsTheFramesThatItHadNoRoomFor(t *testing.T) {
	const excess = 10
	p := newConnPair(t, 1, 1500)
	from, to := mustConn(t, p.far), mustConn(t, p.near)
	ctx := testkit.Context(t)
	for sent := 0; sent < receiveChunks+excess; {
		// The veth's own queue overflows if the receiver's softirq gets no CPU.
		if err := from.Send(ctx, numberedFrame(sent, 60)); !errors.Is(err, unix.ENOBUFS) {
			testkit.Must(t, err)
			sent++
		}
	}
	testkit.Eventually(t, "the excess to be counted", func() error {
		dropped, err := to.Dropped()
		if err == nil && dropped != excess {
			return fmt.Errorf("%d frames were dropped, want %d", dropped, excess)
		}
		return err
	})
	for seq := range receiveChunks {
		got, err := to.Receive(ctx)
		if err != nil || !bytes.Equal(got, numberedFrame(seq, 60)) {
			t.Fatalf("frame %d: got %x and the error %v", seq, got, err)
		}
	}
}

func TestReceiveStopsWaiting(t *testing.T) {
	for _, want := range []error{context.Canceled, os.ErrClosed, ErrNoDevice} {
		t.Run(want.Error(), func(t *testing.T) {
			p := newConnPair(t, 1, 1500)
			c := mustConn(t, p.near)
			ctx, cancel := context.WithCancel(testkit.Context(t))
			defer cancel()
			result := make(chan error)
			go func() {
				_, err := c.Receive(ctx)
				result <- err
			}()
			testkit.Until(t, "Receive to find no frame", func() bool {
				c.mu.Lock()
				defer c.mu.Unlock()
				return !c.nextCheck.IsZero()
			})
			switch {
			case errors.Is(want, context.Canceled):
				cancel()
			case errors.Is(want, os.ErrClosed):
				testkit.Must(t, c.Close())
				p.near.Run(t, func() { testkit.Must(t, RequireNone(c.program.ifindex)) })
			default:
				p.near.IP(t, "link delete eth0")
			}
			if err := <-result; !errors.Is(err, want) {
				t.Errorf("Receive: got the error %v", err)
			}
			if err := c.Send(ctx, numberedFrame(0, 60)); !errors.Is(err, want) {
				t.Errorf("Send: got the error %v", err)
			}
		})
	}
}

func TestReceiveReportsAQueueThatWasAdded(t *testing.T) {
	testkit.RequireTool(t, "ethtool")
	p := newConnPair(t, 4, 1500)
	setQueues := func(ns *testnet.NS, n string) { ns.Exec(t, "ethtool", "-L", "eth0", "rx", n, "tx", n) }
	setQueues(p.far, "1")
	setQueues(p.near, "1")
	c := mustConn(t, p.near)
	// On Linux 6 a veth gives its XDP program to new queues only when it comes up.
	p.near.Down(t, "eth0")
	p.near.Exec(t, "ethtool", "-L", "eth0", "rx", "4")
	setQueues(p.far, "4")
	p.near.Up(t, "eth0")
	p.far.IP(t, "neigh replace 192.0.2.1 lladdr 02:00:00:00:00:01 dev eth0")
	testkit.Until(t, "a frame on a new queue", func() bool {
		p.sendFlows(t, 8)
		dropped, err := c.Dropped()
		testkit.Must(t, err)
		return dropped > 0
	})
	if _, err := c.Receive(testkit.Context(t)); !strings.Contains(fmt.Sprint(err), "new queue") {
		t.Errorf("got the error %v, want one about the new queue", err)
	}
}

func TestSendReportsADeviceThatCannotSend(t *testing.T) {
	p := newConnPair(t, 1, 1500)
	c := mustConn(t, p.near)
	ctx := testkit.Context(t)
	frame := numberedFrame(0, 60)
	for ns, want := range map[*testnet.NS]error{p.near: unix.ENETDOWN, p.far: unix.ENOBUFS} {
		ns.Down(t, "eth0")
		for range 500 { // more than Send has chunks
			if err := c.Send(ctx, frame); !errors.Is(err, want) {
				t.Fatalf("got the error %v, want %v", err, want)
			}
		}
		ns.Up(t, "eth0")
		testkit.Eventually(t, "Send to work again", func() error { return c.Send(ctx, frame) })
	}
}

func TestOpenRefusesADeviceAndLeavesItAsItWas(t *testing.T) {
	p := newConnPair(t, 1, 1500)
	testnet.ForeignXDP(t, p.near.Path(), "eth0")
	testnet.Veth(t, testnet.End{NS: p.near, Name: "down", Down: true}, testnet.End{NS: p.far, Name: "down"})
	testnet.Veth(t, testnet.End{NS: p.near, Name: "huge", MTU: 65000}, testnet.End{NS: p.far, Name: "huge"})
	programs := func() (ids []uint32) {
		for _, name := range []string{"eth0", "down", "huge", "lo"} {
			ids = append(ids, p.near.Link(t, name).Attrs().Xdp.ProgId)
		}
		return ids
	}
	before := programs()
	for name, want := range map[string]string{
		"eth0":                   "(foreign); stop its owner",
		"down":                   `run ip link set dev down up`,
		"huge":                   "MTU 65000 is too large",
		"lo":                     "use a veth",
		"":                       "no such device",
		strings.Repeat("x", 200): "no such device",
	} {
		if _, err := tryConn(t, p.near, name); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got the error %v, want one with %q", name, err, want)
		}
	}
	if after := programs(); !slices.Equal(after, before) {
		t.Errorf("the devices have the XDP programs %v, want %v", after, before)
	}
}
