// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
)

// A stream arrives byte for byte, from this node and from another. Its segments are merged unless the
// port has no TSO.
func TestMergedSegmentsArriveIntact(t *testing.T) {
	t.Parallel()
	c := fourPods(t)
	pods := c.Pods()
	_, err := pods[3].Node.Run(c.ctx, "ethtool", "-K", pods[3].Device, "tso", "off")
	c.must(err)
	for _, to := range pods[1:] {
		c.streamsTo(to, to != pods[3])
	}
	c.account()
}

func TestMergedSegmentsReachAVirtualMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, lab.Routed)
	n := c.node(lab.NodeOptions{})
	c.pod(n, 1)
	vm := c.pod(n, 2)
	virtualize(c, vm, tunChecksumTSO4TSO6)
	c.start(2)
	c.streamsTo(vm, true)
}

// streamsTo sends from the first pod to each address of another, and checks whether segments are merged.
func (c *cluster) streamsTo(to *lab.Pod, wantMerged bool) {
	merged := func() uint64 {
		ports := c.status(to.Node).Ports
		return ports[slices.IndexFunc(ports, func(p status.Port) bool { return p.Device == to.Device })].TXMerged
	}
	for _, a := range to.Addresses {
		before := merged()
		testnet.Eventually(c.t, time.Minute, "a stream to "+a.String(), func() error {
			c.must(lab.Upload(c.Pods()[0], to, a, 8<<20+1)) // a worker that keeps up with the sender has nothing to merge
			if n := merged() - before; (n > 0) != wantMerged {
				return fmt.Errorf("%d segments were merged", n)
			}
			return nil
		})
	}
}

func TestNoGROMergesNothing(t *testing.T) {
	t.Parallel()
	c := fourPods(t, lab.NodeOptions{Args: []string{"--no-gro"}})
	from, to := c.Pods()[0], c.Pods()[1]
	c.must(lab.Upload(from, to, to.IP4(), 8<<20+1))
	for _, p := range c.status(to.Node).Ports {
		if p.TXMerged != 0 {
			t.Errorf("%s: %d segments were merged", p.Device, p.TXMerged)
		}
	}
}
