// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/install"
)

// containerd 1.7 ignores cniVersions, so a file may offer a version that the node's plugins refuse.
func TestClustersPluginsGetTheVersionThatEveryRuntimeUses(t *testing.T) {
	for versions, want := range map[string]string{
		`"cniVersion": "0.3.1"`: "0.3.1",
		`"cniVersion": "1.0.0", "cniVersions": ["1.0.0", "1.1.0"]`: "1.0.0",
		`"cniVersions": ["1.0.0", "1.1.0"]`:                        "1.1.0",
	} {
		path := filepath.Join(t.TempDir(), "10-pods.conflist")
		testkit.Must(t, os.WriteFile(path, []byte(`{"name": "pods", "plugins": [{"type": "bridge"}], `+versions+`}`), 0o600))
		list, err := install.ReadList(path)
		testkit.Must(t, err)
		if list.CNIVersion != want {
			t.Errorf("%s: got the version %s, want %s", versions, list.CNIVersion, want)
		}
	}
}

func TestClustersPluginsDeleteInReverseOrder(t *testing.T) {
	dir := t.TempDir()
	self, err := os.Executable()
	testkit.Must(t, err)
	// The plugin finds the configuration by a link next to its own program.
	link := filepath.Join(filepath.Dir(self), ".picot-former-conf-dir")
	testkit.Must(t, os.RemoveAll(link)) // an interrupted run leaves it, because make test keeps this program
	testkit.Must(t, os.Symlink(dir, link))
	defer os.Remove(link)
	list := `{"name": "pods", "cniVersion": "1.0.0", "plugins": [{"type": "a"}, {"type": "b"}, {"type": "c"}]}`
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "10-pods.conflist"), []byte(list), 0o600))
	for _, name := range []string{"a", "b", "c"} {
		testkit.WriteProgram(t, filepath.Join(dir, name), []byte(`#!/bin/sh
printf %s "${0##*/}" >>"${0%/*}/order"
echo '{"cniVersion": "1.0.0"}'`))
	}
	c, err := parse(&skel.CmdArgs{IfName: "eth0", Path: dir, StdinData: []byte(`{"name": "pods", "cniVersion": "1.0.0", "wrapsPrimary": true}`)})
	testkit.Must(t, err)
	testkit.Must(t, c.addPrimary(), check(c.CmdArgs), c.runPrimary("DEL"))
	order, err := os.ReadFile(filepath.Join(dir, "order"))
	testkit.Must(t, err)
	if want := "abc" + "abc" + "cba"; string(order) != want {
		t.Errorf("ADD, CHECK and DEL ran the plugins %s, want %s", order, want)
	}
}
