// SPDX-License-Identifier: Apache-2.0

package portguard_test

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/portguard"
	"picot.dev/picot/internal/lab/testnet"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

const (
	port, mark = 4754, 0x7069636f
	ofPicot    = "\x30\x00\x86\xdd" + "SECRET.."
	ofOthers   = "another protocol"
)

// underlay is a node between another node and a pod of the primary network.
type underlay struct {
	peer, node, pod       *testnet.NS
	peerAt, nodeAt, podAt netip.AddrPort
	iptables              string
}

func newUnderlay(t *testing.T, ipv6 bool) *underlay {
	outside, inside, bits, iptables := "192.0.2.", "10.244.0.", "/24", "iptables"
	if ipv6 {
		outside, inside, bits, iptables = "2001:db8:1::", "2001:db8:2::", "/64", "ip6tables"
	}
	u := &underlay{
		peer: testnet.New(t, "peer"), node: testnet.New(t, "node"), pod: testnet.New(t, "pod"), iptables: iptables,
		peerAt: netip.AddrPortFrom(netip.MustParseAddr(outside+"2"), 50000),
		nodeAt: netip.AddrPortFrom(netip.MustParseAddr(outside+"1"), port),
		podAt:  netip.AddrPortFrom(netip.MustParseAddr(inside+"2"), port),
	}
	testnet.Veth(t, testnet.End{NS: u.node, Name: "eth0", Addrs: []string{outside + "1" + bits}}, testnet.End{NS: u.peer, Name: "eth0", Addrs: []string{outside + "2" + bits}})
	testnet.Veth(t, testnet.End{NS: u.node, Name: "pod", Addrs: []string{inside + "1" + bits}}, testnet.End{NS: u.pod, Name: "eth0", Addrs: []string{inside + "2" + bits}})
	u.node.Sysctl(t, "net.ipv4.ip_forward", "1")
	u.node.Sysctl(t, "net.ipv6.conf.all.forwarding", "1")
	u.pod.IP(t, "route add default via "+inside+"1")
	return u
}

// open opens a UDP socket in ns, which is connected if remote is valid.
func open(t *testing.T, ns *testnet.NS, local, remote netip.AddrPort) (c *net.UDPConn) {
	var err error
	ns.Run(t, func() {
		if remote.IsValid() {
			c, err = net.DialUDP("udp", net.UDPAddrFromAddrPort(local), net.UDPAddrFromAddrPort(remote))
		} else {
			c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(local))
		}
	})
	testnet.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func send(t *testing.T, c *net.UDPConn, text string) {
	_, err := c.Write([]byte(text))
	testnet.Must(t, err)
}

func receive(t *testing.T, c *net.UDPConn) string {
	b := make([]byte, 64)
	testnet.Must(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	n, err := c.Read(b)
	testnet.Must(t, err)
	return string(b[:n])
}

func setMark(t *testing.T, c *net.UDPConn, mark int) *net.UDPConn {
	raw, err := c.SyscallConn()
	testnet.Must(t, err)
	testnet.Must(t, raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MARK, mark) }))
	testnet.Must(t, err)
	return c
}

func keep(t *testing.T, ns *testnet.NS, port uint16, mark uint32) (written bool) {
	var err error
	var tables []string
	ns.Run(t, func() { tables, err = portguard.Keep(port, mark) })
	testnet.Must(t, err)
	return len(tables) > 0
}

// Each receiver gets picot's packet without the guard, which shows that its attack works. With the guard only
// the agent gets that packet, and all receivers still get other packets.
func TestOnlyTheAgentReadsPicotsPackets(t *testing.T) {
	var unconnected netip.AddrPort
	for name, receiver := range map[string]func(*testing.T, *underlay, *net.UDPConn) *net.UDPConn{
		"the agent": func(t *testing.T, u *underlay, _ *net.UDPConn) *net.UDPConn {
			return setMark(t, open(t, u.node, u.nodeAt, unconnected), mark)
		},
		"a process that binds the port": func(t *testing.T, u *underlay, _ *net.UDPConn) *net.UDPConn {
			return open(t, u.node, u.nodeAt, unconnected)
		},
		"a process that connects to the sender": func(t *testing.T, u *underlay, _ *net.UDPConn) *net.UDPConn {
			return open(t, u.node, u.nodeAt, u.peerAt)
		},
		"a process with another mark": func(t *testing.T, u *underlay, _ *net.UDPConn) *net.UDPConn {
			return setMark(t, open(t, u.node, u.nodeAt, unconnected), 1)
		},
		"a pod with a hostPort": func(t *testing.T, u *underlay, _ *net.UDPConn) *net.UDPConn {
			u.node.Exec(t, u.iptables, strings.Fields("-t nat -A PREROUTING -p udp --dport 4754 -j DNAT --to-destination "+u.podAt.String())...)
			return open(t, u.pod, u.podAt, unconnected)
		},
		"a masqueraded pod that sends first": func(t *testing.T, u *underlay, peer *net.UDPConn) *net.UDPConn {
			u.node.Exec(t, u.iptables, strings.Fields("-t nat -A POSTROUTING -o eth0 -j MASQUERADE")...)
			c := open(t, u.pod, u.podAt, u.peerAt)
			send(t, c, "hello")
			receive(t, peer)
			return c
		},
	} {
		for family, ipv6 := range map[string]bool{"IPv4": false, "IPv6": true} {
			t.Run(name+"/"+family, func(t *testing.T) {
				t.Parallel()
				u := newUnderlay(t, ipv6)
				peer := open(t, u.peer, u.peerAt, u.nodeAt)
				c := receiver(t, u, peer)
				send(t, peer, ofPicot)
				if got := receive(t, c); got != ofPicot {
					t.Fatalf("without the guard: received %q", got)
				}

				keep(t, u.node, port, mark)
				send(t, peer, ofPicot)
				send(t, peer, ofOthers)
				want := ofOthers
				if name == "the agent" {
					want = ofPicot
				}
				if got := receive(t, c); got != want {
					t.Errorf("with the guard: the first packet is %q, want %q", got, want)
				}
			})
		}
	}
}

func TestGuardIsWrittenOnlyIfItDiffers(t *testing.T) {
	testnet.RequireTool(t, "nft")
	ns := testnet.New(t, "node")
	keep(t, ns, port, mark)
	const list = "nft -s list table $T | sort" // the order of the chains does not matter
	sh := func(script string) string {
		return ns.Exec(t, "sh", "-ec", `T="inet picot-udp-4754"
			edit() { rules=$(nft list chain $T nat-out | sed "$1"); nft delete chain $T nat-out; echo "$rules" | nft -f -; }; `+script)
	}
	want := sh(list)
	for damage, differs := range map[string]bool{
		"nft add table inet other":                  false,
		"edit ''":                                   false, // writes the same chain again
		"nft flush ruleset":                         true,
		"nft flush table $T":                        true,
		"nft add table $T '{ flags dormant; }'":     true,
		"nft add chain $T input '{ policy drop; }'": true,
		"nft add chain $T more '{ type filter hook input priority 0; policy drop; }'": true,
		"nft add set $T more '{ type mark; }'":                                        true,
		"nft rename chain $T input other":                                             true,
		"nft insert rule $T input accept":                                             true,
		"edit 's/dnat to :4754/accept/'":                                              true,
		"edit 's/dport 4754/dport 4755/'":                                             true,
		"edit 's/to :4754/to :4754 random/'":                                          true,
		"edit 's/hook output/hook prerouting/'":                                       true,
		"edit 's/priority -199/priority 5/'":                                          true,
	} {
		sh(damage)
		if written := keep(t, ns, port, mark); written != differs || keep(t, ns, port, mark) || sh(list) != want {
			t.Errorf("%s: written %t, and the table is:\n%s", damage, written, sh(list))
		}
	}
}

func TestTablesOfOthersAreNotGuards(t *testing.T) {
	ns := testnet.New(t, "node")
	nft, err := nftables.New(nftables.WithNetNSFd(ns.FD()))
	testnet.Must(t, err)
	for _, name := range []string{"filter", "53", "picot-udp-mine", "picot-udp-053"} {
		nft.AddTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: name})
	}
	testnet.Must(t, nft.Flush())
	keep(t, ns, port, mark)
	keep(t, ns, 754, mark)
	var ports []uint16
	ns.Run(t, func() {
		if err = portguard.Remove(port); err == nil {
			ports, err = portguard.Ports()
		}
	})
	if err != nil || !slices.Equal(ports, []uint16{754}) {
		t.Errorf("ports %v, error %v, want only 754", ports, err)
	}
}

// An ICMP error quotes the packet that caused it. The kernel gives that quote to the process that has the
// source port when the error arrives, which may be seconds after the agent has ended.
func TestICMPErrorsDoNotRevealPicotsPackets(t *testing.T) {
	for ipv6, option := range map[bool][2]int{false: {unix.SOL_IP, unix.IP_RECVERR}, true: {unix.SOL_IPV6, unix.IPV6_RECVERR}} {
		u := newUnderlay(t, ipv6)
		c := open(t, u.node, netip.AddrPortFrom(u.nodeAt.Addr(), 61000), netip.AddrPortFrom(u.peerAt.Addr(), port))
		raw, err := c.SyscallConn()
		testnet.Must(t, err)
		var fd int
		testnet.Must(t, raw.Control(func(f uintptr) { fd = int(f) }))
		testnet.Must(t, unix.SetsockoptInt(fd, option[0], option[1], 1))
		quote := func() string {
			b, n := make([]byte, 64), 0
			testnet.Until(t, "an ICMP error", func() bool {
				n, _, _, _, err = unix.Recvmsg(fd, b, nil, unix.MSG_ERRQUEUE)
				return err == nil
			})
			return string(b[:n])
		}
		send(t, c, ofPicot)
		if got := quote(); got != ofPicot {
			t.Fatalf("without the guard: the error quotes %q", got)
		}

		keep(t, u.node, port, mark)
		for _, text := range []string{ofPicot, ofOthers} {
			// A send call fails once after an ICMP error has arrived.
			testnet.Until(t, "a sent packet", func() bool { _, err := c.Write([]byte(text)); return err == nil })
		}
		if got := quote(); got != ofOthers {
			t.Errorf("IPv6 %t, with the guard: the first error quotes %q", ipv6, got)
		}
	}
}

func TestGuardPassesPathMTUErrors(t *testing.T) {
	for _, ipv6 := range []bool{false, true} {
		// In this test the namespace "pod" sends to "peer", and "node" is a router with a narrow link.
		u := newUnderlay(t, ipv6)
		u.node.IP(t, "link set eth0 mtu 1300")
		u.configure(t, u.pod, `only input "ct state related accept"`)
		keep(t, u.pod, port, mark)
		c := open(t, u.pod, netip.AddrPortFrom(u.podAt.Addr(), 61000), netip.AddrPortFrom(u.peerAt.Addr(), port))
		send(t, c, ofPicot+strings.Repeat(".", 1400))
		testnet.Must(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.EMSGSIZE) {
			t.Errorf("IPv6 %t: the socket reports %v", ipv6, err)
		}
	}
}
