// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// TestOverNative runs a selection of other tests over native SRv6. PICOT_TRANSPORT=native runs all tests over that
// transport.
func TestOverNative(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, lab.Options){
		"aborted upgrade": testUpgradeThatBreaksOffChangesNothing,
		"uplink is down":  testUpgradeWhileTheUplinkIsDown,
		"upgrades":        testUpgradesUnderNumberedFrames,
		"dead agent":      testDeadAgentIsClosed,
		"link flaps":      testLinkFlapUnderTraffic,
		"uplink deleted":  testUplinkDeletedUnderTraffic,
		"MTU changes":     testMTUChangeUnderTraffic,
		"accounting":      testEveryFrameIsAccountedForByItsReason,
		"isolation":       testIsolationOnTheSendingSide,
		"pcap":            testPcapTellsWhatBecameOfFrames,
		"jumbo frames":    func(t *testing.T, o lab.Options) { checksumsOfJumboFrames(t, o, 9000, 8900) },
	} {
		t.Run(name, func(t *testing.T) { test(t, overNative) })
	}
}

// inBothUnderlays runs a test with the UDP transport between IPv4 nodes and between IPv6 nodes. A router
// connects the nodes, and forwards only UDP, ICMP and ICMPv6.
func inBothUnderlays(t *testing.T, test func(*testing.T, *pair)) {
	t.Helper()
	for name, families := range map[string]lab.Families{"IPv4": lab.IPv4, "IPv6": lab.IPv6} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPair(t, lab.Options{Transport: model.UDP, Families: families, Discover: true})
			p.forwardRule("meta l4proto != { udp, icmp, ipv6-icmp } drop")
			// A veth device forwards a batch of UDP packets as one large packet. Turn that off, because a real link
			// carries each packet separately.
			p.on(p.n1, "ethtool -K "+lab.UplinkDevice+" tx-udp-segmentation off")
			p.start(1)
			p.bothUse(model.UDP)
			test(t, p)
			p.account()
		})
	}
}

// The UDP transport works across a router: its packets are standard ESP in UDP, it passes the router's congestion marks
// on to the pods, and it adapts to the path MTU.
func TestUDPBehindARouter(t *testing.T) {
	testkit.RequireTool(t, "iptables", "ip6tables")
	t.Parallel()
	inBothUnderlays(t, func(_ *testing.T, p *pair) {
		p.checkUDPHeaders()
		p.checkTrace()
		p.checkCongestionMark()
		p.checkPathMTU()
	})
}

// checkUDPHeaders checks that tshark decodes the packets as ESP, and that a tenant's header decides only their ECN
// field and their source port. The flows must use several source ports, and each flow must keep its own.
func (p *pair) checkUDPHeaders() {
	t := p.t
	const (
		flows  = 64
		rounds = 2
		class  = 48<<2 | 2 // DSCP CS6 with ECT(0)
	)
	wire := p.dump(p.Underlay(), p.n1.RouterIf, "-Q", "in", "udp")
	delivered := startCapture(t, p.b.Netns(), lab.PodDevice)
	portsOfFrame := map[string][]string{}
	for round := range rounds {
		for i := range flows {
			frame := probes(t, p.a, p.b, i)[0]
			binary.BigEndian.PutUint16(frame[14+20:], uint16(20000+i))
			sendRaw(t, p.a.Netns(), lab.PodDevice, frame)
			portsOfFrame[string(frame)] = nil
		}
		testkit.Until(t, "the frames arrive", func() bool { return len(arrived(delivered)) == (round+1)*flows })
	}
	for _, to := range p.b.Addresses {
		p.ping(p.a, 3, "-i", "0.01", "-Q", fmt.Sprint(class), "-t", "5", to.String())
	}

	outer, fields := "ip", []string{"ip.dsfield", "ip.ttl", "ip.flags.df"}
	if p.n1.Addresses[0].Is6() {
		outer, fields = "ipv6", []string{"ipv6.tclass", "ipv6.hlim", "ipv6.flow"}
	}
	packets, rows := p.decode(wire, append(fields, "frame.protocols", "udp.srcport", "udp.dstport", "_ws.malformed")...)
	labelOfPort := map[string]string{}
	withECT := 0
	for _, r := range rows {
		validESP := r[3] == "eth:ethertype:"+outer+":udp:udpencap:esp" && r[6] == ""
		mayFragment := outer == "ip" && r[2] != "1"
		if !validESP || atoi(t, r[5]) != model.DefaultUDPPort || mayFragment {
			t.Errorf("want ESP in UDP to the default port, with the Don't Fragment bit: %q", r)
		}
		labelOfPort[r[4]] = cmp.Or(labelOfPort[r[4]], r[2])
		if atoi(t, r[0])>>2 != 0 || r[1] != "64" || r[2] != labelOfPort[r[4]] {
			t.Errorf("want the DSCP 0, the hop limit 64, and one flow label for each source port: %q", r)
		}
		if atoi(t, r[0]) == class&3 {
			withECT++
		}
	}
	for _, packet := range packets {
		frame := string(packet.data[40:])
		if ports, isFlow := portsOfFrame[frame]; isFlow {
			portsOfFrame[frame] = append(ports, rows[packet.datagrams[0]][4])
		}
	}
	used := map[string]bool{}
	for frame, ports := range portsOfFrame {
		if len(ports) != rounds || ports[0] != ports[1] {
			t.Fatalf("the flow of the frame %x has the source ports %q, want the same one twice", frame, ports)
		}
		used[ports[0]] = true
	}
	if len(used) < 4 || withECT < 2 {
		t.Errorf("captured %d source ports and %d datagrams with ECT(0), want at least 4 and 2", len(used), withECT)
	}
}

// checkTrace checks that "picot trace" prints the transport and the other node's address.
func (p *pair) checkTrace() {
	out, err := p.n1.Run(p.ctx, picot, "trace", "-v", "--run-dir", p.n1.RunDir(), "--in", p.a.Device, "--dst", p.b.IP4().String())
	to := netip.AddrPortFrom(p.n2.Addresses[0], model.DefaultUDPPort).String()
	if err != nil || !strings.Contains(out, "via UDP to "+to) {
		p.t.Errorf("want a trace over UDP to %s: %v\n%s", to, err, out)
	}
}

// checkCongestionMark checks that a router's ECN congestion mark in the outer header reaches the pod (RFC 6040 section 4.2).
func (p *pair) checkCongestionMark() {
	const mark = " -t mangle -A FORWARD -m tos --tos 2/3 -j TOS --or-tos 3"
	p.on(p.Underlay(), "iptables"+mark, "ip6tables"+mark)
	seen := startCapture(p.t, p.b.Netns(), lab.PodDevice)
	p.ping(p.a, 3, "-i", "0.01", "-Q", "0xba", p.b.IP4().String()) // DSCP EF with ECT(0)
	testkit.Until(p.t, "three requests arrive with their DSCP and the mark Congestion Experienced", func() bool {
		return len(seen.all(func(f captured) bool { return !f.outgoing && f.data[12] == 8 && f.data[13] == 0 && f.data[15] == 0xbb })) >= 3
	})
}

// checkPathMTU lowers the MTU of a link behind the router. Packets of the pod's full MTU must pass again, and the
// underlay must carry no IP fragment.
func (p *pair) checkPathMTU() {
	const narrow = 1440
	fragments := p.dump(p.Underlay(), "any", "ip[6:2] & 0x3fff != 0 or ip6[6] == 44")
	// A veth device silently drops packets that exceed its peer's MTU, so node2's uplink needs the smaller MTU too.
	p.on(p.Underlay(), fmt.Sprintf("ip link set %s mtu %d", p.n2.RouterIf, narrow))
	p.on(p.n2, fmt.Sprintf("ip link set %s mtu %d", lab.UplinkDevice, narrow))
	testkit.Eventually(p.t, "the agents send smaller datagrams", func() error {
		_, err := p.a.Run(p.ctx, "ping", "-c", "1", "-W", "1", "-M", "do", "-s", fmt.Sprint(p.MTU()-28), p.b.IP4().String())
		return err
	})
	p.must(lab.Upload(p.a, p.b, p.b.IP6(), 1<<20))
	if rows := fragments.tshark("", "frame.protocols"); len(rows) > 0 {
		p.t.Errorf("the underlay carried fragments: %q", rows)
	}
}

// Ten upgrades, each followed by a change of keys, lose no frame of the UDP transport in either direction.
// PICOT_UPGRADE_RATE=50000 runs this test at 50,000 frames per second, which needs an idle machine.
func TestUpgradesOverUDP(t *testing.T) {
	t.Parallel()
	for _, workers := range []int{1, 4} {
		t.Run(fmt.Sprint("workers=", workers), func(t *testing.T) {
			t.Parallel()
			o := lab.NodeOptions{Workers: workers, Args: []string{"--key-lifetime=1s"}}
			p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4}, o, o)
			// Several pods share the traffic, so that each worker has a port.
			const podsPerNode = 4
			for len(p.Pods()) < 2*podsPerNode {
				p.addPod()
			}
			p.start(podsPerNode)
			p.carriesTCP()
			s := p.site()
			var streams []*numbered
			for i, from := range p.Pods() {
				streams = append(streams, s.numbered(families[i/2%2], from, p.Pods()[i^1]))
			}
			s.upgradeUnder(streams, func(n *lab.Node) { p.awaitNewKeys(n, 1, func() {}) })
		})
	}
}

// With the UDP transport, an agent changes neither the uplink nor the routing tables. "picot cleanup" removes
// everything that the stopped agent has left on the node.
func TestUDPLeavesTheNodeAlone(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4, Discover: true})
	look := func(script string) string {
		out, err := p.n1.Run(p.ctx, "sh", "-ec", script)
		p.must(err)
		return out
	}
	const routing = "ip -4 route show table all; ip -4 rule; ip -6 route show table all | grep -Ev 'fe80::|ff00::'; ip -6 rule; ip link show up0 | grep -c xdp || true"
	const rest = "nft list ruleset; ss -Hanu"
	routingBefore, restBefore := look(routing), look(rest)
	p.start(1)
	p.carriesTCP()
	if now := look(routing); now != routingBefore {
		t.Errorf("with the agent, the node has\n%s\nbefore, it had\n%s", now, routingBefore)
	}
	p.must(p.n1.Stop(p.ctx))
	_, err := p.n1.Run(p.ctx, picot, "cleanup", "--node-name", p.n1.Name, "--bpffs", p.BPFFS(), "--run-dir", p.n1.RunDir(), "--state-dir", p.StateDir())
	p.must(err)
	if now := look(routing) + look(rest); now != routingBefore+restBefore {
		t.Errorf("after the cleanup, the node has\n%s\nbefore, it had\n%s", now, routingBefore+restBefore)
	}
}
