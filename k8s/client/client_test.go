// SPDX-License-Identifier: Apache-2.0

package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestAKubeconfigOverTheLimitIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kubeconfig")
	testkit.Must(t, os.WriteFile(path, make([]byte, maxKubeconfig+1), 0o600))
	if _, err := Config(path); err == nil || !strings.Contains(err.Error(), "limit of 4 MiB") {
		t.Errorf("got %v, want an error that names the limit", err)
	}
}
