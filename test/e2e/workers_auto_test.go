// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"strconv"
	"sync"
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// otherWorkers returns a value of --workers with which a new agent cannot take over the first node's sockets.
func (s *site) otherWorkers() string { return strconv.Itoa(len(s.status(s.n1).Workers) + 1) }

func TestAutoKeepsTheRunningWorkersUntilAColdStart(t *testing.T) {
	t.Parallel()
	const running = 9 // more than auto gives on any machine
	s := newSite(t, defaults, lab.NodeOptions{Workers: running})
	upgrade := func(flag string, wantKept bool) {
		t.Helper()
		s.n1.AddArgs(flag)
		s.must(s.n1.TakeOver(s.ctx))
		s.ready()
		st := s.status(s.n1)
		kept := len(st.Workers) == running
		noted := len(st.Findings.WithCode(finding.WorkersKept)) > 0
		if kept != wantKept || noted != wantKept {
			t.Fatalf("with %s: %d workers and the findings %q; want the old number and a note: %t", flag, len(st.Workers), st.Findings, wantKept)
		}
	}
	s.reachAll()
	wantNoLoss := startLosslessFloods(t, s.a1, s.b1)
	upgrade("--workers=auto", true)
	upgrade("--workers=auto", true)
	wantNoLoss()

	upgrade("--max-ports=17", false) // this change needs a cold start
	s.reachAll()
}

// Eight workers are the most that an agent has by default. Their buffers get pages only under traffic.
func TestMemoryRequestHoldsWithEightWorkers(t *testing.T) {
	t.Parallel()
	const workers, ports = 8, 110
	for name, c := range map[string]struct {
		options lab.Options
		bound   float64 // the chart's request, less 70 MiB for the bindings and the rest of the pod
	}{
		"af_xdp":    {lab.Options{}, 430},
		"af_packet": {lab.Options{AFPacket: true}, 430},
		"native":    {lab.Options{Transport: model.Native}, 730},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			pod, container := testnet.PodCgroups(t)
			s := buildMeteredSite(t, container, 64, c.options)
			s.n1.AddArgs("--workers", strconv.Itoa(workers))
			for i := range workers {
				s.addPod(s.n1, i+1)
			}
			s.addPod(s.n2, workers+1)
			s.startAll()
			s.setIdlePorts(0, ports-workers)
			s.wantPorts(ports, "")
			t.Logf("before traffic: %.1f MiB", pod.Used())
			s.uploadBetweenAllPods(2 << 20)
			s.usesAtMost("after traffic", c.bound, pod)
		})
	}
}

// uploadBetweenAllPods makes all pods send at once, each to every other pod in turn.
func (c *cluster) uploadBetweenAllPods(size int) {
	var senders sync.WaitGroup
	for _, from := range c.Pods() {
		senders.Go(func() {
			for _, to := range c.Pods() {
				if to == from {
					continue
				}
				if err := lab.Upload(from, to, to.IP4(), size); err != nil {
					c.t.Errorf("%s to %s: %v", from.Name, to.Name, err)
					return
				}
			}
		})
	}
	senders.Wait()
}
