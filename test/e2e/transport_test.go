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
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// pair is a cluster for the tests of the transports. It has two nodes, with pod a on the first and pod b on
// the second.
type pair struct {
	*cluster
	n1, n2 *lab.Node
	a, b   *lab.Pod
}

// newPair creates a pair, but does not start its agents.
func newPair(t *testing.T, o lab.Options, nodes ...lab.NodeOptions) *pair {
	t.Helper()
	testkit.RequireTool(t, "ping", "ethtool", "nft", "ip6tables")
	p := &pair{cluster: &cluster{Lab: newLab(t, o), t: t, ctx: testkit.Within(t, wholeTest)}}
	p.must(p.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	nodes = append(nodes, lab.NodeOptions{}, lab.NodeOptions{})
	p.n1, p.n2 = p.node(nodes[0]), p.node(nodes[1])
	p.a, p.b = p.addPod(), p.addPod()
	return p
}

// addPod adds a pod to the network red. The pods alternate between the two nodes, beginning with the first node.
func (p *pair) addPod() *lab.Pod {
	p.t.Helper()
	count := len(p.Pods())
	pod, err := p.AddPod(podOptions(p.Nodes()[count%2], count+1))
	p.must(err)
	return pod
}

// bothUse waits until both agents use the given transport, reach each other, and report no problem.
func (p *pair) bothUse(transport model.Transport) {
	p.t.Helper()
	for _, n := range []*lab.Node{p.n1, p.n2} {
		_, err := n.WaitStatus(testkit.Context(p.t), func(s status.Status) error {
			healthy := s.Ready && len(s.ReachedNodes()) == 1 && len(s.Findings.Only(finding.Problem)) == 0
			if !healthy || s.Transport != string(transport) {
				return fmt.Errorf("transport %s, want %s; nodes %+v, findings %q", s.Transport, transport, s.Nodes, s.Findings)
			}
			return nil
		})
		p.must(err)
	}
}

// carriesTCP checks that TCP streams of both families arrive unchanged in both directions.
func (p *pair) carriesTCP() {
	p.t.Helper()
	p.must(lab.Upload(p.a, p.b, p.b.IP4(), 1<<20))
	p.must(lab.Upload(p.b, p.a, p.a.IP6(), 1<<20))
}

// forwardRule adds an nftables rule for the packets that the underlay's router forwards. The returned function removes
// the rule.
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

// flows waits until the stream has received 50 more ping replies.
func (s *stream) flows() {
	s.t.Helper()
	replies := func() int { return strings.Count(s.out.String(), "bytes from") }
	before := replies()
	testkit.Until(s.t, "the stream flows", func() bool { return replies() >= before+50 })
}

// losses returns the number of ping requests that got no reply although a later request got one. It also returns the
// longest time between two replies.
func (s *stream) losses() (lost int, longest time.Duration) {
	s.t.Helper()
	var last float64
	highest := 0
	replies := stampedReply.FindAllStringSubmatch(s.out.String(), -1)
	for _, m := range replies {
		at, err := strconv.ParseFloat(m[1], 64)
		testkit.Must(s.t, err)
		if last != 0 {
			longest = max(longest, time.Duration((at-last)*float64(time.Second)))
		}
		last, highest = at, max(highest, atoi(s.t, m[2]))
	}
	return highest - len(replies), longest.Round(time.Millisecond)
}

// When a firewall drops native SRv6 (IPv6 next header 143), each node reports exactly one problem. The agents do not
// fall back to UDP.
func TestBlockedNativeIsAFindingWithoutFallback(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.Native, Families: lab.DualStack, Discover: true})
	unblock := p.forwardRule("meta l4proto 143 drop")
	p.start(1)
	for _, n := range p.Nodes() {
		_, err := n.WaitStatus(testkit.Context(t), func(s status.Status) error {
			if f := s.Findings.AtLeast(finding.Problem); len(f) != 1 || f[0].Code != finding.PathFiltered || s.Transport != "native" {
				return fmt.Errorf("findings %q, nodes %+v", f, s.Nodes)
			}
			return nil
		})
		p.must(err)
	}
	if out, err := p.a.Run(p.ctx, "ping", "-c1", "-W1", p.b.IP4().String()); err == nil {
		t.Errorf("a ping passed although native SRv6 is blocked:\n%s", out)
	}
	unblock()
	p.bothUse(model.Native)
	p.carriesTCP()
}

// Agents without --uplink find their uplinks. With the UDP transport any kind of device can be the uplink, and the
// agent does not change that device.
func TestAgentsFindTheirUplinks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		prepare func(*pair) // changes the uplink of node1
		want    model.Transport
	}{
		{"different names", func(*pair) {}, model.Native},
		{"foreign XDP program", func(p *pair) { testnet.ForeignXDP(p.t, p.n1.Netns(), "eno1") }, model.UDP},
		{"address on a bridge", func(p *pair) {
			p.on(p.n1, "ip link add br-ex up type bridge", "ip link set eno1 master br-ex")
			p.moveAddresses(p.n1, "eno1", "br-ex")
		}, model.UDP},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, lab.Options{Transport: c.want, Underlay: lab.Shared, Families: lab.DualStack, Discover: true},
				lab.NodeOptions{Uplink: "eno1"}, lab.NodeOptions{Uplink: "enp3s0"})
			c.prepare(p)
			uplink := func() string {
				out, err := p.n1.Run(p.ctx, "sh", "-c", "ip -d link show eno1 | grep -Eo 'prog/xdp id [0-9]+|promiscuity [0-9]+|master \\S+'")
				p.must(err)
				return out
			}
			before := uplink()
			p.start(1)
			p.bothUse(c.want)
			p.carriesTCP()
			if after := uplink(); (after == before) != (c.want == model.UDP) {
				t.Errorf("the uplink's settings are %q and were %q; want a change with native SRv6 only", after, before)
			}
			p.account()
		})
	}
}

// moveAddresses moves a node's addresses from one device to another. The underlay must be of the kind lab.Shared.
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
