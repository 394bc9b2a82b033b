// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// refused pings a SID, and fails the test unless ping reports the SID as unreachable.
func (c *cluster) refused(who string, from testnet.Commander, sid netip.Addr, args ...string) {
	c.t.Helper()
	out, err := from.Command(c.ctx, "ping", append(append([]string{"-c", "1", "-i", "0.1", "-w", pingPatience}, args...), sid.String())...).CombinedOutput()
	if err == nil || (!strings.Contains(strings.ToLower(string(out)), "unreachable") && !strings.Contains(string(out), "No route to host")) {
		c.t.Errorf("%s -> %s: want unreachable: %v\n%s", who, sid, err, out)
	}
}

// picot adds routing rules, called the guard. The guard blocks packets to every locator (a node's SRv6 prefix),
// including the node's own locator. It applies to the node itself, and to the pods that the node's kernel routes. A SID
// still answers an echo request from the underlay (RFC 9259), and picot still carries the pods' IPv4 and IPv6 traffic.
func TestGuardKeepsOthersOutOfLocators(t *testing.T) {
	t.Parallel()
	c := newCluster(t, overNative, lab.Routed)
	for i := range 2 {
		c.pod(c.node(lab.NodeOptions{}), i+1)
	}
	node, peer := c.Nodes()[0], c.Nodes()[1]
	// Add a pod that the node's kernel routes, and that picot does not manage.
	routed, err := c.AddPod(lab.PodOptions{Name: "routed", Node: node, Addresses: []string{"fd77::2"}, NoEndpoint: true, PlainVeth: true})
	c.must(err)
	c.on(node, "sysctl -qw net.ipv6.conf.all.forwarding=1",
		fmt.Sprintf("ip link set %s up", routed.Device), fmt.Sprintf("ip addr add fd77::1/64 dev %s nodad", routed.Device))
	c.on(routed, "ip -6 route add default via fd77::1")
	c.on(c.Underlay(), fmt.Sprintf("ip -6 route add fd77::/64 via %s", node.Address))
	c.on(peer, fmt.Sprintf("ip -6 route add fd77::/64 via %s", peer.Router))
	// With a default route, a packet to the node's own locator would go to the router and come back.
	c.on(node, fmt.Sprintf("ip -6 route add default via %s", node.Router))
	testkit.Eventually(t, "the routed pod reaches the other node", func() error {
		_, err := testnet.Echoes(c.ctx, routed, 1, "-w", "5", peer.Address.String())
		return err
	})
	// Check that the pings reach the underlay before the agent starts. If they are refused later, the cause must be
	// picot's routing rules.
	before := c.dump(c.Underlay(), node.RouterIf, "ip6 dst net "+peer.Locator.String())
	_, _ = routed.Run(c.ctx, "ping", "-c", "1", "-W", "1", c.sid(peer, 7).String())
	_, _ = node.Run(c.ctx, "ping", "-c", "1", "-W", "1", c.sid(peer, 7).String())
	if n := len(before.tshark("", "ipv6.src")); n < 2 {
		t.Fatalf("without a guard %d frames reach the underlay, want at least 2", n)
	}
	c.start(1)

	// Exclude packets whose source is in a locator, because the agents' probes to each other have such a source.
	wire := c.dump(c.Underlay(), node.RouterIf, fmt.Sprintf("(ip6 dst net %[1]s or ip6 dst net %[2]s) and not (ip6 src net %[1]s or ip6 src net %[2]s)", peer.Locator, node.Locator))
	for _, sid := range []netip.Addr{c.sid(peer, 7), c.sid(peer, 0), peer.Locator.Addr().Next()} {
		c.refused("host", node, sid)
		c.refused("routed pod", routed, sid)
	}
	for _, sid := range []netip.Addr{c.sid(node, 7), node.Locator.Addr().Next()} {
		c.refused("host, its own", node, sid)
		c.refused("routed pod, its node's own", routed, sid)
	}
	if rows := wire.tshark("", "ipv6.src", "ipv6.dst"); len(rows) != 0 {
		t.Errorf("packets to a locator reached the underlay despite the guard: %v", rows)
	}
	// The routed pod still reaches addresses outside the locators.
	c.ping(routed, 2, "-i", "0.1", peer.Address.String())

	// A ping with picot's firewall mark reaches the SIDs of other nodes, but not the SIDs of the sending node.
	mark := strconv.Itoa(int(routes.DefaultOwner().Mark))
	c.ping(node, 3, "-m", mark, "-i", "0.1", c.sid(peer, 7).String())
	c.refused("host, its own, marked", node, c.sid(node, 7), "-m", mark)
	for _, n := range c.Nodes() {
		for _, segment := range []uint32{0, 7, 0xffffff} {
			c.ping(c.Underlay(), 3, "-i", "0.1", c.sid(n, segment).String())
		}
	}
	for _, a := range c.Pods()[1].Addresses {
		c.ping(c.Pods()[0], 3, "-i", "0.1", a.String())
	}
	c.account()
}
