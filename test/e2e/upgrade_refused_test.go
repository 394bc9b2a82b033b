// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// agentWith returns the command for a new agent on node1. The arguments are pairs of a flag and its value, which
// replace or extend the node's usual flags.
func (s *site) agentWith(changes ...string) *exec.Cmd {
	args := append(s.n1.Args(), "--takeover=always")
	for change := range slices.Chunk(changes, 2) {
		if i := slices.Index(args, change[0]); i >= 0 {
			args[i+1] = change[1]
		} else {
			args = append(args, change...)
		}
	}
	return s.n1.Command(testkit.Context(s.t), picot, args...)
}

// startWith starts a new agent on node1 with the changed flags, and waits until check accepts the node's status.
func (s *site) startWith(check func(status.Status) bool, changes ...string) (stop func()) {
	s.t.Helper()
	cmd := s.agentWith(changes...)
	var log strings.Builder
	cmd.Stderr = &log
	s.must(cmd.Start())
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		if s.t.Failed() {
			s.t.Log(log.String())
		}
	}
	s.t.Cleanup(stop)
	s.awaitStatus(check)
	return stop
}

func (s *site) awaitStatus(check func(status.Status) bool) {
	s.t.Helper()
	testkit.Eventually(s.t, "the status of node 1", func() error {
		x, err := control.Status(s.ctx, s.n1.RunDir())
		if err == nil && !check(x) {
			err = fmt.Errorf("uplinks %+v, findings %q", x.Uplinks, x.Findings)
		}
		return err
	})
}

// A new agent whose settings would stop traffic prints the reason and exits, and the old agent keeps forwarding. This
// applies whether the new agent would reuse the old sockets (a takeover) or open new ones (a cold start).
func TestUpgradeToWrongSettingsIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, overNative)
	s.on(s.n1, `ip link add br0 type bridge; ip link add down0 type veth peer name down1
		ip link add other0 up type veth peer name other1; ip link set other1 up`)
	s.answered("at first")
	pid := s.n1.PID()
	for _, c := range []struct{ flag, value, want string }{
		{"--uplink", "eht0", "--uplink eht0: device does not exist"},
		{"--uplink", "up0,eht0", "--uplink eht0: device does not exist"},
		{"--uplink", "lo", "use an Ethernet device"},
		{"--uplink", "br0", "use the physical device"},
		{"--uplink", "down0", "no uplink is up"},
		{"--uplink", "other0", "the route to node node2 leads over up0"},
		{"--uplink", s.a1.Device, "a workload's port"},
		{"--max-ports", "1", "the node has 2 ports"},
		{"--sid-function", "7", "the other nodes use 0xd20"},
		{"--manifests", t.TempDir(), "2 ports would close"},
	} {
		for _, workers := range []string{"auto", s.otherWorkers()} { // a takeover and a cold start
			if c.flag == "--manifests" && workers == "auto" {
				continue // skip this combination, which takes 15 s
			}
			out, err := s.agentWith(c.flag, c.value, "--workers", workers).CombinedOutput()
			if err == nil || !strings.Contains(string(out), c.want) || !strings.Contains(string(out), "keeps forwarding") || s.n1.PID() != pid {
				t.Fatalf("%s %s with %s workers: %v; the old agent runs: %t\n%s", c.flag, c.value, workers, err, s.n1.Running(), out)
			}
		}
	}
	s.answered("after all refused upgrades")

	// A new agent with an additional uplink is accepted.
	s.startWith(func(x status.Status) bool { return x.Ready && len(x.Uplinks) == 2 }, "--uplink", "up0,other0")
	s.answered("with two uplinks")
}

// An upgrade succeeds while the uplink is down. The new agent's settings did not cause that fault, so the fault must
// not stop a rollout.
func TestUpgradeWhileTheUplinkIsDown(t *testing.T) {
	testUpgradeWhileTheUplinkIsDown(t, defaults)
}

func testUpgradeWhileTheUplinkIsDown(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newSite(t, options)
	s.on(s.n1, "ip link set up0 down")
	s.must(s.n1.TakeOver(s.ctx))
}

// A new agent repairs a node whose agent has the wrong uplink.
func TestUpgradeRepairsABrokenNode(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.must(s.n1.Stop(s.ctx))
	s.startWith(func(x status.Status) bool { return !x.Ready && x.Uplinks[0].Error != "" }, "--uplink", "eht0")
	s.startWith(func(x status.Status) bool { return x.Ready })
	s.answered("after the repair")
}

// A new agent with a typo in its configuration file ends, and the old agent keeps forwarding.
func TestUpgradeWithAWrongConfigurationFileIsRefused(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	config := filepath.Join(t.TempDir(), "agent.yaml")
	s.must(os.WriteFile(config, []byte("max-prots: 8"), 0o600))
	out, err := s.agentWith("--config", config).CombinedOutput()
	if err == nil || !strings.Contains(string(out), `unknown setting "max-prots"`) {
		t.Errorf("want an error that names the typo, got %v:\n%s", err, out)
	}
	s.answered("after the refusal")
}

// The old agent has the flag --uplink, and the new agent does not. The new agent finds the same uplink by itself, and
// takes over the old agent's sockets.
func TestUpgradeToNoUplinkSettingIsATakeover(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	cmd := s.agentWith()
	i := slices.Index(cmd.Args, "--uplink")
	cmd.Args = slices.Delete(cmd.Args, i, i+2)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	s.must(err)
	defer log.Close()
	cmd.Stderr = log
	s.must(cmd.Start())
	defer func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	}()
	testkit.Eventually(t, "the takeover", func() error {
		text, err := os.ReadFile(log.Name())
		if err == nil && (!strings.Contains(string(text), "took over") || !strings.Contains(string(text), "picot agent started")) {
			err = fmt.Errorf("the new agent's log is:\n%s", text)
		}
		return err
	})
	s.awaitStatus(func(x status.Status) bool {
		return x.Ready && len(x.Uplinks) == 1 && (x.Uplinks[0].Queues > 0) == (s.Transport() == model.Native)
	})
	s.answered("without --uplink")
}
