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
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// plantOlder attaches an XDP program to a device of node 1, as another build of picot would. The socket map has the
// current layout, and the counter map has a different layout. plantOlder pins the link and the maps in dir.
func (s *site) plantOlder(device, program string, counters ebpf.MapType, dir string) (linkID uint32) {
	s.t.Helper()
	slots, err := ebpf.NewMap(&ebpf.MapSpec{Name: "picot_xsks", Type: ebpf.XSKMap, KeySize: 4, ValueSize: 4, MaxEntries: 64})
	s.must(err)
	defer slots.Close()
	counts, err := ebpf.NewMap(&ebpf.MapSpec{Name: "picot_counters", Type: counters, KeySize: 4, ValueSize: 24, MaxEntries: 3})
	s.must(err)
	defer counts.Close()
	verdict := int32(1) // 1 is XDP_DROP
	if device == lab.UplinkDevice {
		verdict = 2 // 2 is XDP_PASS
	}
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: program, Type: ebpf.XDP, AttachType: ebpf.AttachXDP, License: "GPL",
		Instructions: asm.Instructions{asm.LoadMapPtr(asm.R1, slots.FD()), asm.LoadMapPtr(asm.R1, counts.FD()),
			asm.Mov.Imm(asm.R0, verdict), asm.Return()},
	})
	s.must(err)
	defer p.Close()
	s.must(os.MkdirAll(dir, 0o700))
	testkit.Must(s.t, netns.DoAt(s.n1.Netns(), func() error {
		nl, err := netlink.LinkByName(device)
		if err != nil {
			return err
		}
		l, err := link.AttachXDP(link.XDPOptions{Program: p, Interface: nl.Attrs().Index, Flags: link.XDPDriverMode})
		if err != nil {
			return err
		}
		defer l.Close()
		info, err := l.Info()
		if err != nil {
			return err
		}
		linkID = uint32(info.ID)
		return errors.Join(l.Pin(filepath.Join(dir, "link")), slots.Pin(filepath.Join(dir, "xsks")), counts.Pin(filepath.Join(dir, "stats")))
	}))
	return linkID
}

// pinMap creates a BPF map that no program uses, and pins it at path.
func (s *site) pinMap(name, path string) {
	s.t.Helper()
	m, err := ebpf.NewMap(&ebpf.MapSpec{Name: name, Type: ebpf.Hash, KeySize: 8, ValueSize: 16, MaxEntries: 3})
	s.must(err)
	defer m.Close()
	s.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), m.Pin(path)))
}

// An agent takes over the XDP links that other builds of picot left, even if their maps have other layouts and names.
// The agent removes picot's unused pins, and keeps the pins of other programs.
func TestAgentComesUpOverLeftoversOfOtherBuilds(t *testing.T) {
	t.Parallel()
	s := buildSite(t, withPlainVeths(overNative))
	own := s.pinDir(s.n1)
	s.ip(s.n1.Netns(), "link add old0 type veth peer name old0p")
	s.ip(s.n1.Netns(), "link set old0 up")
	for _, d := range []string{s.a1.Device, s.a2.Device} {
		s.ip(s.n1.Netns(), "link set "+d+" up") // an earlier agent would have left the device up
	}
	links := map[string]uint32{
		s.a1.Device:      s.plantOlder(s.a1.Device, "picot_work_tag", ebpf.Array, filepath.Join(own, s.a1.Device)),
		s.a2.Device:      s.plantOlder(s.a2.Device, "picot_port", ebpf.PerCPUArray, filepath.Join(own, s.a2.Device)),
		lab.UplinkDevice: s.plantOlder(lab.UplinkDevice, "picot_up_tag", ebpf.Hash, filepath.Join(own, lab.UplinkDevice)),
	}
	s.plantOlder("old0", "picot_work_tag", ebpf.Array, filepath.Join(own, "old0"))
	s.must(os.MkdirAll(filepath.Join(own, "garbage", "deep"), 0o700))
	theirs := []string{filepath.Join(own, "theirs", "map"), filepath.Join(own, s.a1.Device, "theirs"),
		filepath.Join(s.BPFFS(), "foreign", "map"), filepath.Join(s.BPFFS(), "picot_map")}
	for i, path := range theirs {
		s.pinMap([]string{"someones", "someones", "picot_other", "picot_other"}[i], path) // outside the agent's directory, even a map named picot_* is foreign
	}

	s.startAll()
	s.reachAll()
	for device, id := range links {
		if pin := s.pinNames(s.n1)[device]; pin.LinkID != id || !pin.Alive {
			t.Errorf("%s: link %d is %+v now", device, id, pin)
		}
	}
	testkit.Eventually(t, "the agent removes the unused pins", func() error {
		want := map[string]bool{}
		for _, device := range []string{s.a1.Device, s.a2.Device, lab.UplinkDevice} {
			for _, f := range []string{"link", "program", "xsks", "counters"} {
				want[filepath.Join(own, device, f)] = true
			}
		}
		for _, path := range theirs {
			want[path] = true
		}
		return errors.Join(filesBelow(own, want), missing(want))
	})
	if out := s.ip(s.n1.Netns(), "link show old0"); strings.Contains(out, "prog/xdp") || (strings.Contains(out, "UP") && !strings.Contains(out, "DOWN")) {
		t.Errorf("old0: %s", out)
	}
	before := ids(s.pins(s.n1))
	s.must(s.n1.Kill())
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.reachAll()
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("link and program IDs %v at the next start, were %v", after, before)
	}
}

// filesBelow returns an error if dir contains an empty directory, or a file that is not in want.
func filesBelow(dir string, want map[string]bool) error {
	var errs []error
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		entries, _ := os.ReadDir(path)
		if (!d.IsDir() && !want[path]) || (d.IsDir() && len(entries) == 0) {
			errs = append(errs, fmt.Errorf("%s is left", path))
		}
		return nil
	})
	return errors.Join(append(errs, err)...)
}

// missing returns an error if a file in want does not exist.
func missing(want map[string]bool) error {
	var errs []error
	for path := range want {
		if _, err := os.Lstat(path); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
