// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

const tooCostly = "receiver_too_costly"

// addFirewallRules gives the pod n rules that every packet passes, and none matches.
func (c *cluster) addFirewallRules(p *lab.Pod, n int) {
	c.t.Helper()
	testkit.RequireTool(c.t, "iptables-restore")
	var rules strings.Builder
	for i := range n {
		fmt.Fprintf(&rules, "-A PREROUTING -p udp -m multiport --sports 1,2 -s 192.0.%d.%d -j DROP\n", i/250, i%250)
	}
	restore := p.Command(c.ctx, "iptables-restore")
	restore.Stdin = strings.NewReader("*raw\n" + rules.String() + "COMMIT\n")
	if out, err := restore.CombinedOutput(); err != nil {
		c.t.Fatalf("iptables-restore: %v: %s", err, out)
	}
}

// droppedAsCostly returns how many frames a node has dropped because their receiver is slow.
func (c *cluster) droppedAsCostly(node *lab.Node) (n uint64) {
	s := c.status(node)
	for _, p := range s.Ports {
		n += p.Drops[tooCostly]
	}
	for _, u := range s.AllUplinks() {
		n += u.Drops[tooCostly]
	}
	return n
}

// reportedAsSlow returns the endpoints that the node reports as receiving too slowly.
func (c *cluster) reportedAsSlow(node *lab.Node) (names []string) {
	for _, f := range c.status(node).Findings {
		if f.Code == finding.ReceiverTooSlow {
			names = append(names, f.Object.Name)
		}
	}
	return names
}

// The datagrams leave their sender in whole packets, which fit into the sockets on their way even if no worker runs.
func TestBurstsPassAPodWithManyFirewallRules(t *testing.T) {
	t.Parallel()
	const bursts, packets = 3, 47
	const segments, size = 64, 20
	withEachDriver(t, func(t *testing.T, networkSpec string) {
		c, _, slow, remote := podsWith(t, networkSpec, "")
		other, err := c.AddPod(podOptions(slow.Node, 4))
		c.must(err)
		c.must(slow.Node.WaitReady(c.ctx, 3))
		c.addFirewallRules(slow, 2000)
		f, beside := c.udpFlows(remote, slow, slow.IP4(), 1), c.udpFlows(remote, other, other.IP4(), 16)
		c.setOption(f.receiver, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20)
		c.setOption(f.senders[0].(*net.UDPConn), unix.SOL_UDP, unix.UDP_SEGMENT, size)
		b := make([]byte, segments*size)
		for range bursts {
			before := c.portOfPod(slow).TX
			for packet := range packets {
				for i := range segments {
					binary.BigEndian.PutUint16(b[i*size:], uint16(packet*segments+i))
				}
				_, err := f.senders[0].Write(b)
				c.must(err)
				_, err = beside.senders[packet%len(beside.senders)].Write(b[:size])
				c.must(err)
			}
			testkit.Until(t, "the burst has arrived", func() bool {
				if dropped := c.droppedAsCostly(slow.Node); dropped > 0 {
					t.Fatalf("%d frames were dropped as %s", dropped, tooCostly)
				}
				return c.portOfPod(slow).TX-before >= packets*segments
			})
			c.must(f.receiver.SetReadDeadline(time.Now().Add(patience)))
			for i := range packets * segments {
				_, err := f.receiver.Read(b)
				if got := int(binary.BigEndian.Uint16(b)); err != nil || got != i {
					t.Fatalf("datagram %d is lost: %v", i, err)
				}
			}
		}
		if names := c.reportedAsSlow(slow.Node); len(names) > 0 {
			t.Errorf("%v are reported as slow", names)
		}
	})
}

// The router's kernel cuts each packet for a device without TSO, and the host behind it checks each segment. All that runs
// on the worker's thread. The streams together fit into the router's queue.
func TestRouterLosesNothingAndItsTunnelStaysMerged(t *testing.T) {
	t.Parallel()
	const streams = 16
	c, behind, router, remote := podsWith(t, "portSecurity: None", "")
	c.on(router, "ip link add out0 type veth peer name eth1 netns "+netnsOf(behind.Netns()),
		"ip addr add 192.168.7.1/24 dev out0; ip link set out0 up; ethtool -K out0 tso off gso off",
		"sysctl -qw net.ipv4.ip_forward=1; iptables -t nat -A POSTROUTING -o out0 -j MASQUERADE")
	c.on(behind, "ip addr add 192.168.7.2/24 dev eth1; ip link set eth1 up")
	c.on(remote, "ip route add 192.168.7.0/24 via "+router.IP4().String())
	c.addFirewallRules(behind, 2000)
	overlay{families[0], true}.between(c, remote, router)
	upload := func(to *lab.Pod, address string) {
		errs := make(chan error)
		for range streams {
			go func() { errs <- lab.Upload(remote, to, netip.MustParseAddr(address), 300<<10) }()
		}
		for range streams {
			c.must(<-errs)
		}
	}
	for range 4 {
		upload(behind, "192.168.7.2")
	}
	merged := c.portOfPod(router).TXMerged
	testkit.Until(t, "the tunnel's segments are merged", func() bool {
		upload(router, "172.31.0.2")
		return c.portOfPod(router).TXMerged > merged
	})
	if dropped := c.droppedAsCostly(router.Node); dropped != 0 {
		t.Errorf("%d frames were dropped as %s", dropped, tooCostly)
	}
}

// The new agent does not get the queues, so the old one must deliver them first.
func TestUpgradeDeliversTheFramesThatWaitForASlowPod(t *testing.T) {
	t.Parallel()
	c, local, slow, _ := podsWith(t, "", "")
	c.addFirewallRules(slow, 2000)
	f := c.udpFlows(local, slow, slow.IP4(), 1)
	c.setOption(f.receiver, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20)
	upgraded := make(chan error, 1)
	go func() { upgraded <- slow.Node.TakeOver(c.ctx) }()
	// A burst fits into the sender's ring even if no worker runs.
	const burst = 200
	b := make([]byte, 20)
	for len(upgraded) == 0 {
		for range burst {
			_, err := f.senders[0].Write(b)
			c.must(err)
		}
		c.must(f.receiver.SetReadDeadline(time.Now().Add(patience)))
		for range burst {
			_, err := f.receiver.Read(b)
			c.must(err)
		}
	}
	c.must(<-upgraded)
}
