// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// An agent with an invalid setting exits at once, and its error names the flag and the remedy. An agent that is
// already running is not disturbed.
func TestBadSettingsAreRefused(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "setpriv")
	s := newSite(t, defaults)
	other := t.TempDir()
	good := []string{"agent", "--node-name", "node9", "--uplink", lab.UplinkDevice, "--manifests", s.Manifests(), "--bpffs", s.BPFFS(), "--run-dir", other,
		"--state-dir", s.StateDir()}
	for _, c := range []struct {
		name  string
		run   []string
		words []string
	}{
		{"no root", append([]string{"setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", picot}, good...),
			[]string{"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_BPF", "run the agent as root"}},
		{"a second agent in one run directory", append(append([]string{picot}, good...), "--run-dir", s.n1.RunDir()),
			[]string{s.n1.RunDir(), "is used by another agent", "--run-dir"}},
		{"a second agent of one node", append(append([]string{picot}, good...), "--node-name", "node1"),
			[]string{"an agent of this node is running", "--node-name or --bpffs"}},
		{"uplink twice", append(append([]string{picot}, good...), "--uplink", lab.UplinkDevice),
			[]string{"--uplink: up0 is given twice"}},
		{"workers", append(append([]string{picot}, good...), "--workers", "99"), []string{"--workers: 99: give 1 to 64"}},
		{"node name", append(append([]string{picot}, good...), "--node-name", "No_de"), []string{`--node-name: invalid DNS name "No_de"`}},
		{"log level", append(append([]string{picot}, good...), "--log-level", "loud"), []string{`--log-level "loud": give debug`}},
		{"run directory", append(append([]string{picot}, good...), "--run-dir", picot), []string{"--run-dir: ", "not a directory"}},
		{"unknown flag", append(append([]string{picot}, good...), "--uplinks", "x"), []string{"unknown flag: --uplinks"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(s.ctx, patience)
			defer cancel()
			out, err := s.n1.Run(ctx, c.run[0], c.run[1:]...)
			var exit *exec.ExitError
			if !errors.As(err, &exit) || exit.ExitCode() != 1 {
				t.Errorf("the agent ended with %v, want exit status 1", err)
			}
			if err := holds(out, c.words); err != nil {
				t.Error(err)
			}
		})
	}
	s.reachAll()
	s.books()
}

// The agent refuses VLAN, bond and bridge devices as uplinks, and reports a remedy. The agent attaches an uplink that
// appears later. The valid uplink carries traffic the whole time.
func TestUplinksThatAreNone(t *testing.T) {
	t.Parallel()
	s := buildSite(t, overNative, lab.NodeOptions{Args: []string{"--uplink", "vlan0,bond0,bridge0,late0"}})
	ns := s.n1.Netns()
	uplinks := map[string][]string{"late0": {"--uplink late0: ", "device does not exist", "correct --uplink"}}
	for _, k := range []struct {
		device, add string
		words       []string
	}{
		{"vlan0", "link add link " + lab.UplinkDevice + " name vlan0 type vlan id 5", []string{"Device vlan0", "VLAN device", "use its parent"}},
		{"bond0", "link add bond0 type bond", []string{"Device bond0", "bond bond0", "separate devices"}},
		{"bridge0", "link add bridge0 type bridge", []string{"Device bridge0", "bridge device", "use the physical device"}},
	} {
		if out, err := s.n1.Run(s.ctx, "ip", strings.Fields(k.add)...); err != nil {
			t.Logf("not tried here: the kernel makes no %s: %s", k.device, strings.TrimSpace(out))
			continue
		}
		uplinks[k.device] = k.words
	}
	for _, n := range s.Nodes() {
		s.must(n.Start(s.ctx))
	}
	for _, words := range uplinks {
		s.told(s.n1, words...)
	}
	s.reachAll()
	s.ip(ns, "link add late0 type veth peer name latep netns "+netnsOf(s.UnderlayNetns()))
	s.ip(s.UnderlayNetns(), "link set latep master br0 up")
	s.ip(ns, "link set late0 up")
	s.at(s.n1, "the agent attaches the late uplink", func(st status.Status) error {
		for _, u := range st.Uplinks {
			if u.Device == "late0" && u.Queues > 0 && u.Error == "" {
				return nil
			}
		}
		return fmt.Errorf("%+v", st.Uplinks)
	})
	s.repaired(s.n1, "--uplink late0")
	s.reachAll()
}

// An agent starts even if its only uplink is missing, and attaches the uplink when it appears.
func TestUplinkMissingAtStart(t *testing.T) {
	t.Parallel()
	s := buildSite(t, defaults)
	ns := s.n1.Netns()
	s.ip(ns, "link set "+lab.UplinkDevice+" name hidden")
	for _, n := range s.Nodes() {
		s.must(n.Start(s.ctx))
	}
	s.told(s.n1, "--uplink up0: ", "device does not exist", "correct --uplink")
	s.reach(s.a1, s.a2)
	s.ip(ns, "link set hidden down")
	s.ip(ns, "link set hidden name "+lab.UplinkDevice)
	s.ip(ns, "link set "+lab.UplinkDevice+" up")
	s.ready()
	s.reachAll()
	s.books()
}

// If a restarted agent cannot list the manifest directory, it cannot know which BPF pins and devices are still needed.
// So the agent leaves them unchanged. It reports the problem, and continues when the directory is back.
func TestManifestDirectoryMissingAtStart(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.reachAll()
	before := ids(s.pins(s.n1))
	s.must(s.n1.Kill())
	away := s.Manifests() + "-away"
	s.must(os.Rename(s.Manifests(), away))
	s.must(s.n1.Start(s.ctx))
	s.told(s.n1, "File "+s.Manifests(), "create the directory")
	if err := s.shown(s.n1, "unready", s.Manifests()+": ", "create the directory"); err != nil {
		t.Error(err)
	}
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("pins: %v, were %v", after, before)
	}
	if out := s.ip(s.n1.Netns(), "-o link show "+s.a1.Device); !strings.Contains(out, "UP") {
		t.Errorf("the port's device is no longer up: %s", out)
	}
	s.must(os.Rename(away, s.Manifests()))
	s.ready()
	s.reachAll()
	if after := ids(s.pins(s.n1)); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("pins: %v, were %v", after, before)
	}
}

// The agent removes a BPF pin that no endpoint needs. The agent delays the removal while any manifest is invalid,
// because that manifest may describe the endpoint that needs the pin.
func TestSweepWaitsForRefusedManifests(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.must(s.n1.Kill())
	good, err := os.ReadFile(filepath.Join(s.Manifests(), "endpoint-p1.yaml"))
	s.must(err)
	s.must(s.WriteManifest("endpoint-p1", "kind: ["))
	s.must(s.a2.RemoveEndpoint())
	s.must(s.n1.Start(s.ctx))
	s.told(s.n1, "endpoint-p1.yaml", "line 1:")
	s.at(s.n1, "applied", func(st status.Status) error {
		if !st.Ready || st.Applies < 2 {
			return fmt.Errorf("%+v", st)
		}
		return nil
	})
	if pins := s.pinNames(s.n1); len(pins) != 2+s.pinnedUplinks() {
		t.Errorf("pins: %v", pins)
	}
	s.must(s.WriteManifest("endpoint-p1", string(good)))
	testkit.Eventually(t, "the agent removes the unused pin", func() error {
		if pins := s.pinNames(s.n1); len(pins) != 1+s.pinnedUplinks() {
			return fmt.Errorf("%v", pins)
		}
		return nil
	})
	if out := s.ip(s.n1.Netns(), "-o link show "+s.a2.Device); strings.Contains(out, "UP,") || strings.Contains(out, ",UP") {
		t.Errorf("the removed endpoint's device is still up: %s", out)
	}
	s.reach(s.a1, s.b1)
}
