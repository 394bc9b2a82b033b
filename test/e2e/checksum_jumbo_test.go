// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"testing"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// Frames that span several buffers arrive complete and with correct checksums, within a node and between nodes. Each
// agent has two workers and four uplink queues.
func TestChecksumsOfJumboFrames(t *testing.T) {
	testChecksumsOfJumboFrames(t, defaults)
}

func testChecksumsOfJumboFrames(t *testing.T, options lab.Options) {
	t.Parallel()
	t.Run("frames of 9000 bytes", func(t *testing.T) { checksumsOfJumboFrames(t, options, 9000, 8900) })
	// This MTU exceeds the largest frame that picot can send, so picot must segment the TCP packets.
	t.Run("frames of 65000 bytes", func(t *testing.T) { checksumsOfJumboFrames(t, options, 65100, 65000) })
}

func checksumsOfJumboFrames(t *testing.T, options lab.Options, underlay, mtu int) {
	t.Parallel()
	testkit.RequireTool(t, "nstat")
	c := newCluster(t, options, lab.Routed)
	// The devices get the full MTU, also where no Network may have it.
	spec := fmt.Sprintf("mtu: %d", min(mtu, fastpath.MaxMTU))
	c.must(c.AddNetwork("jumbo", 200, []string{"10.9.0.0/24", "fd00:9::/64"}, spec))
	for range 2 {
		n := c.node(lab.NodeOptions{MTU: underlay, Workers: 2, Queues: 4})
		for range 2 {
			number := len(c.Pods()) + 1
			o := podOptions(n, number)
			o.Network, o.MTU = "jumbo", mtu
			o.Addresses = []string{fmt.Sprintf("10.9.0.1%d", number), fmt.Sprintf("fd00:9::1%d", number)}
			_, err := c.AddPod(o)
			c.must(err)
		}
	}
	c.start(2)
	pods := c.Pods()
	for _, to := range []*lab.Pod{pods[1], pods[2]} {
		for i, a := range to.Addresses {
			// Ping with the largest packet that needs no fragmentation.
			fits := min(mtu, fastpath.MaxMTU-srv6.BaseOverhead)
			c.ping(pods[0], 5, "-i", "0.01", "-M", "do", "-s", fmt.Sprint(fits-28-20*i), a.String())
			c.transfer(pods[0], to, a, false)
		}
	}
	for _, p := range pods[:3] {
		for name, n := range c.checksumErrors(p) {
			if n != 0 {
				t.Errorf("%s: %s is %d", p.Name, name, n)
			}
		}
	}
	if mtu <= fastpath.MaxMTU { // with a larger MTU, the agent counts each segment as a frame
		c.account()
	}
}
