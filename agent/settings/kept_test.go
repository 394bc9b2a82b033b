// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"
)

// The agent remembers which settings have worked on this node, and the agent in a new pod trusts these settings.
// Otherwise, if the uplink appeared late, the new agent would "fall back" to identical settings and never become ready.
func TestUnchangedSettingsCountAsWorking(t *testing.T) {
	dir := t.TempDir()
	config := filepath.Join(dir, "agent.yaml")
	start := func(text string, save bool) bool {
		t.Helper()
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s := Default()
		s.File = config
		s.KeepFile = filepath.Join(t.TempDir(), "pod.yaml")
		s.StateDir = dir
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		f.StringSliceVar(&s.Uplinks, "uplink", nil, "")
		if err := s.Load(f); err == nil && save {
			s.Keep()
		}
		return s.worked
	}
	if start("uplink: bond0", true) {
		t.Error("the first settings of a node count as working")
	}
	for text, want := range map[string]bool{"uplink: bond0": true, "uplink: bnod0": false, "uplink: bond0\nmax-prots: 8": false} {
		if got := start(text, false); got != want {
			t.Errorf("%q counts as working: %v, want %v", text, got, want)
		}
	}
}
