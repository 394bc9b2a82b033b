// SPDX-License-Identifier: Apache-2.0

package install

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// CRI-O skips a file that names a missing plugin. Only picot's plugin sees all directories of the runtime.
func TestFileWithAMissingPluginIsLeftToTheRuntime(t *testing.T) {
	const first = "10-primary.conflist"
	for name, c := range map[string]struct {
		next      string
		elsewhere bool // portmap is in a directory that the installer does not see
		removed   bool
	}{
		"the plugin is gone":                 {next: "20-next.conflist", removed: true},
		"the plugin is in another directory": {next: "20-next.conflist", elsewhere: true},
		"the runtime has no other file":      {next: "notes.txt"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := node(t, map[string]string{first: primaryList, c.next: primaryList})
				n.Report = filepath.Join(t.TempDir(), "report")
				other := t.TempDir()
				if c.elsewhere {
					write(t, filepath.Join(other, "portmap"), "a plugin of the cluster")
				}
				watch(t, n, plugin(t), true)
				synctest.Wait()

				change := RemoveUnusableConfig(n.BinDir, n.BinDir+":"+other)
				time.Sleep(time.Minute)
				if (change != "") != c.removed || exists(n.config()) == c.removed {
					t.Fatalf("got the change %q and the chain %q, want a lasting removal: %t", change, describe(n), c.removed)
				}
				err := n.Check()
				if !c.removed {
					testkit.Must(t, err)
					return
				}
				if !hasCode(err, finding.CNIPrimaryUnsupported) || !strings.Contains(err.Error(), first) || !strings.Contains(err.Error(), "portmap") {
					t.Errorf("got %v, want CNIPrimaryUnsupported with the file and the plugin", err)
				}

				write(t, filepath.Join(n.BinDir, "portmap"), "a plugin of the cluster")
				time.Sleep(time.Second)
				if err := n.Check(); err != nil || describe(n) != chained {
					t.Errorf("after the plugin was installed: %q, %v", describe(n), err)
				}
			})
		})
	}
}

// These files are valid JSON, but CRI-O skips them too.
func TestPicotDoesNotWrapAFileThatTheRuntimeSkips(t *testing.T) {
	for name, text := range map[string]string{
		"10-list.conf":         primaryList,
		"10-single.conflist":   `{"cniVersion": "1.0.0", "name": "primary", "type": "bridge"}`,
		"10-nameless.conflist": strings.Replace(primaryList, `"name": "primary",`, "", 1),
		"10-typeless.conflist": strings.Replace(primaryList, `"type": "portmap"`, "", 1),
		"10-gone.conflist":     strings.Replace(primaryList, "bridge", "gone", 1),
	} {
		t.Run(name, func(t *testing.T) {
			n := node(t, map[string]string{name: text, "20-next.conflist": primaryList})
			err := n.Install(plugin(t), true)
			if err == nil || !strings.Contains(err.Error(), name) || exists(n.config()) {
				t.Errorf("got the chain %q and the error %v, want no chain and an error that names the file", describe(n), err)
			}
		})
	}
}
