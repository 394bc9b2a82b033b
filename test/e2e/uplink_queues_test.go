// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// An uplink may have more receive queues than transmit queues, as virtio-net has with XDP. The agent must send only on
// the queues that can transmit.
func TestUplinkWithFewerTransmitQueues(t *testing.T) {
	t.Parallel()
	s := buildSite(t, overNative, lab.NodeOptions{Queues: 8, Workers: 2})
	_, err := s.n1.Run(s.ctx, "ethtool", "-L", lab.UplinkDevice, "tx", "1")
	s.must(err)
	s.startAll()
	s.reachAll()
	s.books()
}

// setQueues changes the number of queues on which the first node's uplink receives, and its switch port sends.
func (s *site) setQueues(n int) {
	s.t.Helper()
	s.on(s.n1, fmt.Sprintf("ethtool -L %s rx %d tx %[2]d", lab.UplinkDevice, n))
	s.on(s.Underlay(), fmt.Sprintf("ethtool -L %s tx %d", s.n1.RouterIf, n))
}

// receivesOnQueues sends new flows to the first node until each of the n queues of its uplink has received a frame.
func (s *site) receivesOnQueues(n int) {
	s.t.Helper()
	const sourcePortAt = 14 + 20
	sourcePort := uint16(0)
	before := queuesOf(s.status(s.n1).Uplinks[0].Sockets)
	testkit.Eventually(s.t, "every queue receives", func() error {
		frames := make([][]byte, 256)
		for i := range frames {
			sourcePort++
			frames[i] = probes(s.t, s.b1, s.a1, i)[0]
			binary.BigEndian.PutUint16(frames[i][sourcePortAt:], sourcePort)
		}
		sendRaw(s.t, s.b1.Netns(), lab.PodDevice, frames...)
		after := queuesOf(s.status(s.n1).Uplinks[0].Sockets)
		for q := range n {
			if after[q].received == before[q].received {
				return fmt.Errorf("queue %d has received nothing; the uplink has %d sockets", q, len(after))
			}
		}
		return nil
	})
	s.reachAll()
}

func TestUplinkReceivesOn128QueuesAlsoAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	s := buildSite(t, overNative, lab.NodeOptions{Queues: 128, Workers: 2})
	s.startAll()
	if got := s.status(s.n1).Uplinks[0].Queues; got != 128 {
		t.Fatalf("%d queues have a socket, want 128", got)
	}
	s.receivesOnQueues(128)
	s.must(s.n1.TakeOver(s.ctx))
	s.receivesOnQueues(128)
	s.wantAttached(1)
}

// wantAttached checks how often the agents of the first node have given its uplink a new set of sockets.
func (s *site) wantAttached(times int) {
	s.t.Helper()
	s.at(s.n1, "the uplink is attached", func(status.Status) error {
		if got := strings.Count(s.n1.Log(), "uplink attached"); got != times {
			return fmt.Errorf("%d times, want %d", got, times)
		}
		return nil
	})
}

func TestUplinkGetsSocketsOnNewQueuesAtOnce(t *testing.T) {
	t.Parallel()
	s := buildSite(t, overNative, lab.NodeOptions{Queues: 8, Workers: 2, Args: []string{"--refresh=1h"}})
	s.setQueues(1)
	s.startAll()
	s.reachAll()
	s.setQueues(8)
	s.receivesOnQueues(8)
	s.wantAttached(1)
}

// A veth has no zero-copy mode, so TestNodeKeepsItsCardWhileTheAgentHangs checks the mode itself.
func TestUpgradeReplacesTheUplinksSocketsIfZeroCopyChanges(t *testing.T) {
	t.Parallel()
	s := buildSite(t, overNative, lab.NodeOptions{Queues: 2})
	s.startAll()
	for _, step := range []struct {
		flag     string
		attached int
	}{{"--zero-copy", 2}, {"--zero-copy", 2}, {"--zero-copy=false", 3}} {
		s.n1.AddArgs(step.flag)
		s.must(s.n1.TakeOver(s.ctx))
		s.wantAttached(step.attached)
		s.reachAll()
	}
}

func TestMemoryOfManyQueuesIsSmall(t *testing.T) {
	t.Parallel()
	// The kernel's memory for a socket on one shard is outside the cgroup. This is an upper estimate in MiB.
	const kernelPerQueue = 0.7
	for _, queues := range []int{64, 128} {
		t.Run(fmt.Sprint(queues), func(t *testing.T) {
			pod, container := testnet.PodCgroups(t)
			s := newMeteredSite(t, container, queues, lab.Options{Transport: model.Native})
			s.addThreePods()
			s.reachAll()
			t.Logf("%.0f MiB in the pod", pod.Used())
			if total := pod.Used() + float64(queues)*kernelPerQueue; total > 400 {
				t.Errorf("the agent needs %.0f MiB, want at most 400", total)
			}
		})
	}
}

func TestUplinkThatRefusesXDPIsExplained(t *testing.T) {
	t.Parallel()
	s := buildSite(t, overNative, lab.NodeOptions{Queues: 4})
	s.on(s.n1, "ethtool -L "+lab.UplinkDevice+" rx 2")
	s.must(s.n1.Start(s.ctx))
	s.told(s.n1, "peer tx queues", "MTU", "ethtool -L "+lab.UplinkDevice)
}
