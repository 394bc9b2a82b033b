// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

func familyFlag(a netip.Addr) string {
	if a.Is4() {
		return "-4"
	}
	return "-6"
}

// WantPath fails the test unless the output of "ip route get" with these arguments contains want.
func (n *NS) WantPath(t testing.TB, args, want string) {
	t.Helper()
	if got := n.IP(t, "route get "+args); !strings.Contains(got, want) {
		t.Errorf("route to %s: %q, want %q", args, got, want)
	}
}

// WantFirstDefaultRoute checks the route that programs such as OpenVPN take for the default route: the first one in the
// main table that has the family of an address. An empty device stands for no route.
func (n *NS) WantFirstDefaultRoute(t testing.TB, family netip.Addr, device string) {
	t.Helper()
	all := n.IP(t, familyFlag(family)+" route show default")
	first, _, _ := strings.Cut(all, "\n")
	if strings.HasPrefix(first, "throw ") { // the kernel then uses no default route of this table
		first = ""
	}
	_, rest, _ := strings.Cut(first, " dev ")
	if got, _, _ := strings.Cut(rest, " "); got != device {
		t.Errorf("the first default route uses the device %q, want %q:\n%s", got, device, all)
	}
}

// WantTunnelOver adds the route and the rules that wg-quick adds for a peer that allows all addresses, and removes them
// again. Packets to the address must enter the tunnel, and the tunnel's own packets must leave through the device. A veth
// stands in for the tunnel, because not every kernel has WireGuard.
func (n *NS) WantTunnelOver(t testing.TB, to netip.Addr, device string) {
	t.Helper()
	Veth(t, End{NS: n, Name: "wg0", Addrs: []string{"100.64.0.2/32", "fd64::2/128"}}, End{NS: n, Name: "wg0-end"})
	defer n.IP(t, "link del wg0")
	ip := familyFlag(to)
	n.IP(t, ip+" route add default dev wg0 table 51820")
	for _, rule := range []string{"not fwmark 51820 table 51820", "table main suppress_prefixlength 0"} {
		n.IP(t, ip+" rule add "+rule)
		defer n.IP(t, ip+" rule del "+rule)
	}
	n.WantPath(t, to.String(), "dev wg0")
	n.WantPath(t, to.String()+" mark 51820", "dev "+device)
}

// WantPathMTULearned sends UDP datagrams of a size that fits the sender's interface, but not the path to an address of
// the namespace "receiver". Some datagram must arrive, first from an unconnected socket and then from a connected one.
func (n *NS) WantPathMTULearned(t testing.TB, receiver *NS, address netip.Addr, size int) {
	t.Helper()
	network := "udp" + familyFlag(address)[1:]
	for _, connected := range []bool{false, true} {
		var server, client *net.UDPConn
		testkit.Must(t, receiver.Do(func() (err error) {
			server, err = net.ListenUDP(network, &net.UDPAddr{IP: address.AsSlice()})
			return err
		}))
		defer server.Close()
		to, _ := server.LocalAddr().(*net.UDPAddr)
		testkit.Must(t, n.Do(func() (err error) {
			if connected {
				client, err = net.DialUDP(network, nil, to)
			} else {
				client, err = net.ListenUDP(network, nil)
			}
			return err
		}))
		defer client.Close()
		data := make([]byte, size)
		testkit.Eventually(t, fmt.Sprintf("a long datagram to reach %s (connected: %t)", address, connected), func() (err error) {
			if connected {
				_, err = client.Write(data)
			} else {
				_, err = client.WriteTo(data, to)
			}
			if err == nil {
				err = server.SetDeadline(time.Now().Add(50 * time.Millisecond))
			}
			if err == nil {
				_, err = server.Read(data)
			}
			return err
		})
	}
}

// Routing returns the routes and rules of both families, without the states that the kernel changes by itself.
func (n *NS) Routing(t testing.TB) string {
	t.Helper()
	var all strings.Builder
	for line := range strings.Lines(n.IP(t, "route show table all") + "\n" + n.IP(t, "-4 rule") + "\n" + n.IP(t, "-6 rule")) {
		if !strings.Contains(line, "table local") && !strings.HasPrefix(line, "fe80::/64") { // the kernel adds these asynchronously
			all.WriteString(strings.TrimSpace(strings.Replace(line, " linkdown", "", 1)) + "\n")
		}
	}
	return all.String()
}
