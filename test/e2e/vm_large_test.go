// SPDX-License-Identifier: Apache-2.0

//go:build vm

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// Each node has only one pod, so three of its workers can get frames only from the other node.
func TestLargeNodeUsesFourWorkersByDefault(t *testing.T) {
	if _, err := os.Stat("/sys/devices/system/node/node1"); err != nil || runtime.NumCPU() != 16 {
		t.Fatal("this test needs 16 CPUs on two NUMA nodes: run scripts/test-kernels large")
	}
	for _, transport := range []model.Transport{model.UDP, model.Native} {
		t.Run(string(transport), func(t *testing.T) {
			c := defaultWorkersOnVirtio(t, transport)
			for _, n := range c.Nodes() {
				if got := len(c.status(n).Workers); got != 4 {
					t.Fatalf("%s has %d workers, want 4", n.Name, got)
				}
			}
			// Every try opens new connections, which a hash assigns to the workers.
			testkit.Eventually(t, "every worker carries frames", func() error {
				c.uploadBetweenAllPods(512 << 10)
				return c.everyWorkerHasRead(300) // more than the agents' probes
			})
			for _, n := range c.Nodes() {
				t.Logf("%s: %+v", n.Name, c.status(n).Workers)
			}
		})
	}
}

// defaultWorkersOnVirtio starts two nodes without --workers. Each has one pod, and a card with its default queues.
func defaultWorkersOnVirtio(t *testing.T, transport model.Transport) *cluster {
	t.Helper()
	l := newLab(t, lab.Options{Underlay: lab.Shared, Transport: transport})
	c := &cluster{Lab: l, t: t, ctx: testkit.Within(t, wholeTest)}
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	c.must(exec.Command("modprobe", "virtio_net").Run())
	testkit.Until(t, "the cards have left the namespaces of the lab before", func() bool {
		paths, _ := filepath.Glob("/sys/bus/virtio/drivers/virtio_net/*/net/*")
		return len(paths) == 2
	})
	for i, card := range cards(t, "virtio_net") {
		n := c.node(lab.NodeOptions{Workers: lab.UnsetWorkers})
		c.pod(n, i+1)
		c.must(n.DelDevice(c.ctx, lab.UplinkDevice))
		c.must(exec.Command("ip", "link", "set", card, "netns", netnsOf(n.Netns()), "name", lab.UplinkDevice).Run())
		_, err := n.Run(c.ctx, "sh", "-ec", fmt.Sprintf("ip link set up0 up; ip addr add %s/64 dev up0 nodad", n.Address))
		c.must(err)
	}
	c.start(1)
	return c
}

func (c *cluster) everyWorkerHasRead(frames uint64) error {
	for _, n := range c.Nodes() {
		for _, w := range c.status(n).Workers {
			if w.Frames < frames {
				return fmt.Errorf("worker %d of %s has read %d frames, want at least %d", w.Worker, n.Name, w.Frames, frames)
			}
		}
	}
	return nil
}
