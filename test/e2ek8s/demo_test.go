// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/json"
	"os/exec"
	"testing"
	"time"

	"picot.dev/picot/test/lab/testnet"
)

// Every check of the demo passes when the agents read from an API server instead of manifest files.
func TestDemo(t *testing.T) {
	t.Parallel()
	testnet.RequireRoot(t)
	s := servers.Get(t)
	program := testnet.Program(t, "picot-lab")
	out, err := exec.CommandContext(testnet.Within(t, 3*time.Minute), program, "demo", "--picot", picot, "--kubeconfig", s.Kubeconfig, "--json").Output()
	var r struct {
		OK     bool
		Checks []any
	}
	if jerr := json.Unmarshal(out, &r); err != nil || jerr != nil || !r.OK || len(r.Checks) == 0 {
		t.Fatalf("demo: %v, %v:\n%s", err, jerr, out)
	}
}
