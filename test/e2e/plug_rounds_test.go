// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// The test adds a pod, flaps its link and deletes the pod, 20 times. The agent must leak no file descriptor, thread,
// BPF pin or memory.
func TestTwentyRoundsLeaveNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	round := func() {
		t.Helper()
		p := s.addPod(s.n1, 9)
		s.ready()
		// Retry, because the other node may learn about the new endpoint later than the pod's own node does.
		testkit.Eventually(t, "the new pod reaches b1", func() error { return pingBoth(s.ctx, p, s.b1, "-c3", "-i0.02", "-W1") })
		s.ip(s.n1.Netns(), "link set "+p.Device+" down")
		s.ip(s.n1.Netns(), "link set "+p.Device+" up")
		s.must(s.DeletePod(s.ctx, p))
		s.at(s.n1, "the port is gone", func(st status.Status) error {
			if pt, there := port(st, p.Device); there {
				return fmt.Errorf("%+v", pt)
			}
			return nil
		})
	}
	round() // warm up, so that one-time allocations do not count as leaks
	before := s.held(s.n1)
	spaces := len(s.namespaces())
	for range 20 {
		round()
	}
	s.holdsNoMore(s.n1, before)
	after := s.held(s.n1)
	t.Logf("before %+v, after %+v", before, after)
	if after.threads > before.threads+4 { // the Go runtime may start a few more threads at any time
		t.Errorf("the number of threads grew to %d from %d", after.threads, before.threads)
	}
	if after.rss > before.rss+16<<10 {
		t.Errorf("resident memory grew to %d KiB from %d KiB", after.rss, before.rss)
	}
	if pins := s.pinNames(s.n1); len(pins) != 2+s.pinnedUplinks() {
		t.Errorf("the pins are %v, want only those of the two original pods and of a native uplink", pins)
	}
	if n := len(s.namespaces()); n != spaces {
		t.Errorf("the lab has %d network namespaces, want %d as before", n, spaces)
	}
	s.reachAll()
	s.books()
}

// namespaces lists the network namespaces of this lab.
func (s *site) namespaces() []string {
	s.t.Helper()
	var names []string
	entries, err := os.ReadDir("/run/netns")
	s.must(err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), s.Tag()+"-") {
			names = append(names, e.Name())
		}
	}
	return names
}

// A pod is reachable again after it is deleted and recreated with the same name and device name, on the same node or on
// the other node.
func TestPodComesBackAndMoves(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	var floods []*flood
	for _, f := range families {
		floods = append(floods, s.flood(f, s.b1, s.a2, "picot"))
	}
	for _, n := range []*lab.Node{s.n1, s.n2, s.n1} {
		s.must(s.DeletePod(s.ctx, s.a1))
		s.a1 = s.addPod(n, 1)
		s.ready()
		s.reachAll()
	}
	for _, f := range floods {
		f.stop()
	}
	s.books()
	testkit.Eventually(t, "the pins of deleted devices are removed", func() error {
		for _, n := range s.Nodes() {
			for _, p := range s.pins(n) {
				if !p.Alive {
					return fmt.Errorf("%s: %+v", n.Name, p)
				}
			}
		}
		return nil
	})
}
