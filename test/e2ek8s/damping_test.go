// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/gopacket/gopacket/layers"
	"golang.org/x/sys/unix"

	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// answers makes this raw socket reply to ARP requests for a host. It replies only to requests with exactly the given
// VLAN tags.
func (w *wire) answers(s host, tags ...byte) {
	plain := testnet.Serialize(w.t, ethernet(broadcastMAC, s.mac, layers.EthernetTypeARP), &layers.ARP{
		AddrType: layers.LinkTypeEthernet, Protocol: layers.EthernetTypeIPv4, HwAddressSize: 6, ProtAddressSize: 4, Operation: 2,
		SourceHwAddress: s.mac, SourceProtAddress: s.v4.AsSlice(), DstHwAddress: make([]byte, 6), DstProtAddress: make([]byte, 4),
	})
	reply := slices.Concat(plain[:12], tags, plain[12:])
	w.onFrame(func(b []byte) {
		if len(b) < 42+len(tags) || !bytes.Equal(b[12:12+len(tags)], tags) {
			return
		}
		arp := b[12+len(tags):] // starts at the EtherType
		if arp[0] != 8 || arp[1] != 6 || arp[9] != 1 || !bytes.Equal(arp[26:30], s.v4.AsSlice()) {
			return
		}
		copy(reply[0:6], b[6:12])
		copy(reply[32+len(tags):], arp[10:20])
		_, _ = unix.Write(w.fd, reply)
	})
}

// staysAt fails the test unless the host's MAC stays on the given node for the whole duration.
func (c *cluster) staysAt(s host, node string, span time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if got := c.holder(s.mac); got != node {
			c.t.Fatalf("%s moved to %q, want it to stay on %s", s.mac, got, node)
		}
	}
}

// frozen reports whether the bindings of a host's MAC and IPv4 address are frozen, so that they cannot move.
func (c *cluster) frozen(s host) (mac, ip bool) {
	c.t.Helper()
	if f := c.fdbEntry(s.mac); f != nil && f.Status != nil {
		mac = f.Status.FrozenUntil != nil
	}
	if n := c.neighbor(s.v4); n != nil && n.Status != nil {
		ip = n.Status.FrozenUntil != nil
	}
	return mac, ip
}

// shuttle announces a host on the two nodes alternately until its bindings are frozen. It returns the index of the node
// that then has the host, and the number of moves.
func (l *learnLab) shuttle(s host, next int) (node int, moves int) {
	l.t.Helper()
	wires, nodes := []*wire{l.w1, l.w2}, []*lab.Node{l.n1, l.n2}
	for moves = 1; moves < 12; moves++ {
		next = 1 - next
		l.eventually(20*time.Second, fmt.Sprintf("move %d of %s", moves, s.mac), func() error {
			wires[next].send(s.garp(l.t))
			time.Sleep(150 * time.Millisecond) // longer than the interval in which the agent ignores a repeated announcement
			f, n := l.fdbEntry(s.mac), l.neighbor(s.v4)
			if f == nil || n == nil || f.Status.ManagingNode != nodes[next].Name || n.Status.ManagingNode != nodes[next].Name {
				return fmt.Errorf("the host's bindings are %+v and %+v", f, n)
			}
			return nil
		})
		// Wait for both agents, because an announcement that an agent reads late would count as another move.
		l.wantHolder(s, nodes[next].Name, s.v4)
		f, n := l.fdbEntry(s.mac), l.neighbor(s.v4)
		l.t.Logf("move %d to %s: MAC %d until %v, address %d until %v", moves, nodes[next].Name, f.Status.Moves, f.Status.FrozenUntil, n.Status.Moves, n.Status.FrozenUntil)
		if f.Status.FrozenUntil != nil && n.Status.FrozenUntil != nil {
			return next, moves
		}
	}
	l.t.Fatalf("%s was not frozen after %d moves", s.mac, moves)
	return 0, 0
}

// A host that moves to node2 and back within a second ends up on node1. If a host moves more than five times, picot
// freezes the host's bindings on the current node, and an Event reports the freeze. This node keeps forwarding to the
// host. The host cannot move to the other node until "picot fdb clear" releases the host.
func TestDamping(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, append(patient, "--learn-freeze=10m", "--learn-move-window=10m")...)
	s := hostN(3)
	l.w1.answers(s)
	l.w1.send(s.garp(t))
	l.wantHolder(s, "node1", s.v4)
	l.w2.send(s.garp(t))
	time.Sleep(50 * time.Millisecond)
	l.w1.send(s.garp(t))
	l.eventually(20*time.Second, "the host to move to node2 and back to node1", func() error {
		if f := l.fdbEntry(s.mac); f == nil || f.Status.ManagingNode != "node1" || f.Status.Moves < 2 {
			return fmt.Errorf("FDBEntry %+v", f)
		}
		return nil
	})
	l.wantHolder(s, "node1", s.v4)
	l.staysAt(s, "node1", time.Second)
	l.w1.onFrame(func([]byte) {})

	s = hostN(4)
	l.w1.send(s.garp(t))
	l.wantHolder(s, "node1", s.v4)
	at, moves := l.shuttle(s, 0)
	if moves != 6 {
		t.Errorf("frozen by move %d, want 6", moves)
	}
	wires := []*wire{l.w1, l.w2}
	nodes := []*lab.Node{l.n1, l.n2}
	pods := []string{"vm1", "vm2"}
	wires[at].answers(s) // keeps the host's address from expiring during the checks
	l.wantEvent(pods[at], "Frozen")
	stop := wires[1-at].repeat(50*time.Millisecond, s.garp(t), s.udp(t, l.c.MAC, l.c.IP4()))
	l.staysAt(s, nodes[at].Name, 2*time.Second)
	l.reachesHost(s, wires[at])
	stop()
	if out, err := nodes[1-at].Run(testnet.Within(t, 10*time.Second), picot, "fdb", "clear", "red", s.mac.String(), "--run-dir", nodes[1-at].RunDir()); err == nil {
		t.Errorf("picot fdb clear succeeded on the node that does not have the host, want an error: %s", out)
	}
	for _, key := range []string{s.mac.String(), s.v4.String()} {
		_, err := nodes[at].Run(testnet.Within(t, 10*time.Second), picot, "fdb", "clear", "red", key, "--run-dir", nodes[at].RunDir())
		testnet.Must(t, err)
	}
	l.eventually(20*time.Second, "picot fdb clear to release the host", func() error {
		if mac, ip := l.frozen(s); mac || ip {
			return fmt.Errorf("frozen: MAC %t, address %t", mac, ip)
		}
		return nil
	})
	l.wantEvent(pods[at], "Released")
	wires[at].onFrame(func([]byte) {})
	l.shuttle(s, at) // the released host can move again
}

// A frozen host is released after --learn-freeze, and can then move.
func TestFreezeEndsByItself(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, append(patient, "--learn-freeze=20s", "--learn-move-window=10m")...)
	wires := []*wire{l.w1, l.w2}
	nodes := []*lab.Node{l.n1, l.n2}
	s := hostN(4)
	l.w1.send(s.garp(t))
	l.wantHolder(s, "node1", s.v4)
	at, _ := l.shuttle(s, 0)
	frozenAt := time.Now()
	// Keep the host sending, so that its binding cannot expire. Then only the end of the freeze can release the host.
	stop := wires[at].repeat(50*time.Millisecond, s.udp(t, l.c.MAC, l.c.IP4()))
	defer stop()
	l.eventually(time.Minute, "the freeze to end", func() error {
		if mac, ip := l.frozen(s); mac || ip {
			return fmt.Errorf("frozen: MAC %t, address %t", mac, ip)
		}
		return nil
	})
	t.Logf("the freeze of 20 s ended after %v", time.Since(frozenAt).Round(10*time.Millisecond))
	stop()
	// Repeat the announcement. The old node may read one of the host's earlier datagrams late, and would then take the
	// MAC back.
	defer wires[1-at].repeat(50*time.Millisecond, s.garp(t))()
	l.wantHolder(s, nodes[1-at].Name, s.v4)
}

// reachesHost waits until a UDP datagram from pod c to the host arrives at the raw socket w.
func (l *learnLab) reachesHost(s host, w *wire) {
	l.t.Helper()
	came := make(chan struct{}, 1)
	w.onFrame(func(b []byte) {
		if isUDP(b) && bytes.Equal(b[:6], s.mac) {
			select {
			case came <- struct{}{}:
			default:
			}
		}
	})
	defer w.onFrame(func([]byte) {})
	l.eventually(20*time.Second, "a datagram from pod c to reach "+s.mac.String(), func() error {
		err := l.c.Do(func() error {
			conn, err := net.Dial("udp", netip.AddrPortFrom(s.v4, 9).String())
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = conn.Write([]byte("x"))
			return err
		})
		if err != nil {
			return err
		}
		select {
		case <-came:
			return nil
		case <-time.After(200 * time.Millisecond):
			return fmt.Errorf("no datagram arrived")
		}
	})
}
