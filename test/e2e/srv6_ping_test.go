// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"testing"

	"picot.dev/picot/test/lab"
)

// All four pods ping each other over IPv4 and IPv6 without loss. Frames between nodes travel over SRv6, and frames
// between pods of one node never leave that node.
func TestPingBetweenAllPods(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	const count = 20
	// Delay the pods' neighbour probes, because probes to remote pods would count as frames that left the node.
	for _, p := range pods {
		c.must(p.Sysctl("net.ipv4.neigh.eth0.delay_first_probe_time=3600", "net.ipv6.neigh.eth0.delay_first_probe_time=3600"))
	}
	for _, from := range pods {
		for _, to := range pods {
			if from == to {
				continue
			}
			before := c.remote(from)
			for _, a := range to.Addresses {
				c.ping(from, 20, "-i", "0.002", a.String())
			}
			got := c.remote(from) - before
			if from.Node == to.Node && got != 0 {
				t.Errorf("%s -> %s on one node: %d frames left the node, want 0", from.Name, to.Name, got)
			}
			if from.Node != to.Node && got < 2*count {
				t.Errorf("%s -> %s: %d frames over SRv6, want %d", from.Name, to.Name, got, 2*count)
			}
		}
	}
	c.account()
}

// remote returns the number of frames from a pod that its agent has forwarded to another node.
func (c *cluster) remote(p *lab.Pod) uint64 {
	c.t.Helper()
	return portOf(c.t, c.status(p.Node), p.Device).Remote
}

// A flood of 10,000 pings loses none, within a node and between nodes. Sixteen requests are in flight at once, because
// on a busy machine each round trip waits for the scheduler several times.
func TestFloodPing(t *testing.T) {
	t.Parallel()
	c := fourPods(t, defaults)
	pods := c.Pods()
	const count = 10_000
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		for _, a := range to.Addresses {
			c.ping(pods[0], count, "-A", "-l", "16", "-w", "600", a.String()) // -w ends ping if a reply is lost
		}
	}
	for _, n := range c.Nodes() {
		s := c.status(n)
		u := cmp.Or(s.UDP, &s.Uplinks[0]).Traffic
		if u.TX < 2*count || u.Local < 2*count {
			t.Errorf("%s: the uplink sent %d frames and delivered %d, want at least %d each", n.Name, u.TX, u.Local, 2*count)
		}
		if u.TX > 3*count { // the limit leaves room for the agents' own probes
			t.Errorf("%s: the uplink sent %d frames, so pings between local pods must have left the node", n.Name, u.TX)
		}
	}
	c.account()
}
