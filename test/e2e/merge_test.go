// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"slices"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// A TCP stream arrives unchanged, from the same node and from another node. picot merges the stream's segments into
// long packets, unless the receiver's port has no TSO.
func TestMergedSegmentsArriveIntact(t *testing.T) {
	testMergedSegmentsArriveIntact(t, defaults)
}

func testMergedSegmentsArriveIntact(t *testing.T, options lab.Options) {
	t.Parallel()
	c := fourPods(t, options)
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
	c := newCluster(t, defaults, lab.Routed)
	n := c.node(lab.NodeOptions{})
	c.pod(n, 1)
	vm := c.pod(n, 2)
	virtualize(c, vm, tunTCP)
	c.start(2)
	c.streamsTo(vm, true)
}

// streamsTo sends a TCP stream from the first pod to each address of the pod "to". It checks that picot merges segments
// only if wantMerged is true.
func (c *cluster) streamsTo(to *lab.Pod, wantMerged bool) {
	merged := func() uint64 {
		ports := c.status(to.Node).Ports
		return ports[slices.IndexFunc(ports, func(p status.Port) bool { return p.Device == to.Device })].TXMerged
	}
	for _, a := range to.Addresses {
		before := merged()
		testkit.Eventually(c.t, "a stream to "+a.String(), func() error {
			// The upload may need several tries, because a worker merges segments only when it falls behind the sender.
			c.must(lab.Upload(c.Pods()[0], to, a, 8<<20+1))
			if n := merged() - before; (n > 0) != wantMerged {
				return fmt.Errorf("%d segments were merged", n)
			}
			return nil
		})
	}
}

// An endpoint with "gro: false" gets no packet above its MTU. The other endpoints still get such merged packets.
func TestAnEndpointWithoutGROGetsNoLongPackets(t *testing.T) {
	t.Parallel()
	withEachDriver(t, func(t *testing.T, networkSpec string) {
		c, local, pod, remote := podsWith(t, networkSpec, "gro: false")
		long := func(f captured) bool { return !f.outgoing && len(f.data) > 14+c.MTU() }
		atPod := startCapture(t, pod.Netns(), lab.PodDevice)
		atLocal := startCapture(t, local.Netns(), lab.PodDevice)
		const size = 2 << 20
		testkit.Eventually(t, "a long packet to the other endpoint", func() error {
			c.must(lab.Upload(local, pod, pod.IP4(), size))
			c.must(lab.Upload(remote, pod, pod.IP6(), size))
			// The upload may need several tries, because a worker merges segments only when it falls behind the sender.
			c.must(lab.Upload(pod, local, local.IP4(), size))
			if len(atLocal.all(long)) == 0 || len(atPod.all(func(f captured) bool { return !f.outgoing })) < 2*size/c.MTU() {
				return fmt.Errorf("%s got no long packet, or the capture of %s is incomplete", local.Name, pod.Name)
			}
			return nil
		})
		if got := atPod.all(long); len(got) > 0 {
			t.Errorf("%s got %d long packets, the first of %d bytes", pod.Name, len(got), len(got[0].data))
		}
		c.account()
	})
}
