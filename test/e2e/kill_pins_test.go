// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// quickly makes an agent check the kernel's state every 200 ms, so that a test need not wait long.
var quickly = lab.NodeOptions{Args: []string{"--refresh", "200ms"}}

// When another process removes a BPF pin, the agent pins the same link again without waiting for the periodic refresh.
// So the port's XDP program still drops all frames after the agent dies.
func TestRemovedPinIsMadeAgainAndDeathOpensNothing(t *testing.T) {
	t.Parallel()
	for what, path := range map[string]func(dir string) string{
		"link":      func(dir string) string { return filepath.Join(dir, "link") },
		"directory": func(dir string) string { return dir },
	} {
		t.Run(what, func(t *testing.T) {
			s := newSite(t, defaults, lab.NodeOptions{Args: []string{"--refresh", "1h"}})
			s.reachAll()
			before := ids(s.pins(s.n1))
			dir := filepath.Join(s.pinDir(s.n1), s.a1.Device)
			// Rename before deleting, so that the removal is atomic and does not race with the agent's repair.
			taken := filepath.Join(s.BPFFS(), "taken")
			s.must(errors.Join(os.Rename(path(dir), taken), os.RemoveAll(taken)))
			testkit.Eventually(t, "the pin is back", func() error {
				_, err := os.Stat(filepath.Join(dir, "link"))
				return err
			})
			// The agent pins the program and the maps before the link, so all pins exist now.
			if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
				t.Errorf("link and program IDs %v, were %v", after, before)
			}
			s.must(s.n1.Kill())
			watches := s.watchAll(dead)
			s.sendDead()
			for _, w := range watches {
				if n, _ := w.count(dead); n > 0 {
					t.Errorf("%s: %d frames while the agent is dead", w.name, n)
				}
			}
			s.must(s.n1.Start(s.ctx))
			s.ready()
			s.reachAll()
		})
	}
}

// On SIGTERM, the agent restores missing pins before it exits.
func TestOrderlyEndMakesAMissingPinAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults, lab.NodeOptions{Args: []string{"--refresh", "1h"}})
	path := filepath.Join(s.pinDir(s.n1), s.a1.Device, "link")
	s.must(os.Remove(path))
	s.must(s.n1.Stop(s.ctx))
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
	s.wantPortClosed(t)
}

// When another process deletes a socket from the XDP socket map of a port or an uplink, the agent puts the socket back.
func TestEmptiedSlotIsFilledAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t, overNative, quickly)
	s.reachAll()
	for _, device := range []string{s.a1.Device, lab.UplinkDevice} {
		slots, err := ebpf.LoadPinnedMap(filepath.Join(s.pinDir(s.n1), device, "xsks"), nil)
		s.must(err)
		before := s.status(s.n1).Repairs
		s.must(errors.Join(slots.Delete(uint32(0)), slots.Close()))
		s.at(s.n1, "the slot of "+device+" is filled", func(st status.Status) error {
			if st.Repairs == before {
				return fmt.Errorf("%d repairs", st.Repairs)
			}
			return nil
		})
		s.reachAll()
	}
}

// When another process detaches a port's XDP program, the agent attaches a new one without
// waiting for the periodic refresh.
func TestProgramTakenOffByForceComesBack(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults, lab.NodeOptions{Args: []string{"--refresh", "1h"}})
	s.reachAll()
	before := ids(s.pins(s.n1))
	l, err := link.LoadPinnedLink(filepath.Join(s.pinDir(s.n1), s.a1.Device, "link"), nil)
	s.must(err)
	s.must(errors.Join(l.Detach(), l.Close()))
	testkit.Eventually(t, "the agent attaches a new program", func() error {
		if now, ok := s.pinNames(s.n1)[s.a1.Device]; !ok || !now.Alive || now.LinkID == before[s.a1.Device][0] {
			return fmt.Errorf("%+v", now)
		}
		return nil
	})
	s.ready()
	s.reachAll()
	s.must(s.n1.Kill())
	s.wantPortClosed(t)
}

// After a lazy unmount of the bpffs, the agent mounts a new bpffs and restores all pins, without waiting for the
// periodic refresh. So the ports' XDP programs still drop all frames after the agent dies.
func TestUnmountedBPFFSIsMountedAgain(t *testing.T) {
	t.Parallel()
	slow := lab.NodeOptions{Args: []string{"--refresh", "1h"}}
	s := newSite(t, defaults, slow, slow)
	s.reachAll()
	before := ids(s.pins(s.n1))
	s.must(unix.Unmount(s.BPFFS(), unix.MNT_DETACH))
	testkit.Eventually(t, "all pins are back", func() error {
		if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
			return fmt.Errorf("link and program IDs %v, were %v", after, before)
		}
		return nil
	})
	s.ready()
	s.reachAll()
	// The agent also notices the removal of a pin from the new bpffs.
	path := filepath.Join(s.pinDir(s.n1), s.a1.Device, "link")
	s.must(os.Remove(path))
	testkit.Eventually(t, "a removed pin is back", func() error {
		_, err := os.Stat(path)
		return err
	})
	s.must(s.n1.Kill())
	s.wantPortClosed(t)
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.reachAll()
}

// When another program's link is pinned at the path of a port's pin, the agent reports a problem and keeps forwarding.
// The port loses its XDP program when the agent exits, but stays closed.
func TestPinThatCannotBeMadeAgainIsClosedAtTheEnd(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults, quickly)
	s.reachAll()
	s.ip(s.n1.Netns(), "link add other0 type veth peer name other0p")
	theirs := filepath.Join(s.BPFFS(), "theirs")
	s.plantOlder("other0", "someones", ebpf.PerCPUArray, theirs)
	place := filepath.Join(s.pinDir(s.n1), s.a1.Device, "link")
	s.must(os.Rename(filepath.Join(theirs, "link"), place))
	s.at(s.n1, "the agent reports the foreign pin", func(st status.Status) error {
		if text := strings.Join(st.Findings.Only(finding.Unready).Strings(), "\n"); !strings.Contains(text, s.a1.Device) || !strings.Contains(text, "the pin belongs to another existing device") {
			return fmt.Errorf("waiting: %s", text)
		}
		return nil
	})
	s.reachAll()
	s.must(s.n1.Stop(s.ctx))
	node := s.startDaemons(s.n1)
	s.sendFromA1(hostileFrames(s.hostMAC(s.a1.Device)))
	if n := node.received(); n > 0 {
		t.Errorf("%d frames reached the node's stack, want none", n)
	}
	if out := s.ip(s.n1.Netns(), "link show other0"); !strings.Contains(out, "prog/xdp") {
		t.Errorf("the foreign program is gone: %s", out)
	}
	// After the foreign pin is moved away, a new agent attaches the port again.
	s.must(os.Rename(place, filepath.Join(theirs, "link")))
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.reachAll()
}

// wantPortClosed checks that the program of pod a1's port drops all frames while no agent runs.
func (s *site) wantPortClosed(t *testing.T) {
	t.Helper()
	w := watchNetns(t, "node1's stack", s.n1.Netns(), dead)
	s.sendDead()
	if n, _ := w.count(dead); n > 0 {
		t.Errorf("%d frames reached the node's stack, want none", n)
	}
}
