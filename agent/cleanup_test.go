// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/agent/lifecycle/checkpoint"
	"picot.dev/picot/agent/lifecycle/restarts"
	"picot.dev/picot/agent/node/keys"
	"picot.dev/picot/agent/node/nexthop"
	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/manifests"
	"picot.dev/picot/k8s/nodelabels"
	"picot.dev/picot/k8s/podcheck"
	"picot.dev/picot/learning/learner"
	"picot.dev/picot/test/lab/testnet"
)

func TestCleanupRemovesOnlyOwnFiles(t *testing.T) {
	testkit.RequireRoot(t)
	node, c := testnet.New(t, "node"), DefaultConfig()
	c.NodeName = "n1"
	c.BPFFS = t.TempDir()
	c.RunDir = t.TempDir()
	c.StateDir = t.TempDir()
	own := map[string]bool{filepath.Join(c.RunDir, "notes"): false, keys.Path(c.StateDir, "n2"): false, filepath.Join(c.BPFFS, "n2", "pin"): false}
	for _, path := range []string{
		c.ControlPath(), c.ownership().SocketPath(), checkpoint.Path(c.RunDir), filepath.Join(c.RunDir, ".checkpoint-1"),
		nexthop.QueuePath(c.RunDir), learner.ClaimsPath(c.RunDir), restarts.Path(c.RunDir),
		nodelabels.Path(c.RunDir), keys.Path(c.StateDir, "n1"), podcheck.HistoryPath(c.StateDir, "n1"),
		manifests.StorePath(c.StateDir, "n1"), filepath.Join(c.StateDir, ".n1-manifests-1"),
		filepath.Join(c.RunDir, ".node-labels-json-1"), filepath.Join(c.StateDir, ".n1-key-1"),
		filepath.Join(ports.OriginalsIn(c.RunDir).Dir, ".v1-1"),
		filepath.Join(control.GatewayDir(c.RunDir), "state"), filepath.Join(cniapi.LeaseDir(c.RunDir), "red"), filepath.Join(records.Dir(c.RunDir), "pod"),
	} {
		own[path] = true
	}
	for path := range own {
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600))
	}
	locks := cniapi.DeviceLocksIn(c.RunDir)
	_, err := locks.Take("tap0", "id")
	testkit.Must(t, err)
	own[locks.Path("tap0")] = true
	for _, dryRun := range []bool{true, false} {
		testkit.Must(t, node.Do(func() error { return Cleanup(c, dryRun, func(string) {}) }))
		for path, ours := range own {
			if _, err := os.Lstat(path); (err != nil) != (ours && !dryRun) {
				t.Errorf("with dry run %t, the file %s exists after the cleanup: %t; want the opposite", dryRun, path, err == nil)
			}
		}
	}
}
