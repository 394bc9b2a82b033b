// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"cmp"
	"testing"

	"picot.dev/picot/test/lab"
)

// Between all four pods, both families, nothing is lost; between nodes it goes
// over SRv6, each frame, and on a node none does.
func TestPingBetweenAllPods(t *testing.T) {
	t.Parallel()
	c := fourPods(t)
	pods := c.Pods()
	const count = 20
	// A pod's own probes of its remote neighbours would count as frames that left its node.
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
				t.Errorf("%s -> %s on one node: %d frames left it", from.Name, to.Name, got)
			}
			if from.Node != to.Node && got < 2*count {
				t.Errorf("%s -> %s: %d frames over SRv6, want %d", from.Name, to.Name, got, 2*count)
			}
		}
	}
	c.account()
}

// remote is how many frames of a pod went to another node. Those are the frames
// its uplink sent for it.
func (c *cluster) remote(p *lab.Pod) uint64 {
	c.t.Helper()
	return portOf(c.t, c.status(p.Node), p.Device).Remote
}

// Ten thousand echoes, as fast as the answers come. Sixteen are in flight: on a busy machine each
// round trip waits for the scheduler several times.
func TestFloodPing(t *testing.T) {
	t.Parallel()
	c := fourPods(t)
	pods := c.Pods()
	const count = 10_000
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		for _, a := range to.Addresses {
			c.ping(pods[0], count, "-A", "-l", "16", "-w", "600", a.String()) // -w: the last answer may be lost, and it would wait for it
		}
	}
	for _, n := range c.Nodes() {
		s := c.status(n)
		u := cmp.Or(s.UDP, &s.Uplinks[0]).Traffic
		if u.TX < 2*count || u.Local < 2*count {
			t.Errorf("%s: the uplink sent %d and brought %d, want %d each", n.Name, u.TX, u.Local, 2*count)
		}
		if u.TX > 3*count { // the agents probe each other, too
			t.Errorf("%s: the uplink sent %d frames: the pings on one node left it", n.Name, u.TX)
		}
	}
	c.account()
}
