// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// iperf runs iperf3 from one pod to another, and checks that it succeeds.
func (d *duo) iperf(from, to *lab.Pod, args ...string) {
	d.t.Helper()
	testkit.RequireTool(d.t, "iperf3")
	ctx := testkit.Context(d.t)
	server := to.Command(ctx, "iperf3", "-s", "-1")
	testkit.Must(d.t, server.Start())
	defer func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	}()
	testkit.Eventually(d.t, "iperf3 server listens", func() error {
		out, err := to.Run(ctx, "ss", "-Hltn", "sport = :5201")
		if err == nil && out == "" {
			err = errNone
		}
		return err
	})
	out, err := from.Run(ctx, "iperf3", args...)
	if err != nil {
		d.t.Fatalf("iperf3 %v: %v\n%s", args, err, out)
	}
}

func jumbo(o *lab.PodOptions) { o.MTU = 9000 }

// Senders learn the path MTU to another node. The pods have an MTU of 9,000, and the path between the nodes carries
// 1,446 bytes. Packets within a node keep their full length, while TCP and UDP to the other node adapt to the
// path.
func TestNativePathMTUReachesTheSenders(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "tracepath")
	d := newDuo(t, overNative, "", jumbo)
	const fits = 1446
	for _, v6 := range []bool{false, true} {
		ip := func(p *lab.Pod) string {
			if v6 {
				return p.IP6().String()
			}
			return p.IP4().String()
		}
		headers := 28
		if v6 {
			headers = 48
		}
		// Within the node, a packet of 9,000 bytes arrives without fragmentation.
		d.run(d.a, "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", fmt.Sprint(9000-headers), ip(d.b))
		// A long packet to the other node gets an ICMP error with the path MTU. A packet of that size then arrives.
		out, err := d.a.Run(testkit.Context(t), "ping", "-M", "do", "-c", "1", "-W", pingPatience, "-s", fmt.Sprint(9000-headers), ip(d.c))
		if err == nil || !strings.Contains(out, fmt.Sprint(fits)) {
			t.Errorf("ping of 9000 bytes to the other node: %v, want an ICMP error with the path MTU:\n%s", err, out)
		}
		d.run(d.a, "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", fmt.Sprint(fits-headers), ip(d.c))
		out = d.run(d.b, "tracepath", "-n", ip(d.c))
		if !strings.Contains(out, fmt.Sprint("pmtu ", fits)) {
			t.Errorf("tracepath does not report the path MTU %d:\n%s", fits, out)
		}
		for _, to := range []*lab.Pod{d.b, d.c} {
			testkit.Must(t, lab.Upload(d.a, to, netip.MustParseAddr(ip(to)), 2<<20))
		}
		// The sender's stack fragments a datagram that is too long, once it knows the path MTU.
		answerWithName(t, d.c, ip(d.c))
		if got := d.whoAnswers(ip(d.c), 20000, 5000); got != d.c.Name {
			t.Errorf("pod %s answered a datagram to %s", got, ip(d.c))
		}
	}
}

// When a router's link has a small MTU, the router sends Packet Too Big. The agent confirms that MTU with probes, and
// then reports the smaller size to the pods in ICMP errors.
func TestNativePathFollowsANarrowRouter(t *testing.T) {
	t.Parallel()
	d := newDuo(t, overNative, "", nil)
	out, err := d.Underlay().Run(testkit.Context(t), "ip", "link", "set", d.n2.RouterIf, "mtu", "1402")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	full := fmt.Sprint(1446 - 28)
	// The first pings are lost: the router drops them and sends an ICMP error to the node.
	_, _ = d.a.Run(testkit.Context(t), "ping", "-M", "do", "-c", "3", "-i", "0.3", "-W", "1", "-s", full, d.c.IP4().String())
	_, err = d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		for _, n := range s.Nodes {
			if n.Node == d.n2.Name && n.PathMTU == 1402 {
				return nil
			}
		}
		return fmt.Errorf("nodes: %+v", s.Nodes)
	})
	testkit.Must(t, err)
	out, err = d.a.Run(testkit.Context(t), "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", full, d.c.IP4().String())
	if err == nil || !strings.Contains(out, "1348") {
		t.Errorf("ping after the path MTU was lowered: %v, want an ICMP error with the MTU 1348:\n%s", err, out)
	}
	d.run(d.a, "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", fmt.Sprint(1348-28), d.c.IP4().String())
	testkit.Must(t, lab.Upload(d.a, d.c, d.c.IP6(), 2<<20))
	// Packets of the reduced size also pass in the other direction.
	d.run(d.c, "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", fmt.Sprint(1348-28), d.a.IP4().String())
}

// The agent never sends a Packet Too Big with an MTU below 1280, the minimum of IPv6. Instead, the agent's status
// reports that the MTU of the underlay must be raised.
func TestNativePathTooNarrowForIPv6IsAFinding(t *testing.T) {
	t.Parallel()
	d := newDuo(t, overNative, "", nil)
	for _, device := range []string{lab.UplinkDevice} {
		out, err := d.n1.Run(testkit.Context(t), "ip", "link", "set", device, "mtu", "1322")
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	_, err := d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		for _, p := range s.Findings.Only(finding.Problem).Strings() {
			if strings.Contains(p, "a path MTU of 1322") && strings.Contains(p, "): raise the MTU of the underlay to 1500") {
				return nil
			}
		}
		return fmt.Errorf("problems: %q", s.Findings)
	})
	testkit.Must(t, err)
	c := startCapture(t, d.a.Netns(), lab.PodDevice)
	if out, err := d.a.Run(testkit.Context(t), "ping", "-6", "-M", "do", "-c", "3", "-i", "0.3", "-W", "1", "-s", fmt.Sprint(1300-48), d.c.IP6().String()); err == nil {
		t.Errorf("a packet longer than the path MTU arrived:\n%s", out)
	}
	if n := len(c.all(func(f captured) bool { return !f.outgoing && icmp6(f.data) == 2 })); n != 0 {
		t.Errorf("the pod got %d Packet Too Big messages, want none for a path MTU below 1280", n)
	}
	// IPv4 allows an MTU below 1280, so an IPv4 sender does get an ICMP error.
	out, err := d.a.Run(testkit.Context(t), "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", fmt.Sprint(1300-28), d.c.IP4().String())
	if err == nil || !strings.Contains(out, "1268") {
		t.Errorf("IPv4 ping: %v, want an ICMP error with the MTU 1268:\n%s", err, out)
	}
}

// Pod c has an MTU of 1,300. A sender learns that MTU from an ICMP error, whether the sender is on the same node as c
// or on another node.
func TestSenderLearnsASmallerRemoteReceiver(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", func(o *lab.PodOptions) {
		if o.Name == "c" {
			o.MTU = 1300
		}
	})
	for _, from := range []*lab.Pod{d.a, d.d} {
		for to, headers := range map[string]int{d.c.IP4().String(): 28, d.c.IP6().String(): 48} {
			out, err := from.Run(testkit.Context(t), "ping", "-M", "do", "-c", "3", "-i", "0.3", "-W", pingPatience, "-s", fmt.Sprint(1400-headers), to)
			if err == nil || !strings.Contains(out, "1300") {
				t.Errorf("%s sends 1400 bytes to %s: %v, want an ICMP error with the MTU 1300:\n%s", from.Name, to, err, out)
			}
			if out := d.run(from, "ip", "route", "get", to); !strings.Contains(out, "mtu 1300") {
				t.Errorf("%s has not cached the path MTU 1300 to %s: %s", from.Name, to, out)
			}
			d.run(from, "ping", "-M", "do", "-c", "2", "-W", pingPatience, "-s", fmt.Sprint(1300-headers), to)
		}
	}
}
