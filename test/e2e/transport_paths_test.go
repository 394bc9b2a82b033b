// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// newPairOnAWire returns a pair with the UDP transport, whose uplinks pass each datagram separately. With its offload,
// a veth passes a batch of them as one large packet, which cannot happen on a real wire.
func newPairOnAWire(t *testing.T, families lab.Families) *pair {
	t.Helper()
	p := newPair(t, lab.Options{Transport: model.UDP, Families: families})
	for _, n := range p.Nodes() {
		p.on(n, "ethtool -K "+lab.UplinkDevice+" tx-udp-segmentation off")
	}
	return p
}

// sendFlows sends a datagram of the given IP length in each of n flows, and returns a function that counts those that
// have arrived.
func (p *pair) sendFlows(from, to *lab.Pod, n, length int) (arrived func() int) {
	p.t.Helper()
	const port = 7777
	p.on(from, fmt.Sprintf("ip neigh replace %s lladdr %s dev %s", to.IP4(), to.MAC, lab.PodDevice))
	p.on(to, fmt.Sprintf("nft 'table ip flows; delete table ip flows; table ip flows { chain in { type filter hook input priority 0; udp dport %d counter drop; }; }'", port))
	for i := range n {
		c := dialFromPort(p.t, from, 20000+i, netip.AddrPortFrom(to.IP4(), port))
		_, err := c.Write(make([]byte, length-28))
		_ = c.Close()
		p.must(err)
	}
	return func() int {
		out, err := to.Run(p.ctx, "nft", "list", "table", "ip", "flows")
		p.must(err)
		_, count, _ := strings.Cut(out, "packets ")
		return atoi(p.t, strings.Fields(count)[0])
	}
}

// The underlay loses the first source port in both directions, and an agent restarts.
func TestBadPathCostsOnlyItsFlows(t *testing.T) {
	t.Parallel()
	p := newPairOnAWire(t, lab.IPv4)
	p.start(1)
	p.forwardRule(fmt.Sprint("udp sport ", udp.FirstSourcePort, " drop"))
	p.must(p.n1.Stop(p.ctx))
	p.must(p.n1.Start(p.ctx))
	_, err := p.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		f := s.Findings.AtLeast(finding.Problem)
		if len(f) != 1 || f[0].Code != finding.PathBroken || !strings.Contains(f[0].Cause, "one of the 16 paths") {
			return fmt.Errorf("findings %q", f)
		}
		return nil
	})
	p.must(err)
	// On average 150 of the 160 flows avoid the port, with a standard deviation of 3.
	for from, to := range map[*lab.Pod]*lab.Pod{p.a: p.b, p.b: p.a} {
		arrived := p.sendFlows(from, to, 160, 100)
		testkit.Until(t, "most flows arrive", func() bool { return arrived() >= 130 })
	}
}

// A hop in the middle drops long packets without an ICMP error. No frame is lost, from the first one on, and the
// datagrams grow to the size that the hop passes.
func TestNarrowHopLosesNoFrame(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		families lab.Families
		match    string
		mtu      int
	}{
		"IPv6 at 1280":    {lab.IPv6, "", 1280},
		"one source port": {lab.IPv4, fmt.Sprint("udp sport ", udp.FirstSourcePort+5), 1496},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPairOnAWire(t, c.families)
			p.forwardRule(fmt.Sprintf("%s meta length > %d drop", c.match, c.mtu))
			p.start(1)
			p.bothUse(model.UDP)
			for range 2 {
				const flows = 100
				arrived := p.sendFlows(p.a, p.b, flows, p.MTU())
				testkit.Until(t, "all flows arrive", func() bool { return arrived() == flows })
				p.pathMTU(c.mtu)
			}
			p.must(p.n1.TakeOver(p.ctx))
			p.carriesTCP()
			p.bothUse(model.UDP)
		})
	}
}

func TestDatagramsGrowToTheRoutesMTU(t *testing.T) {
	t.Parallel()
	jumbo := lab.NodeOptions{MTU: 9000}
	p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4}, jumbo, jumbo)
	p.start(1)
	p.bothUse(model.UDP)
	p.pathMTU(0)
	p.carriesTCP()
}

// A veth passes a batch of datagrams as one long packet, so the router can lose it as a faulty card would.
func TestLostBatchesAreReportedWithTheirRemedy(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4})
	p.forwardRule("meta length > 1500 drop")
	p.start(1)
	for _, n := range p.Nodes() {
		var found finding.List
		reported := func() bool {
			found = p.status(n).Findings.WithCode(finding.SegmentationBroken)
			return len(found) > 0
		}
		testkit.Until(t, "the node reports its card", reported)
		_, command, _ := strings.Cut(found[0].Remedy, "run: ")
		p.on(n, command)
		testkit.Until(t, "the finding ends", func() bool { return !reported() })
	}
	p.carriesTCP()
}
