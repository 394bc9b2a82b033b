// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// tshark decodes picot's packets on the underlay as Ethernet in IPv6 for every kind of inner frame. It finds no
// malformed packet and gives no warning.
func TestTsharkReadsOurEncapsulation(t *testing.T) {
	t.Parallel()
	c := fourPods(t, overNative)
	pods := c.Pods()
	from, to := pods[0], pods[2]
	// Resolve the neighbours before the capture starts, so that the capture contains no address resolution.
	for _, a := range to.Addresses {
		c.ping(from, 1, a.String())
	}
	k := c.dump(c.Underlay(), from.Node.RouterIf, "not icmp6 and "+noProbes+" and ip6 dst net "+to.Node.Locator.String())
	const dscp = 46
	for _, a := range to.Addresses {
		c.ping(from, 3, "-i", "0.01", "-Q", fmt.Sprint(dscp<<2), a.String())
	}
	ask := unicastARP(t, from, to)
	frames := append([][]byte{ask, withTags(ask, vlanTag{cTag, 9})}, probes(t, from, to, 0)...)
	for _, f := range probes(t, from, to, 1) {
		frames = append(frames, withTags(f, vlanTag{cTag, 100}), withTags(f, vlanTag{sTag, 100}, vlanTag{cTag, 200}))
	}
	delivered := startCapture(t, to.Netns(), lab.PodDevice)
	sendRaw(t, from.Netns(), lab.PodDevice, frames...)
	testkit.Until(t, "the frames have crossed the underlay", func() bool {
		return cameFrom(t, delivered, from, func(f []byte) bool {
			return slices.ContainsFunc(frames, func(sent []byte) bool { return bytes.Equal(f, sent) })
		}) >= len(frames)
	})
	rows := k.tshark("", "frame.protocols", "ipv6.nxt", "ipv6.flow", "ipv6.tclass.dscp", "ipv6.src", "ipv6.hlim",
		"ipv6.plen", "frame.len", "_ws.expert.severity", "_ws.malformed", "arp.opcode", "vlan.id", "ip.dsfield.dscp")
	const pings = 6
	if len(rows) < pings+len(frames) {
		t.Fatalf("captured %d frames, sent %d", len(rows), pings+len(frames))
	}
	kinds := map[string]int{}
	for _, r := range rows {
		protocols := r[0]
		first := func(i int) string {
			v, _, _ := strings.Cut(r[i], ",")
			return v
		}
		if !strings.HasPrefix(protocols, "eth:ethertype:ipv6:eth:ethertype:") {
			t.Errorf("tshark decoded a packet as %s, want Ethernet in IPv6", protocols)
		}
		kinds[strings.TrimPrefix(protocols, "eth:ethertype:ipv6:eth:ethertype:")]++
		if first(1) != "143" || first(5) != "64" {
			t.Errorf("%s: next header %s, hop limit %s; want 143 and 64", protocols, first(1), first(5))
		}
		if label := atoi(t, first(2)); label == 0 {
			t.Errorf("%s: the flow label is 0, want another value", protocols)
		}
		if want := atoi(t, r[7]) - 14 - 40; atoi(t, first(6)) != want {
			t.Errorf("%s: payload length %s, want %d", protocols, first(6), want)
		}
		src := netip.MustParseAddr(first(4))
		b := src.As16()
		hasFunction := b[8] != 0 || b[9] != 0
		hasEntropy := b[14] != 0 || b[15] != 0
		if !from.Node.Locator.Contains(src) || hasFunction || !hasEntropy {
			t.Errorf("%s: source %s: want function 0 and entropy in %s", protocols, src, from.Node.Locator)
		}
		// Fail only on warnings and errors. tshark also adds harmless notes, for example to a ping whose reply is not
		// in the capture.
		for s := range strings.SplitSeq(r[8], ",") {
			if s != "" && atoi(t, s) >= 0x00600000 {
				t.Errorf("%s: tshark reports a warning or an error, with the severity %s", protocols, r[8])
			}
		}
		if r[9] != "" {
			t.Errorf("%s: tshark reports a malformed packet", protocols)
		}
		// r[12] is the DSCP of an inner IPv4 header. The DSCP of an inner IPv6 header is the second value in r[3].
		outer, v6, _ := strings.Cut(r[3], ",")
		inner := cmp.Or(v6, r[12])
		if outer != "0" {
			t.Errorf("%s: the outer DSCP is %s, want 0", protocols, outer)
		}
		if strings.Contains(protocols, "icmp") && !strings.Contains(r[0], "vlan") && inner == fmt.Sprint(dscp) {
			kinds["marked ping"]++
		}
	}
	for kind, least := range map[string]int{
		"ip:icmp:data": 3, "ipv6:icmpv6:data": 3, "marked ping": pings, "arp": 1, "vlan:ethertype:arp": 1,
		"ip:udp:data": 1, "ipv6:udp:data": 1, "vlan:ethertype:ip:udp:data": 1, "vlan:ethertype:ipv6:udp:data": 1,
		"ieee8021ad:ethertype:vlan:ethertype:ip:udp:data": 1, "ieee8021ad:ethertype:vlan:ethertype:ipv6:udp:data": 1,
	} {
		if kinds[kind] < least {
			t.Errorf("%d frames decoded as %s, want %d: %v", kinds[kind], kind, least, kinds)
		}
	}
	c.account()
}

// unicastARP returns a unicast ARP request, as a host sends to confirm a neighbour. picot forwards such a request, and
// the owner of the address answers it.
func unicastARP(t *testing.T, from, to *lab.Pod) []byte {
	t.Helper()
	b := []byte{0, 1, 8, 0, 6, 4, 0, 1}
	frame := ether(t, from, to, 0x0806, nil)
	b = append(append(b, frame[6:12]...), from.IP4().AsSlice()...)
	b = append(append(b, make([]byte, 6)...), to.IP4().AsSlice()...)
	return append(frame, b...)
}

// All packets of a flow have the same flow label and outer source address, so routers keep the flow on one path.
// Different flows have different labels and sources. So routers and NICs that hash either field spread the flows over
// paths and receive queues.
func TestFlowEntropy(t *testing.T) {
	t.Parallel()
	const (
		flows  = 64
		each   = 5
		queues = 4
	)
	c := fourPods(t, overNative, lab.NodeOptions{Queues: queues, Workers: 2}, lab.NodeOptions{Queues: queues, Workers: 2})
	pods := c.Pods()
	from, to := pods[0], pods[2]
	k := c.dump(c.Underlay(), from.Node.RouterIf, "not icmp6 and "+noProbes+" and ip6 dst net "+to.Node.Locator.String())
	before := queuesOf(c.status(to.Node).Uplinks[0].Sockets)
	var frames [][]byte
	for i := range flows {
		f := probes(t, from, to, i)[i%2]
		port := 14 + 20
		if i%2 == 1 {
			port = 14 + 40
		}
		binary.BigEndian.PutUint16(f[port:], uint16(20000+i))
		frames = append(frames, f)
	}
	// A busy machine may lose some frames of a burst, so keep sending until enough frames have arrived.
	testkit.Eventually(t, "enough frames arrive", func() error {
		sendRaw(t, from.Netns(), lab.PodDevice, frames...)
		if n := portOf(t, c.status(to.Node), to.Device).TX; n < flows*each {
			return fmt.Errorf("%d of %d", n, flows*each)
		}
		return nil
	})
	labels := map[string]bool{}
	sources := map[string]bool{}
	perFlow := map[string]string{}
	count := map[string]int{}
	for _, r := range k.tshark("udp", "udp.srcport", "ipv6.flow", "ipv6.src") {
		label, _, _ := strings.Cut(r[1], ",")
		source, _, _ := strings.Cut(r[2], ",")
		if old, ok := perFlow[r[0]]; ok && old != label+source {
			t.Errorf("flow %s changed its flow label or outer source from %s to %s", r[0], old, label+source)
		}
		perFlow[r[0]] = label + source
		labels[label] = true
		sources[source] = true
		count[r[0]]++
	}
	if len(perFlow) != flows {
		t.Errorf("captured %d flows, want %d", len(perFlow), flows)
	}
	for flow, n := range count {
		if n < 2 {
			t.Errorf("captured %d frame of flow %s: too few to compare", n, flow)
		}
	}
	if len(labels) < 60 || len(sources) < 60 {
		t.Errorf("%d labels and %d sources of %d flows, want 60 of each", len(labels), len(sources), flows)
	}
	after, used := queuesOf(c.status(to.Node).Uplinks[0].Sockets), 0
	for q := range after {
		if after[q].received > before[q].received {
			used++
		}
	}
	if used < 3 {
		t.Errorf("%d of the receiver's %d queues had frames, want 3: %v", used, queues, after)
	}
	t.Logf("%d labels, %d sources, %d queues", len(labels), len(sources), used)
	c.account()
}
