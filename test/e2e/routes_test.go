// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// routesSpec has routes whose next hops are the pods b and c, on different nodes. Both pods have the routed addresses
// on their loopback devices, so an answer shows which pod a flow has reached.
const routesSpec = `portSecurity: MACAndIP
gateway: {addresses: [10.0.0.1, "fd00:10::1"]}
routes:
- {to: 192.0.2.0/24, via: [10.0.0.11, 10.0.0.12], spread: true}
- {to: 192.0.2.2/32, via: [10.0.0.11]}
- {to: 192.0.2.3/32, via: [10.0.0.12]}
- {to: 192.0.2.128/25, via: [10.0.0.99]}
- {to: "2001:db8:9::/48", via: ["fd00:10::b", "fd00:10::c"], spread: true}
- {to: "2001:db8:9::2/128", via: ["fd00:10::b"]}
- {to: "2001:db8:9::3/128", via: ["fd00:10::c"]}
`

// routedAddresses returns IP addresses that lie outside the network and end in the number n.
func routedAddresses(n int) []string {
	return []string{fmt.Sprint("192.0.2.", n), fmt.Sprint("2001:db8:9::", n)}
}

func newRoutedToOutside(t *testing.T, options lab.Options) *duo {
	t.Helper()
	d := newDuo(t, options, routesSpec, nil)
	d.run(d.a, "sh", "-ec", "ip route add default via 10.0.0.1; ip -6 route add default via fd00:10::1")
	for _, p := range []*lab.Pod{d.b, d.c, d.d} {
		d.run(p, "sh", "-ec", "ip link set lo up; for n in 1 2 3; do ip addr add 192.0.2.$n dev lo; ip addr add 2001:db8:9::$n dev lo; done")
	}
	return d
}

// waitAlive waits until "picot show routes" on the first node lists this number of next hops as alive.
func (d *duo) waitAlive(want int) {
	d.t.Helper()
	testkit.Eventually(d.t, fmt.Sprint(want, " next hops are alive"), func() error {
		out, err := d.n1.Run(testkit.Context(d.t), picot, "show", "routes", "--run-dir", d.n1.RunDir())
		if err != nil || strings.Count(out, " alive ") != want {
			return fmt.Errorf("%v\n%s", err, out)
		}
		return nil
	})
}

// answerWithName answers each UDP datagram to port 7 of the address with the pod's name.
func answerWithName(t *testing.T, p *lab.Pod, address string) {
	var c *net.UDPConn
	testkit.Must(t, p.Do(func() (err error) {
		c, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(address), 7)))
		return err
	}))
	t.Cleanup(func() { _ = c.Close() })
	go func() {
		for b := make([]byte, 1); ; {
			_, from, err := c.ReadFromUDPAddrPort(b)
			if err != nil {
				return
			}
			_, _ = c.WriteToUDPAddrPort([]byte(p.Name), from)
		}
	}()
}

// dialFromPort connects a UDP port of a pod to an address. It waits for the port, because a child process that another
// test is just starting may still hold the port's previous socket.
func dialFromPort(t *testing.T, from *lab.Pod, port int, to netip.AddrPort) (c *net.UDPConn) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint("port ", port, " is free"), func() error {
		return from.Do(func() (err error) {
			c, err = net.DialUDP("udp", &net.UDPAddr{Port: port}, net.UDPAddrFromAddrPort(to))
			return err
		})
	})
	return c
}

// whoAnswers sends a datagram of the given size from a UDP port of pod a, and returns the name of the pod that answers.
func (d *duo) whoAnswers(address string, port, size int) string {
	d.t.Helper()
	c := dialFromPort(d.t, d.a, port, netip.AddrPortFrom(netip.MustParseAddr(address), 7))
	defer c.Close()
	name := make([]byte, 1)
	testkit.Eventually(d.t, fmt.Sprintf("%s answers %d bytes from port %d", address, size, port), func() error {
		_ = c.SetDeadline(time.Now().Add(2 * time.Second))
		if _, err := c.Write(make([]byte, size)); err != nil {
			return err
		}
		_, err := io.ReadFull(c, name)
		return err
	})
	return string(name)
}

func TestRoutesCarryTrafficOutOfTheNetwork(t *testing.T) {
	testRoutesCarryTrafficOutOfTheNetwork(t, defaults)
}

func testRoutesCarryTrafficOutOfTheNetwork(t *testing.T, options lab.Options) {
	t.Parallel()
	d := newRoutedToOutside(t, options)
	d.waitAlive(8)

	// The route with the longest prefix wins. One next hop is on the sender's node, and one is on the other node. These
	// transfers would stall if routed segments had wrong checksums.
	for n, hop := range map[int]*lab.Pod{2: d.b, 3: d.c} {
		for _, to := range routedAddresses(n) {
			// With --bidir, iperf3 hangs if its second connection overtakes the first. picot keeps the order only within a flow.
			d.iperf(d.a, hop, "-c", to, "-n", "2M")
			d.iperf(d.a, hop, "-c", to, "-n", "2M", "--reverse")
		}
	}
	for to, want := range map[string]string{"198.51.100.1": "Net Unreachable", "2001:db8:8::1": "No route", "192.0.2.200": "Host Unreachable"} {
		if out := d.fails(d.a, "ping", "-c", "1", "-W", pingPatience, to); !strings.Contains(out, want) {
			t.Errorf("ping %s: want %q:\n%s", to, want, out)
		}
	}

	// Pod d also has the routed addresses. It is not a next hop, so it may not use them as source addresses.
	d.run(d.d, "ip", "neigh", "replace", "10.0.0.10", "lladdr", d.a.MAC, "dev", lab.PodDevice)
	d.fails(d.d, "ping", "-c", "1", "-W", "0.1", "-I", "192.0.2.1", "10.0.0.10")
	d.waitDrops(d.n2, d.d, "spoofed_ip", 1)

	// Flows are spread over both next hops. A fragmented datagram reaches the same next hop as the rest of its flow.
	const firstPort, flows = 20000, 16
	for _, to := range routedAddresses(1) {
		answerWithName(t, d.b, to)
		answerWithName(t, d.c, to)
		// Retry, because on a busy machine a next hop can count as down for a moment. Its flows then move to the other
		// next hop.
		testkit.Eventually(t, "both next hops have flows to "+to, func() error {
			var short, long string
			for port := firstPort; port < firstPort+flows; port++ {
				short += d.whoAnswers(to, port, 1)
				long += d.whoAnswers(to, port, 5000)
			}
			if short != long || !strings.Contains(short, "b") || !strings.Contains(short, "c") {
				return fmt.Errorf("short datagrams reach %s, long ones %s", short, long)
			}
			return nil
		})
	}

	// An invalid route does not affect the other routes. When one next hop is then removed, the other gets all flows.
	testkit.Must(t, d.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, routesSpec+"- {to: 0.0.0.0/0, via: [10.9.0.1]}"))
	_, err := d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		if all := strings.Join(s.Findings.Only(finding.Problem).Strings(), "\n"); !strings.Contains(all, "spec.routes[7].via[0]: 10.9.0.1 is outside") {
			return fmt.Errorf("the problems are: %s", all)
		}
		return nil
	})
	testkit.Must(t, err)
	d.waitAlive(8)
	testkit.Must(t, d.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, routesSpec))
	testkit.Must(t, d.c.RemoveEndpoint())
	d.waitAlive(4)
	for _, to := range routedAddresses(1) {
		for port := firstPort; port < firstPort+flows; port++ {
			if got := d.whoAnswers(to, port, 1); got != "b" {
				t.Errorf("port %d to %s reaches pod %s, want b", port, to, got)
			}
		}
	}
}
