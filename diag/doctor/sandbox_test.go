// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/test/lab/testnet"
)

// What the agent does is done, for real, and nothing of it stays.
func TestSandboxDoesItAllAndLeavesNothing(t *testing.T) {
	testnet.RequireRoot(t)
	t.Setenv("TMPDIR", t.TempDir()) // others try theirs elsewhere
	state := func() string {
		mounts, _ := os.ReadFile("/proc/self/mountinfo")
		links, err := netlink.LinkList()
		if err != nil {
			t.Fatal(err)
		}
		names := ""
		for _, l := range links {
			names += l.Attrs().Name + " "
		}
		dirs, _ := filepath.Glob(filepath.Join(os.TempDir(), "picot-doctor-*"))
		return fmt.Sprint(len(mounts) > 0, strings.Contains(string(mounts), "picot-doctor-"), strings.Contains(names, sandboxOurs), len(dirs))
	}
	if before := state(); before != "true false false 0" {
		t.Fatalf("before: %s", before)
	}
	steps := tryKernel(routes.DefaultOwner())
	if len(steps) != len(allSteps) {
		t.Errorf("%d steps, want %d", len(steps), len(allSteps))
	}
	for _, s := range steps {
		if s.Err != nil || s.Skipped || s.Note == "" {
			t.Errorf("%+v", s)
		}
	}
	if after := state(); after != "true false false 0" {
		t.Errorf("after: %s", after)
	}
}

// Without rights nothing is called well that was not tried.
func TestWithoutRightsNothingIsWell(t *testing.T) {
	testnet.RequireRoot(t)
	done := make(chan []Step)
	go onOwnThread(func() {
		dropCapabilities(t)
		done <- inSandbox(routes.DefaultOwner())
	})
	for _, s := range <-done {
		x := stepCheck(subject{}, &Host{}, s).fault
		if x.Code != finding.NotChecked || x.Severity != finding.Note || !strings.Contains(x.Remedy, "root") {
			t.Errorf("%+v", x)
		}
	}
}

// dropCapabilities takes all of them from the calling thread, which ends.
func dropCapabilities(t *testing.T) {
	t.Helper()
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var none [2]unix.CapUserData
	if err := unix.Capset(&header, &none[0]); err != nil {
		t.Error(err)
	}
}

// What the kernel forbids fails where the capabilities are said to be there, and
// what needs it names it; else it could not be checked.
func TestForbiddenFailsUnlessCapabilitiesAreMissing(t *testing.T) {
	testnet.RequireRoot(t)
	done := make(chan []Step)
	go onOwnThread(func() {
		s := &sandbox{dir: t.TempDir(), owner: routes.DefaultOwner()}
		if err := leaveNamespaces(); err != nil {
			t.Error(err)
		}
		dropCapabilities(t) // as lockdown would, with EPERM for each
		s.run()
		s.close()
		done <- s.steps
	})
	for _, s := range <-done {
		there := stepCheck(subject{}, &Host{}, s)
		missing := stepCheck(subject{}, &Host{Capabilities: unix.EPERM}, s)
		first := map[string]string{stepSocket: stepVeth, stepWorkload: stepVeth, stepUplink: stepVeth, stepSlot: stepWorkload, stepFrame: stepSlot, stepManaged: stepVeth}[s.Name]
		switch {
		case first != "" && (there.Outcome != NotApplicable || !strings.Contains(there.Found, first)):
			t.Errorf("needs %s: %+v", first, there)
		case first == "" && s.Name != stepBPFFS && there.fault.Code != finding.KernelDenies:
			t.Errorf("with capabilities: %+v", there)
		case first == "" && (missing.fault.Code != finding.NotChecked || !strings.Contains(missing.fault.Remedy, "as root")):
			t.Errorf("without: %+v", missing)
		}
	}
}

// The kernel refuses a program with EACCES, too, and that is no want of rights.
func TestARefusedProgramFails(t *testing.T) {
	testnet.RequireRoot(t)
	_, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.XDP, License: "GPL", Instructions: asm.Instructions{asm.Return()}, // R0 was never set
	})
	if !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("the verifier says %v, want EACCES", err)
	}
	for _, h := range []*Host{{}, {Capabilities: errors.New("CAP_BPF missing")}} {
		x := stepCheck(subject{}, h, Step{Name: stepWorkload, Err: fmt.Errorf("attach: %w", err)})
		if x.fault.Code != finding.KernelFeatureMissing || x.fault.Remedy != stepRemedies[stepWorkload] {
			t.Errorf("%+v", x)
		}
	}
}
