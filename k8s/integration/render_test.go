// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/k8s/apitest"
)

// Settings in the values must reach the agents. Files without any must not reset those that were written by hand.
func TestRenderedFilesHaveTheConfigMapOnlyWithSettings(t *testing.T) {
	for values, want := range map[string]bool{"settings.uplink=wg0": true, "cni.multus=true": false} {
		dir := t.TempDir()
		if out, err := exec.Command(filepath.Join(apitest.Root(), "scripts/render-chart"), dir, "--set", values).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", values, err, out)
		}
		data, err := os.ReadFile(filepath.Join(dir, "data.yaml"))
		testnet.Must(t, err)
		if got := strings.Contains(string(data), "agent.yaml:"); got != want {
			t.Errorf("with %s, data.yaml has settings: %t, want %t", values, got, want)
		}
	}
}
