// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

const gatewaySpec = `gateway:
  addresses: ["10.0.0.1", "10.0.1.1", "fd00:10::1", "fd00:11::1"]
  mac: "02:00:00:00:00:fe"`

// newRouted returns two nodes with four pods. Pods a and c share an IPv4 and an IPv6 subnet, and pods b and d share
// other subnets. Each pod has a default route through the network's gateway.
func newRouted(t *testing.T) *duo {
	t.Helper()
	prefixes := []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64", "fd00:11::/64"}
	d := newDuoWith(t, defaults, prefixes, gatewaySpec, func(o *lab.PodOptions) {
		i := o.Name[0] - 'a'
		o.Addresses = []string{fmt.Sprintf("10.0.%d.%d", i%2, 10+i), fmt.Sprintf("fd00:1%d::%s", i%2, o.Name)}
	})
	for i, p := range d.Pods() {
		d.run(p, "ip", "route", "add", "default", "via", fmt.Sprintf("10.0.%d.1", i%2))
		d.run(p, "ip", "-6", "route", "add", "default", "via", fmt.Sprintf("fd00:1%d::1", i%2))
	}
	return d
}

// The network's gateway routes between subnets, within a node and between nodes. It also answers pings and sends ICMP
// errors.
func TestGatewayRoutes(t *testing.T) {
	t.Parallel()
	d := newRouted(t)
	d.watchOthers()
	// Pods b (same node) and d (other node) are in another subnet than pod a. Pod c is in the same subnet.
	for _, to := range []*lab.Pod{d.b, d.d, d.c} {
		d.run(d.a, "ping", "-c", "2", "-W", pingPatience, to.IP4().String())
		d.run(d.a, "ping", "-6", "-c", "2", "-W", pingPatience, to.IP6().String())
	}
	// The gateway decrements the TTL.
	out := d.run(d.a, "ping", "-c", "1", "-W", pingPatience, d.d.IP4().String())
	if !strings.Contains(out, "ttl=62") && !strings.Contains(out, "ttl=63") {
		t.Errorf("the TTL of the reply was not decremented:\n%s", out)
	}
	for _, to := range []netip.Addr{d.d.IP4(), d.d.IP6()} {
		gw := map[bool]string{true: "10.0.0.1", false: "fd00:10::1"}[to.Is4()]
		out, err := d.a.Run(testkit.Context(t), "ping", "-t", "1", "-c", "1", "-W", pingPatience, to.String())
		if err == nil || !strings.Contains(out, gw) || !strings.Contains(strings.ToLower(out), "exceeded") {
			t.Errorf("hop limit 1 to %s: %v\n%s", to, err, out)
		}
	}
	for _, to := range []string{"10.0.1.99", "fd00:11::99"} {
		out, err := d.a.Run(testkit.Context(t), "ping", "-c", "1", "-W", pingPatience, to)
		if err == nil || !strings.Contains(strings.ToLower(out), "unreachable") {
			t.Errorf("ping %s, which no one has: %v\n%s", to, err, out)
		}
	}
	// The gateway itself answers, on each node.
	for _, p := range []*lab.Pod{d.a, d.d} {
		for _, gw := range []string{"10.0.0.1", "10.0.1.1", "fd00:10::1", "fd00:11::1"} {
			d.run(p, "ping", "-c", "1", "-W", pingPatience, gw)
		}
	}
	testkit.Must(t, lab.Upload(d.a, d.d, d.d.IP4(), 2<<20))
}

// A pod probes its gateway by unicast (neighbour unreachability detection). Each answer must have the router flag, so
// that the pod keeps its route. The timers run 30 times as fast as usual. So the test simulates ten minutes, or an hour
// with PICOT_LONG=1.
func TestGatewayIsConfirmedByUnicast(t *testing.T) {
	t.Parallel()
	d := newRouted(t)
	for _, f := range []string{"ipv4", "ipv6"} {
		for name, value := range map[string]string{
			"base_reachable_time_ms": "1000", "delay_first_probe_time": "1", "retrans_time_ms": "200",
			"ucast_solicit": "300", "mcast_solicit": "300", // with the default of 3 probes, a busy agent would have only 600 ms
		} {
			d.run(d.a, "sysctl", "-qw", fmt.Sprintf("net.%s.neigh.%s.%s=%s", f, lab.PodDevice, name, value))
		}
	}
	c := startCapture(t, d.a.Netns(), lab.PodDevice)
	for _, f := range families { // resolve the gateway first, so that no neighbour entry is incomplete later
		d.run(d.a, "ping", "-c", "1", "-W", pingPatience, f.of(d.d).String())
	}
	gw := macBytes(t, "02:00:00:00:00:fe")
	isProbe := func(f captured) bool {
		return f.outgoing && string(f.data[:6]) == string(gw) && (isARP(f.data) || icmp6(f.data) == 135)
	}
	// A busy machine sends fewer datagrams, and so needs more time for enough probes.
	span := testkit.Size(20*time.Second, 2*time.Minute)
	enough := testkit.Size(8, 50)
	for began := time.Now(); time.Since(began) < span || (len(c.all(isProbe)) < enough && time.Since(began) < span+patience); {
		// Unlike TCP, UDP does not confirm that a neighbour is reachable, so the pod's kernel must probe.
		for _, to := range []string{d.d.IP4().String(), d.d.IP6().String()} {
			d.run(d.a, "bash", "-c", fmt.Sprintf("echo x >/dev/udp/%s/9", to))
		}
		state := d.run(d.a, "ip", "neigh", "show", "dev", lab.PodDevice)
		if strings.Contains(state, "FAILED") || strings.Contains(state, "INCOMPLETE") {
			t.Fatalf("neighbours:\n%s", state)
		}
		time.Sleep(500 * time.Millisecond)
	}
	var probes, answers []captured
	testkit.Eventually(t, "the last probes are answered, too", func() error {
		probes = c.all(isProbe)
		answers = c.all(func(f captured) bool {
			return !f.outgoing && string(f.data[6:12]) == string(gw) && (isARP(f.data) || icmp6(f.data) == 136)
		})
		if len(probes) < enough || len(answers) < len(probes) {
			return fmt.Errorf("%d unicast probes, %d answers", len(probes), len(answers))
		}
		return nil
	})
	for _, f := range answers {
		if icmp6(f.data) == 136 && f.data[58]&0x80 == 0 {
			t.Fatalf("NA without the router flag: %x", f.data)
		}
	}
	if out := d.run(d.a, "ip", "-6", "neigh", "show", "dev", lab.PodDevice); !strings.Contains(out, "router") {
		t.Errorf("the pod's neighbour table does not mark the gateway as a router:\n%s", out)
	}
	t.Logf("%d unicast probes, %d answers", len(probes), len(answers))
}
