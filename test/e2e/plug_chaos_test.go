// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

var (
	chaosFor  = flag.Duration("chaos", testkit.Size(15*time.Second, time.Minute), "how long TestChaosSettles breaks things")
	chaosSeed = flag.Uint64("chaos-seed", 1, "seed for the random choices of TestChaosSettles")
)

// chaos is a cluster of two nodes in which the test creates random faults.
type chaos struct {
	*site
	r       *rand.Rand
	extra   []*lab.Pod
	number  int
	removed map[*lab.Pod]bool // the pods whose NetworkEndpoint the test has removed
	done    map[string]int
}

// The cluster recovers from random faults under traffic. The test adds and deletes pods, flaps links, kills and
// restarts agents, and edits manifests. Afterwards all pods must reach each other, the frame counters must add up, and
// the agents must have leaked nothing. The flag -chaos-seed fixes the sequence of random numbers, but not the timing.
func TestChaosSettles(t *testing.T) {
	t.Parallel()
	length := *chaosFor
	t.Logf("-chaos-seed %d -chaos %v", *chaosSeed, length)
	s := newSite(t, defaults)
	s.ctx = testkit.Within(t, length+wholeTest)
	s.reachAll()
	totals, before := map[*lab.Node]int{}, map[*lab.Node]held{}
	for _, n := range s.Nodes() {
		totals[n], before[n] = s.status(n).Frames.Total, s.held(n)
	}
	stop := s.everywhere()
	c := &chaos{site: s, r: rand.New(rand.NewPCG(*chaosSeed, 0)), number: 10, removed: map[*lab.Pod]bool{}, done: map[string]int{}}
	for end := time.Now().Add(length); time.Now().Before(end) && !t.Failed(); {
		c.step()
		time.Sleep(time.Duration(c.r.IntN(200)) * time.Millisecond)
	}
	t.Logf("steps performed: %v", c.done)
	stop()
	c.settle()
	s.ready()
	for _, from := range s.Pods() {
		for _, to := range s.Pods() {
			if from != to {
				s.reach(from, to)
			}
		}
	}
	for _, p := range c.extra {
		s.must(s.DeletePod(s.ctx, p))
	}
	for _, n := range s.Nodes() {
		s.at(n, "only the ports of the original pods remain", func(st status.Status) error {
			if want := map[*lab.Node]int{s.n1: 2, s.n2: 1}[n]; len(st.Ports) != want || len(s.pinNames(n)) != want+s.pinnedUplinks() {
				return fmt.Errorf("%d ports, pins %v", len(st.Ports), s.pinNames(n))
			}
			if st.Frames.Total != totals[n] {
				return fmt.Errorf("the pool has %d frames, want %d as at the start", st.Frames.Total, totals[n])
			}
			if len(st.Findings.Only(finding.Problem)) > 0 {
				return fmt.Errorf("problems: %v", st.Findings)
			}
			return nil
		})
		s.base[n] = s.still(n)
		s.holdsNoMore(n, before[n])
		if now := s.held(n); now.rss > before[n].rss+32<<10 {
			t.Errorf("%s: resident memory grew to %d KiB from %d KiB", n.Name, now.rss, before[n].rss)
		}
	}
	s.reachAll()
	s.books()
}

// still waits until the node's counters stop changing and no frame is in flight, and returns the last sample.
func (s *site) still(n *lab.Node) lab.Sample {
	s.t.Helper()
	var last, now lab.Sample
	testkit.Eventually(s.t, n.Name+" is idle", func() (err error) {
		last = now
		now, err = n.Sample(s.ctx)
		if err != nil {
			return err
		}
		f := now.Status.Frames
		if !reflect.DeepEqual(last.Status.Ports, now.Status.Ports) || !reflect.DeepEqual(last.Status.Uplinks, now.Status.Uplinks) ||
			!reflect.DeepEqual(last.Devices, now.Devices) || f.Batch+f.TX+f.Handoff > 0 {
			return fmt.Errorf("the counters are still changing, or frames are in flight: %+v", f)
		}
		for _, p := range now.Status.Ports {
			if p.RX != p.Local+p.Remote+p.Answered+p.Consumed+p.Dropped {
				return fmt.Errorf("%s: the number of received frames differs from the sum of all verdicts: %+v", p.Device, p.Traffic)
			}
		}
		return nil
	})
	return now
}

func (c *chaos) step() {
	c.t.Helper()
	// Repair the Network often, so that traffic flows during most faults.
	if c.r.IntN(3) == 0 {
		c.repair()
	}
	steps := []struct {
		name string
		do   func()
	}{
		{"plug", c.plug}, {"unplug", c.unplug}, {"flap", c.flap}, {"flap", c.flap}, {"kill", c.kill},
		{"restart", c.restart}, {"delete device", c.deleteDevice}, {"endpoint", c.endpoint}, {"bad manifest", c.badManifest},
		{"edit network", c.editNetwork},
	}
	s := steps[c.r.IntN(len(steps))]
	c.done[s.name]++
	s.do()
}

func (c *chaos) anyNode() *lab.Node { return c.Nodes()[c.r.IntN(len(c.Nodes()))] }
func (c *chaos) anyPod() *lab.Pod   { return c.Pods()[c.r.IntN(len(c.Pods()))] }

func (c *chaos) plug() {
	c.t.Helper()
	if len(c.extra) < 4 {
		c.number++
		c.extra = append(c.extra, c.addPod(c.anyNode(), c.number))
	}
}

func (c *chaos) unplug() {
	c.t.Helper()
	if len(c.extra) > 0 {
		i := c.r.IntN(len(c.extra))
		c.must(c.DeletePod(c.ctx, c.extra[i]))
		delete(c.removed, c.extra[i])
		c.extra = append(c.extra[:i], c.extra[i+1:]...)
	}
}

func (c *chaos) flap() {
	c.t.Helper()
	n, p := c.anyNode(), c.anyPod()
	at := [][2]string{
		{n.Netns(), lab.UplinkDevice}, {c.UnderlayNetns(), n.RouterIf}, {p.Netns(), lab.PodDevice}, {p.Node.Netns(), p.Device},
	}[c.r.IntN(4)]
	c.ip(at[0], "link set "+at[1]+" down")
	time.Sleep(time.Duration(c.r.IntN(30)) * time.Millisecond)
	// Leave the node's end of a pod's veth down if the agent is dead or the endpoint is removed. In that state only the
	// agent may bring the device up.
	if (p.Node.Running() && !c.removed[p]) || at[1] != p.Device {
		c.ip(at[0], "link set "+at[1]+" up")
	}
}

func (c *chaos) kill() {
	c.t.Helper()
	for _, n := range c.Nodes() {
		if !n.Running() { // an earlier step killed this agent, so start it again
			c.must(n.Launch(c.ctx))
			return
		}
	}
	c.must(c.anyNode().Kill())
}

func (c *chaos) restart() {
	c.t.Helper()
	n := c.anyNode()
	if n.Running() {
		// An agent that has just started may have no signal handler yet, so SIGTERM can kill it.
		if err := n.Stop(c.ctx); err != nil && !strings.Contains(err.Error(), "signal: terminated") {
			c.t.Error(err)
		}
	}
	c.must(n.Launch(c.ctx))
}

func (c *chaos) deleteDevice() {
	c.t.Helper()
	p := c.anyPod()
	c.must(p.DelDevice(c.ctx))
	time.Sleep(time.Duration(c.r.IntN(50)) * time.Millisecond)
	c.remake(p)
}

func (c *chaos) endpoint() {
	c.t.Helper()
	// Restore the removed endpoint first, so that at most one endpoint is missing.
	for p := range c.removed {
		c.must(p.WriteEndpoint())
		delete(c.removed, p)
		return
	}
	p := c.anyPod()
	c.must(p.RemoveEndpoint())
	c.removed[p] = true
}

func (c *chaos) badManifest() {
	c.t.Helper()
	bad := []string{"kind: [", manifest("Network", "red", "{id: 9}"), manifest("NetworkEndpoint", "x", `{nodeName: node1, network: red, mac: "02:00:00:00:00:01", interface: v-p1}`)}
	c.must(c.WriteManifest("chaos", bad[c.r.IntN(len(bad))]))
}

func (c *chaos) editNetwork() {
	c.t.Helper()
	extra := []string{"", "mtu: 1400", "portSecurity: MAC"}
	c.must(c.AddNetwork("red", 100+c.r.IntN(2), []string{"10.0.0.0/24", "fd00:10::/64"}, extra[c.r.IntN(len(extra))]))
}

// repair removes the invalid manifest and restores the original Network.
func (c *chaos) repair() {
	c.t.Helper()
	c.must(c.RemoveManifest("chaos"))
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
}

// settle restores all manifests and starts the dead agents, as an operator would.
func (c *chaos) settle() {
	c.t.Helper()
	c.repair()
	for p := range c.removed {
		c.must(p.WriteEndpoint())
	}
	for _, n := range c.Nodes() {
		if !n.Running() {
			c.must(n.Launch(c.ctx))
		}
	}
}
