// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// floodHeartbeats makes a host send HSRP's heartbeats far above their limit, until the test ends.
func (c *cluster) floodHeartbeats(from *lab.Pod) {
	c.t.Helper()
	c.on(from, "ip route add 224.0.0.0/4 dev "+lab.PodDevice)
	var conn net.Conn
	c.must(from.Do(func() (err error) {
		conn, err = net.Dial("udp4", "224.0.0.102:1985")
		return err
	}))
	ctx, stop := context.WithCancel(c.ctx)
	var sender sync.WaitGroup
	sender.Go(func() {
		for b := make([]byte, 1400); ctx.Err() == nil; time.Sleep(time.Millisecond) {
			for range 64 {
				_, _ = conn.Write(b) // the tests check that the flood arrives
			}
		}
	})
	c.t.Cleanup(func() {
		stop()
		sender.Wait()
		_ = conn.Close()
	})
}

// The other tenant's bursts fit into the sockets on their way even if no worker runs.
func TestAFloodOfHeartbeatsCostsAnotherTenantNoFrame(t *testing.T) {
	t.Parallel()
	testkit.SkipInCore(t, "a flood")
	pod, container := testnet.PodCgroups(t)
	s := buildMeteredSite(t, container, 1, defaults)
	s.must(s.AddNetwork("blue", 200, []string{"10.0.0.0/24", "fd00:10::/64"}, "multicast: Groups"))
	from, local, remote := s.addPod(s.n1, 1), s.addPod(s.n1, 2), s.addPod(s.n2, 3)
	var greedy []*lab.Pod
	for i, n := range []*lab.Node{s.n1, s.n1, s.n2, s.n1, s.n1, s.n2} {
		o := podOptions(n, 4+i)
		o.Network = "blue"
		p, err := s.AddPod(o)
		s.must(err)
		greedy = append(greedy, p)
	}
	s.startAll()
	flows := []udpFlows{s.udpFlows(from, local, local.IP4(), 1), s.udpFlows(from, remote, remote.IP4(), 1), s.udpFlows(remote, from, from.IP4(), 1)}
	for _, p := range greedy[:3] {
		s.floodHeartbeats(p)
	}
	testkit.Eventually(t, "the agents have read several times a port's burst", func() error {
		for _, f := range flows {
			s.must(f.burst(slices.Repeat([]int{200}, 32)...))
		}
		for _, p := range greedy[:3] {
			if read := s.portOfPod(p).RX; read < 10_000 {
				return fmt.Errorf("%d frames of %s were read", read, p.Name)
			}
		}
		return nil
	})
	s.usesAtMost("during the floods", float64(memoryWithoutPorts+memoryPerPort*len(s.status(s.n1).Ports)), pod)
}

func TestDroppedHeartbeatsOfALANAreAFindingOfItsNetwork(t *testing.T) {
	t.Parallel()
	testkit.SkipInCore(t, "a flood")
	s := buildSite(t, defaults)
	sw, err := s.AddSwitch()
	s.must(err)
	router, err := sw.AddHost("router", "02:00:00:00:01:01", "10.0.0.200")
	s.must(err)
	s.must(s.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
		"multicast: Groups\nallocation: {ranges: [10.0.0.0/26]}\nexternal: {device: "+lab.ExternalDevice+"}"))
	s.must(s.n1.Start(s.ctx))
	s.floodHeartbeats(router)
	s.at(s.n1, "the agent reports the heartbeats", func(st status.Status) error {
		if found := st.Findings.WithCode(finding.ExternalHeartbeatsDropped); len(found) != 1 || found[0].Object.Name != "red" {
			return fmt.Errorf("the findings are %q", st.Findings.Strings())
		}
		return nil
	})
}
