// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

// pair is a cluster for the tests of the transports. It has two nodes, with pod a on the first and pod b on
// the second.
type pair struct {
	*cluster
	n1, n2 *lab.Node
	a, b   *lab.Pod
}

// anyTransportMTU is the MTU of a network that fits both transports on an underlay with an MTU of 1500.
const anyTransportMTU = 1500 - model.SRv6Overhead - model.UDPOverhead6

// newPair creates a pair, but does not start its agents.
func newPair(t *testing.T, o lab.Options, nodes ...lab.NodeOptions) *pair {
	t.Helper()
	testnet.RequireTool(t, "ping", "ethtool", "nft", "ip6tables")
	p := &pair{cluster: &cluster{Lab: newLabWith(t, o), t: t, ctx: testnet.Within(t, wholeTest)}}
	p.setMTU(anyTransportMTU)
	nodes = append(nodes, lab.NodeOptions{}, lab.NodeOptions{})
	p.n1, p.n2 = p.node(nodes[0]), p.node(nodes[1])
	p.a, p.b = p.addPod(), p.addPod()
	return p
}

// addPod adds a pod to the network red. The nodes take turns, beginning with the first.
func (p *pair) addPod() *lab.Pod {
	p.t.Helper()
	count := len(p.Pods())
	o := podOptions(p.Nodes()[count%2], count+1)
	o.MTU = anyTransportMTU
	pod, err := p.AddPod(o)
	p.must(err)
	return pod
}

// setMTU sets the MTU of the network red. It does not change the pods' devices.
func (p *pair) setMTU(mtu int) {
	p.t.Helper()
	p.must(p.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, fmt.Sprint("mtu: ", mtu)))
}

// uses waits until a node reaches the other node by a transport, for a reason that contains the given text,
// and has no problem.
func (p *pair) uses(n *lab.Node, transport model.Transport, reason string) {
	p.t.Helper()
	s, err := n.WaitStatus(testnet.Within(p.t, patience), func(s status.Status) error {
		if len(s.Nodes) != 1 || !s.Ready || len(s.Findings.Only(finding.Problem)) > 0 {
			return fmt.Errorf("nodes %+v, findings %q", s.Nodes, s.Findings)
		}
		if peer := s.Nodes[0]; peer.Transport != string(transport) || !strings.Contains(peer.TransportReason, reason) {
			return fmt.Errorf("want transport %s because of %q: %+v", transport, reason, peer)
		}
		return nil
	})
	p.must(err)
	p.t.Logf("%s uses %s: %s", n.Name, transport, s.Nodes[0].TransportReason)
}

// bothUse is uses for both nodes.
func (p *pair) bothUse(transport model.Transport, reason string) {
	p.t.Helper()
	p.uses(p.n1, transport, reason)
	p.uses(p.n2, transport, reason)
}

// carriesTCP checks that TCP streams of both families arrive unchanged in both directions.
func (p *pair) carriesTCP() {
	p.t.Helper()
	p.must(lab.Upload(p.a, p.b, p.b.IP4(), 1<<20))
	p.must(lab.Upload(p.b, p.a, p.a.IP6(), 1<<20))
}

// forwardRule adds an nftables rule for the packets that the underlay's router forwards. The function that it
// returns removes the rule.
func (p *pair) forwardRule(rule string) (remove func()) {
	p.t.Helper()
	p.on(p.Underlay(), "nft 'table inet test { chain forward { type filter hook forward priority 0; "+rule+"; }; }'")
	return func() { p.on(p.Underlay(), "nft delete table inet test") }
}

// stream is a ping from pod a to pod b that sends 100 requests per second, until stop is called or the test ends.
type stream struct {
	t    *testing.T
	out  lockedBuffer
	stop context.CancelFunc
}

func (p *pair) startStream() *stream {
	p.t.Helper()
	ctx, stop := context.WithCancel(p.t.Context())
	s := &stream{t: p.t, stop: stop}
	cmd := p.a.Command(ctx, "ping", "-n", "-D", "-i", "0.01", p.b.IP4().String())
	cmd.Stdout = &s.out
	p.must(cmd.Start())
	p.t.Cleanup(func() { _ = cmd.Wait() })
	s.flows()
	return s
}

var stampedReply = regexp.MustCompile(`\[([\d.]+)\] \d+ bytes from \S+ icmp_seq=(\d+) `)

// flows waits for 50 further replies.
func (s *stream) flows() {
	s.t.Helper()
	replies := func() int { return strings.Count(s.out.String(), "bytes from") }
	before := replies()
	testnet.Until(s.t, "the stream flows", func() bool { return replies() >= before+50 })
}

// losses returns the number of requests that got no reply although a later one did, and the longest time
// between two replies.
func (s *stream) losses() (lost int, longest time.Duration) {
	s.t.Helper()
	var last float64
	highest, replies := 0, stampedReply.FindAllStringSubmatch(s.out.String(), -1)
	for _, m := range replies {
		at, err := strconv.ParseFloat(m[1], 64)
		testnet.Must(s.t, err)
		if last != 0 {
			longest = max(longest, time.Duration((at-last)*float64(time.Second)))
		}
		last, highest = at, max(highest, atoi(s.t, m[2]))
	}
	return highest - len(replies), longest.Round(time.Millisecond)
}

// When a firewall starts to drop next header 143, a stream continues by UDP, and the status explains why.
// The stream returns to native SRv6 without loss when the firewall passes it again.
//
// The limit of 5 s is checked only with -short. make test-kernels passes that flag in a virtual machine,
// whose clock does not depend on the load of the host.
func TestBlockedNativeFallsBackToUDP(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.Auto, Families: lab.DualStack})
	p.start(1)
	p.bothUse(model.Native, "")
	s := p.startStream()

	unblock := p.forwardRule("meta l4proto 143 drop")
	p.bothUse(model.UDP, "143")
	s.flows()
	lost, pause := s.losses()
	t.Logf("the stream paused for %v and lost %d requests", pause, lost)
	if testing.Short() && pause > 5*time.Second {
		t.Errorf("the stream paused for %v, want at most 5 s", pause)
	}
	p.carriesTCP()

	unblock()
	start := time.Now()
	p.bothUse(model.Native, "")
	t.Logf("both nodes returned to native SRv6 after %v", time.Since(start).Round(time.Second))
	s.flows()
	if now, _ := s.losses(); now > lost {
		t.Errorf("the return to native SRv6 lost %d requests", now-lost)
	}
	// With UDP blocked, only native SRv6 can carry the stream.
	p.forwardRule("meta l4proto udp drop")
	s.flows()
}

// Agents without --uplink find their uplinks. They use native SRv6 if the uplinks allow it. Otherwise they use
// UDP, report no problem, and leave the uplinks as they are.
func TestAutoChoosesByTheUplink(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		prepare func(*pair) // changes the uplink of node1
		want    model.Transport
		reason  string // a part of node1's reason
	}{
		{"different names", func(*pair) {}, model.Native, ""},
		{"foreign XDP program", func(p *pair) { testnet.ForeignXDP(p.t, p.n1.Netns(), "eno1") }, model.UDP, "XDP"},
		{"address on a bridge", func(p *pair) {
			p.on(p.n1, "ip link add br-ex up type bridge", "ip link set eno1 master br-ex")
			p.moveAddresses(p.n1, "eno1", "br-ex")
		}, model.UDP, "bridge"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, lab.Options{Transport: model.Auto, Underlay: lab.Shared, Families: lab.DualStack, Discover: true},
				lab.NodeOptions{Uplink: "eno1"}, lab.NodeOptions{Uplink: "enp3s0"})
			c.prepare(p)
			uplink := func() string {
				out, err := p.n1.Run(p.ctx, "sh", "-c", "ip -d link show eno1 | grep -Eo 'prog/xdp id [0-9]+|promiscuity [0-9]+|master \\S+'")
				p.must(err)
				return out
			}
			before := uplink()
			p.start(1)
			p.uses(p.n1, c.want, c.reason)
			p.uses(p.n2, c.want, "")
			p.carriesTCP()
			if after := uplink(); (after == before) != (c.want == model.UDP) {
				t.Errorf("the uplink has %q, and had %q", after, before)
			}
			p.account()
		})
	}
}

// moveAddresses moves the addresses of a node in a Shared underlay to another device.
func (p *pair) moveAddresses(n *lab.Node, from, to string) {
	p.t.Helper()
	p.on(n, "ip addr flush scope global dev "+from)
	for _, a := range n.Addresses {
		if a.Is4() {
			p.on(n, fmt.Sprintf("ip addr add %s/24 dev %s", a, to))
		} else {
			p.on(n, fmt.Sprintf("ip addr add %s/64 dev %s nodad", a, to))
		}
	}
}

// Native SRv6 bypasses the kernel, and so IPsec. An agent stops sending natively to a node when an xfrm policy
// matches that node's address.
func TestAutoDoesNotBypassAnIPsecPolicy(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.Auto, Underlay: lab.Shared, Families: lab.DualStack})
	p.start(1)
	p.bothUse(model.Native, "")
	// With "level use", the kernel sends packets unencrypted while it has no keys. So the test needs no ESP.
	p.on(p.n1, fmt.Sprintf("ip xfrm policy add dst %s dir out tmpl proto esp mode transport level use", p.n2.Addresses[0]))
	p.uses(p.n1, model.UDP, "IPsec")
	wire := p.dump(p.Underlay(), p.n1.RouterIf, "-Q", "in", "udp or (ip6 proto 143 and "+noProbes+")")
	p.ping(p.a, 5, "-i", "0.01", p.b.IP4().String())
	requests := wire.tshark("icmp.type == 8", "frame.protocols")
	if len(requests) < 5 {
		t.Errorf("captured %d of 5 requests", len(requests))
	}
	for _, r := range requests {
		if !strings.Contains(r[0], ":ip:udp:gre:") {
			t.Errorf("a request left node1 as %s", r[0])
		}
	}
}
