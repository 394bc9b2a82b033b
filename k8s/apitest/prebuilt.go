// SPDX-License-Identifier: Apache-2.0

package apitest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// prebuilt holds the paths of the two programs.
type prebuilt struct{ apiserver, etcd string }

// These are envtest's environment variables.
const (
	assetsVariable    = "KUBEBUILDER_ASSETS"
	apiserverVariable = "TEST_ASSET_KUBE_APISERVER"
	etcdVariable      = "TEST_ASSET_ETCD"
)

// findPrebuilt returns the programs that the environment names, or the zero value if it names none.
func findPrebuilt(getenv func(string) string) (p prebuilt, err error) {
	if getenv(assetsVariable)+getenv(apiserverVariable)+getenv(etcdVariable) == "" {
		return p, nil
	}
	p.apiserver, err = findProgram(getenv, "kube-apiserver", apiserverVariable)
	if err != nil {
		return p, err
	}
	p.etcd, err = findProgram(getenv, "etcd", etcdVariable)
	return p, err
}

func findProgram(getenv func(string) string, name, variable string) (string, error) {
	path := getenv(variable)
	if path == "" {
		if getenv(assetsVariable) == "" {
			return "", fmt.Errorf("find the prebuilt %s: set %s as well", name, variable)
		}
		variable, path = assetsVariable, filepath.Join(getenv(assetsVariable), name)
	}
	if _, err := exec.LookPath(path); err != nil {
		return "", fmt.Errorf("find the prebuilt %s: %w: set %s to the right absolute path", name, err, variable)
	}
	return path, nil
}

// requirePrograms returns the user's programs, or else those that make has built. It skips the test if there are none.
func requirePrograms(t testing.TB) prebuilt {
	t.Helper()
	p, err := findPrebuilt(os.Getenv)
	testkit.Must(t, err)
	if p == (prebuilt{}) {
		p.apiserver = testkit.RequireCached(t, "apiserver", "scripts/build-apiserver")
		p.etcd = testkit.RequireCached(t, "apiserver", "scripts/build-apiserver", "etcd")
	}
	return p
}
