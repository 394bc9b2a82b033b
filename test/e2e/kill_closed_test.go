// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk/xdp"
)

// hostMAC returns the MAC address of a device on node 1.
func (s *site) hostMAC(device string) []byte {
	s.t.Helper()
	_, rest, _ := strings.Cut(s.ip(s.n1.Netns(), "-o link show "+device), "link/ether ")
	text, _, _ := strings.Cut(rest, " ")
	return macBytes(s.t, text)
}

const (
	alive = "alive-marker-"
	dead  = "dead--marker-"
)

// sendDead sends many frames of every kind from pod a1 while no agent runs. It waits until the XDP program of the pod's
// port has dropped all the frames. sendDead also waits after each round, so that the device's ring cannot overflow.
func (s *site) sendDead() {
	s.t.Helper()
	frames := s.everyKind(dead)
	dropped := func() uint64 { return s.pinnedCounters(s.n1, s.a1.Device).DroppedEmpty }
	for range 20 {
		want := dropped() + uint64(len(frames))
		s.sendFromA1(frames)
		testkit.Until(s.t, "the port's program drops the frames", func() bool { return dropped() >= want })
	}
}

// ids returns the kernel's link ID and program ID of every pin, by device name.
func ids(pins []xdp.Pin) map[string][2]uint32 {
	m := map[string][2]uint32{}
	for _, p := range pins {
		m[p.Name] = [2]uint32{p.LinkID, p.ProgramID}
	}
	return m
}

// After the agent gets SIGKILL or SIGTERM, no frame from a workload port reaches the node, the underlay or another pod.
// A new agent takes over the same XDP programs, and the running ping floods resume by themselves.
func TestDeadAgentIsClosed(t *testing.T) {
	testDeadAgentIsClosed(t, defaults)
}

func testDeadAgentIsClosed(t *testing.T, options lab.Options) {
	requireAFXDP(t)
	t.Parallel()
	for _, end := range []struct {
		name string
		stop func(*site) error
	}{
		{"SIGKILL", func(s *site) error { return s.n1.Kill() }},
		{"SIGTERM", func(s *site) error { return s.n1.Stop(s.ctx) }},
	} {
		t.Run(end.name, func(t *testing.T) {
			s := newSite(t, options)
			s.reachAll()
			floods := s.floodAll()
			before := ids(s.pins(s.n1))
			if len(before) != 2+s.pinnedUplinks() {
				t.Fatalf("pins: %v", before)
			}
			s.must(end.stop(s))

			marks := []string{dead}
			for _, f := range families {
				marks = append(marks, f.mark(alive))
			}
			watches := s.watchAll(marks...)
			s.sendDead()
			for _, w := range watches {
				for _, m := range marks {
					// Outside node 1, allow a few flood frames: node 2 still runs, and b1 may answer earlier
					// requests.
					if n, _ := w.count(m); n > 0 && !(m != dead && w.name != watches[0].name && n < 50) {
						t.Errorf("%s: %d frames with %q while the agent is dead", w.name, n, m)
					}
				}
			}
			if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
				t.Errorf("link and program IDs with a dead agent: %v, were %v", after, before)
			}
			var closed lab.Sample
			quiet := func() { closed = s.quiet(s.n1) }
			for _, f := range floods {
				inner := quiet
				quiet = func() { f.pause(inner) }
			}
			quiet()

			again := s.watchFloods()
			started := time.Now()
			s.must(s.n1.Launch(s.ctx))
			for _, w := range again {
				for _, f := range families {
					first := w.flows(s.t, f, 1)
					t.Logf("gap from process start to the first %s frame at %s: %v", f.name, w.name, first.Sub(started).Round(time.Millisecond))
				}
			}
			if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
				t.Errorf("link and program IDs after the restart: %v, were %v", after, before)
			}
			s.ready()
			s.reachAll()
			for _, f := range floods {
				f.stop()
			}
			s.reopen(s.n1, closed)
			s.books()
		})
	}
}

// floodAll starts IPv4 and IPv6 ping floods from pod a1 to a2 and b1, and waits until all four arrive.
func (s *site) floodAll() (floods []*flood) {
	s.t.Helper()
	for _, to := range []*lab.Pod{s.a2, s.b1} {
		for _, f := range families {
			floods = append(floods, s.flood(f, s.a1, to, alive))
		}
	}
	for _, w := range s.watchFloods() {
		for _, f := range families {
			w.flows(s.t, f, 100)
		}
	}
	return floods
}

// watchFloods watches pods a2 and b1 for the frames of floodAll.
func (s *site) watchFloods() (all []*watch) {
	s.t.Helper()
	for _, p := range []*lab.Pod{s.a2, s.b1} {
		all = append(all, watchNetns(s.t, p.Name, p.Netns(), families[0].mark(alive), families[1].mark(alive)))
	}
	return all
}

// flows waits until the watch has seen the given number of frames of the IPv4 or IPv6 flood. It returns the time of the
// first frame.
func (w *watch) flows(t *testing.T, f family, frames int) (first time.Time) {
	t.Helper()
	testkit.Eventually(t, f.name+" flows to "+w.name, func() error {
		var n int
		n, first = w.count(f.mark(alive))
		if n < frames {
			return fmt.Errorf("%d frames", n)
		}
		return nil
	})
	return first
}

// This test proves that TestDeadAgentIsClosed can fail. Without its XDP program and its bridge, the port
// is open, and IPv4 and IPv6 frames reach the node's stack.
func TestControlPortWithoutProgramAndBridgeLeaks(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	testkit.Pause(t, s.n1.PID()) // a running agent would restore the pin
	s.must(os.Remove(filepath.Join(s.pinDir(s.n1), s.a1.Device, "link")))
	s.must(s.n1.Kill())
	s.on(s.n1, "ip link set "+s.a1.Device+" nomaster")
	w := watchNetns(t, "node1's stack", s.n1.Netns(), families[0].mark(dead), families[1].mark(dead))
	for _, f := range families {
		testkit.Eventually(t, f.name+" frames leak into the stack", func() error {
			s.sendFromA1(s.everyKind(dead))
			if n, _ := w.count(f.mark(dead)); n == 0 {
				return errNone
			}
			return nil
		})
	}
}

// A port that is created while no agent runs stays down, and comes up when the agent starts.
func TestPortPluggedWhileAgentIsDownStaysShut(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*site) error{
		"SIGKILL": func(s *site) error { return s.n1.Kill() },
		"SIGTERM": func(s *site) error { return s.n1.Stop(s.ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, defaults)
			s.must(stop(s))
			// Add a new pod, and recreate the device of an existing one.
			added := s.addPod(s.n1, 4)
			s.must(s.a2.DelDevice(s.ctx))
			s.remake(s.a2)
			w := watchNetns(t, "node1's stack", s.n1.Netns(), dead)
			for _, p := range []*lab.Pod{added, s.a2} {
				out := s.ip(s.n1.Netns(), "-o link show "+p.Device)
				if strings.Contains(out, "UP,") || strings.Contains(out, ",UP") {
					t.Errorf("%s is up: %s", p.Device, out)
				}
				for _, f := range s.everyKind(dead) {
					copy(f[6:12], macBytes(t, p.MAC))
					sendRaw(t, p.Netns(), lab.PodDevice, f)
				}
				s.cutOff(p, s.b1)
			}
			if n, _ := w.count(dead); n > 0 {
				t.Errorf("%d frames reached the node's stack, want none", n)
			}
			s.must(s.n1.Start(s.ctx))
			s.ready()
			s.reach(added, s.b1)
			s.reach(s.b1, added)
			s.reachAll()
		})
	}
}
