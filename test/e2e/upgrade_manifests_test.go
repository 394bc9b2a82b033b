// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/manifests"
)

// A new agent without stored manifests waits for a refused file, and takes over once the file is corrected.
func TestUpgradeWaitsForARefusedManifest(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	s.answered("at first")
	pid := s.n1.PID()
	large := "apiVersion: v1\nkind: Namespace\nmetadata: {name: large}\n# " + strings.Repeat("-", 1_100_000)
	s.must(s.WriteManifest("large", large))
	testkit.Eventually(t, "the old agent has read the file", func() error { return s.shown(s.n1, "large.yaml") })
	s.must(os.RemoveAll(manifests.StorePath(s.StateDir(), s.n1.Name)))

	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	s.must(err)
	defer log.Close()
	cmd := s.agentWith()
	cmd.Stderr = log
	s.must(cmd.Start())
	defer func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait()
	}()
	logged := func(want string) {
		t.Helper()
		testkit.Eventually(t, want, func() error {
			text, err := os.ReadFile(log.Name())
			if err == nil && !strings.Contains(string(text), want) {
				err = fmt.Errorf("the new agent's log is:\n%s", text)
			}
			return err
		})
	}
	logged("exceeds the limit")
	s.answered("while the new agent waits")
	if s.n1.PID() != pid || !s.n1.Running() {
		t.Fatal("the old agent has ended")
	}
	s.must(s.RemoveManifest("large"))
	logged("picot agent started")
	s.answered("after the takeover")
}
