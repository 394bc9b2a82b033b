// SPDX-License-Identifier: Apache-2.0

package kubelab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// picot is the path of the binary under test, which is built once. pluginDir is the directory of the CNI plugins.
var picot, pluginDir string

// Picot returns the path of the binary under test.
func Picot() string { return picot }

// PluginDir returns the directory of the CNI plugins. Take the path of a reference plugin from [ReferencePlugin].
func PluginDir() string { return pluginDir }

// ReferencePlugin returns the path of a reference CNI plugin, and skips the test if make has not built those plugins.
func ReferencePlugin(t testing.TB, name string) string {
	t.Helper()
	return filepath.Join(requireReferencePlugins(t), name)
}

func requireReferencePlugins(t testing.TB) (dir string) {
	t.Helper()
	return testkit.RequireCached(t, "cni-plugins", "scripts/build-tool", "cni-plugins")
}

// Servers is a pool of API servers for the tests that need no special options.
var Servers = apitest.Pool{Options: apitest.Options{AuditPolicy: auditPolicy}}

// Main builds the programs, runs the tests and returns the exit code. Call it from TestMain.
func Main(m *testing.M) int {
	defer Servers.Close()
	// Turn off client-go's slow health check of idle connections; the agents inherit this setting. Then only picot's
	// own health check can replace a connection that stopped responding. So if a connection is replaced, a test knows
	// without measuring time that picot's check works.
	if err := os.Setenv("HTTP2_READ_IDLE_TIMEOUT_SECONDS", "0"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	// The virtual machines of test/lab/vm are too slow to compile picot, so PICOT_BINARY points to a prebuilt binary
	// there. The tests that run in those machines need no CNI plugin.
	picot = os.Getenv("PICOT_BINARY")
	if picot != "" && os.Getenv("PICOT_TEST_KUBECONFIG") != "" {
		return m.Run()
	}
	dir, err := os.MkdirTemp("", "picot-kubelab-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	if err := buildPrograms(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}

// buildPrograms puts picot, its controller and the CNI plugins into dir, and sets picot and pluginDir.
func buildPrograms(dir string) (err error) {
	picot, err = testkit.Build(dir, "picot")
	if err != nil {
		return err
	}
	if _, err := testkit.Build(dir, "picot-controller"); err != nil {
		return err
	}
	plugin, err := testkit.Build(dir, "picot-cni")
	if err != nil {
		return err
	}
	pluginDir = filepath.Join(dir, "cni")
	if err := errors.Join(os.Mkdir(pluginDir, 0o755), exec.Command("cp", plugin, filepath.Join(pluginDir, "picot")).Run()); err != nil {
		return err
	}
	reference, err := testkit.FindCached("scripts/build-tool", "cni-plugins")
	if errors.Is(err, testkit.ErrNotCached) {
		return nil // the tests that need a Runtime skip
	}
	if err != nil {
		return err
	}
	return os.CopyFS(pluginDir, os.DirFS(reference))
}

// auditPolicy makes an API server log all writes to picot's custom resources.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: Metadata
  verbs: [create, update, patch, delete]
  resources: [{group: picot.dev}]
- level: None
`
