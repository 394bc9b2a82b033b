// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/podveth"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// These are limits for the memory of an agent with one worker, in MiB. Its whole pod may use 120 MiB without ports, so
// the process alone must use much less.
const (
	memoryWithoutPorts = 50
	memoryPerPort      = 6
	memoryWith110Ports = 380
)

// newMeteredSite starts two nodes without pods. The first node's agent has the default --max-ports. That agent runs in
// the given cgroup, so that the test can measure the agent's memory.
func newMeteredSite(t *testing.T, in testnet.Cgroup, queues int, o lab.Options) *site {
	t.Helper()
	s := buildMeteredSite(t, in, queues, o)
	s.startAll()
	return s
}

// buildMeteredSite is like newMeteredSite, but does not start the agents.
func buildMeteredSite(t *testing.T, in testnet.Cgroup, queues int, o lab.Options) *site {
	t.Helper()
	o.Underlay = lab.Shared
	l := newLab(t, o)
	s := &site{Lab: l, t: t, ctx: testkit.Within(t, wholeTest)}
	s.must(s.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	s.n1 = s.node(lab.NodeOptions{Workers: 1, Queues: queues, Args: []string{"--max-ports=256", "--deletion-hold=0"}})
	s.n2 = s.node(lab.NodeOptions{})
	s.n1.SetCgroup(in.Dir)
	return s
}

// addThreePods adds the pods a1 and a2 to the first node and b1 to the second, and waits for their ports.
func (s *site) addThreePods() {
	s.t.Helper()
	s.a1 = s.addPod(s.n1, 1)
	s.a2 = s.addPod(s.n1, 2)
	s.b1 = s.addPod(s.n2, 3)
	s.ready()
}

// setIdlePorts gives the first node n ports that lead to no pod. The devices with numbers below "from" must already
// exist; setIdlePorts creates the others.
func (s *site) setIdlePorts(from, n int) {
	s.t.Helper()
	endpoints := make([]string, n)
	for i := range n {
		if i >= from {
			device := fmt.Sprintf("idle%d mtu %d numrxqueues 1 numtxqueues 1", i, s.MTU())
			s.ip(s.n1.Netns(), fmt.Sprintf("link add %s type veth peer name %[1]s netns %s", device, netnsOf(s.UnderlayNetns())))
			s.must(s.n1.Do(func() error { return podveth.PrepareNodeEnd(fmt.Sprint("idle", i)) }))
		}
		endpoints[i] = fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: NetworkEndpoint\nmetadata: {name: idle%d, namespace: default}\n"+
			"spec: {network: red, nodeName: node1, interface: idle%[1]d, mac: '02:00:00:01:%02x:%02x'}\n", i, i>>8, i&0xff)
	}
	s.must(s.WriteManifest("idle", strings.Join(endpoints, "---\n")))
}

// wantPorts waits until the first node has opened or refused n ports in total. The node must report exactly one problem
// with the given code, or no problem if the code is empty. wantPorts returns the number of open ports.
func (s *site) wantPorts(n int, code finding.Code) (open int) {
	s.t.Helper()
	s.at(s.n1, "the ports are open or refused", func(st status.Status) error {
		open = 0
		for _, p := range st.Ports {
			if len(p.Sockets) > 0 {
				open++
			} else if code == "" || !strings.Contains(p.Error, "raise the limit") {
				return fmt.Errorf("port %s: %s", p.Device, p.Error)
			}
		}
		problems := st.Findings.AtLeast(finding.Problem)
		expected := (len(problems) == 0 && code == "") || (len(problems) == 1 && problems[0].Code == code)
		if len(st.Ports) != n || !st.Ready || !expected {
			return fmt.Errorf("%d of %d ports are open, ready: %t, problems: %q", open, len(st.Ports), st.Ready, problems)
		}
		return nil
	})
	return open
}

// usesAtMost waits until the cgroups together use at most "bound" MiB of memory, and returns the amount that they use.
func (s *site) usesAtMost(when string, bound float64, groups ...testnet.Cgroup) (used float64) {
	s.t.Helper()
	testkit.Eventually(s.t, "the memory "+when, func() error {
		used = 0
		for _, g := range groups {
			used += g.Used()
		}
		if used > bound {
			return fmt.Errorf("%.1f MiB, want at most %.1f", used, bound)
		}
		return nil
	})
	s.t.Logf("%s: %.1f MiB", when, used)
	return used
}

func TestMemoryFollowsThePorts(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{status.DriverXDP, status.DriverPacket} {
		t.Run(driver, func(t *testing.T) {
			pod, container := testnet.PodCgroups(t)
			s := newMeteredSite(t, container, 64, lab.Options{AFPacket: driver == status.DriverPacket})
			empty := s.usesAtMost("without ports", memoryWithoutPorts, pod)
			had := 0
			for _, n := range []int{1, 2, 3, 10, 110} {
				s.setIdlePorts(had, n)
				had = s.wantPorts(n, "")
				s.usesAtMost(fmt.Sprintf("with %d ports", n), min(empty+float64(n*memoryPerPort), memoryWith110Ports), pod)
			}
			s.must(s.RemoveManifest("idle"))
			s.wantPorts(0, "")
			s.usesAtMost("after the ports have closed", memoryWithoutPorts, pod)
			s.addThreePods()
			s.reachAll()
		})
	}
}

// After an upgrade, closing ports also frees the memory that the kernel charged to the old agent's pod.
func TestMemoryOfTheOldPodIsReturnedAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	oldPod, oldContainer := testnet.PodCgroups(t)
	newPod, newContainer := testnet.PodCgroups(t)
	s := newMeteredSite(t, oldContainer, 64, lab.Options{})
	s.addThreePods()
	s.setIdlePorts(0, 20)
	s.wantPorts(22, "")

	// The new agent takes over ports whose memory exceeds the new pod's limit. The kernel still charges that memory to
	// the old pod.
	newPod.SetLimit(100)
	s.n1.SetCgroup(newContainer.Dir)
	s.must(s.n1.TakeOver(s.ctx))
	s.setIdlePorts(20, 21)
	if open := s.wantPorts(23, finding.MemoryLimitReached); open != 22 {
		t.Errorf("%d ports are open, want the 22 inherited ones", open)
	}
	s.must(s.RemoveManifest("idle"))
	s.wantPorts(2, "")
	s.usesAtMost("with 2 ports", memoryWithoutPorts+2*memoryPerPort, oldPod, newPod)
	s.reachAll()
}

func TestMemoryLimitRefusesPortsUntilThereIsRoom(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ ofPod, afPacket bool }{
		"limit of the container, af_xdp": {},
		"limit of the pod, af_packet":    {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			pod, container := testnet.PodCgroups(t)
			limited := container
			if c.ofPod {
				limited = pod
			}
			limited.SetLimit(88)
			s := newMeteredSite(t, container, 64, lab.Options{AFPacket: c.afPacket})
			s.addThreePods()
			s.setIdlePorts(0, 40)
			t.Logf("%d ports fit", s.wantPorts(42, finding.MemoryLimitReached))
			for _, way := range [][2]*lab.Pod{{s.a1, s.a2}, {s.a1, s.b1}, {s.b1, s.a2}} {
				s.must(lab.Upload(way[0], way[1], way[1].IP4(), 16<<20))
			}

			// After a restart, the agent must open the same ports as before. The previously refused ports must not use
			// up the memory first.
			s.must(s.n1.Stop(s.ctx))
			s.must(s.n1.Start(s.ctx))
			s.wantPorts(42, finding.MemoryLimitReached)
			s.reachAll()

			limited.SetLimit(200)
			s.wantPorts(42, "")
		})
	}
}

func TestMemoryOfNativeSRv6IsRefusedUntilThereIsRoom(t *testing.T) {
	t.Parallel()
	pod, container := testnet.PodCgroups(t)
	pod.SetLimit(150)
	s := buildMeteredSite(t, container, 128, lab.Options{Transport: model.Native})
	for _, n := range s.Nodes() {
		s.must(n.Start(s.ctx))
	}
	s.told(s.n1, "up0", "raise the limit")
	if got := s.status(s.n1).Findings; len(got.WithCode(finding.UplinkExceedsMemoryLimit)) != 1 {
		t.Errorf("the findings are %q, want %s", got, finding.UplinkExceedsMemoryLimit)
	}

	// The chart requests 800 MiB for native SRv6. The test subtracts 70 MiB for the rest of the pod and for the API
	// client.
	pod.SetLimit(730)
	s.addThreePods()
	idle := testkit.Size(2, 108)
	s.setIdlePorts(0, idle)
	s.wantPorts(2+idle, "")
	s.reachAll()
	t.Logf("with native SRv6: %.1f MiB", pod.Used())
}
