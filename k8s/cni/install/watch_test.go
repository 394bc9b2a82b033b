// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// describe returns the network's name and the plugins that run if the runtime uses picot's configuration.
func describe(n Node) string {
	if !exists(n.config()) {
		return "none"
	}
	own, err := readChain(n.config())
	if err != nil || !isWrapper(own.entry) {
		return "broken"
	}
	path, err := Primary(n.withPlugin().BinDir)
	if err != nil {
		return err.Error()
	}
	c, err := readChain(path)
	if err != nil {
		return "unreadable"
	}
	got := c.Name + ":"
	for _, p := range c.Plugins {
		got += " " + p.Type
	}
	return got + " picot"
}

// watch starts Watch and gives it time to begin. Watch runs until stop is called or the test ends.
func watch(t *testing.T, n Node, binary string, chain bool) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	t.Cleanup(func() { <-ended }) // Watch must end before the node's directories are removed
	go func() {
		defer close(ended)
		if err := n.Watch(ctx, binary, chain, func(line string) { t.Log(line) }); err != nil {
			t.Error(err)
		}
	}()
	time.Sleep(time.Second)
	return func() {
		cancel()
		time.Sleep(time.Second)
	}
}

// picot's configuration exists while picot can run the cluster's own. If no installer runs, the plugin removes it.
func TestPicotFollowsTheClustersConfiguration(t *testing.T) {
	const name, flannel = "10-primary.conflist", `{"cniVersion": "0.3.1", "name": "other", "type": "flannel"}`
	for event, c := range map[string]struct {
		files   map[string]string // the new content of each file; "" removes the file
		want    string
		problem string
	}{
		"unchanged":                 {nil, "primary: bridge portmap picot", ""},
		"changed":                   {map[string]string{name: strings.Replace(primaryList, `, {"type": "portmap"}`, "", 1)}, "primary: bridge picot", ""},
		"replaced":                  {map[string]string{name: "", "20-other.conf": flannel}, "other: flannel picot", ""},
		"preceded":                  {map[string]string{"05-other.conf": flannel}, "other: flannel picot", ""},
		"lists picot":               {map[string]string{name: strings.Replace(primaryList, "portmap", "picot", 1)}, "none", ""},
		"lists picot before a mesh": {map[string]string{name: strings.Replace(primaryList, `"portmap"`, `"picot"}, {"type": "mesh"`, 1)}, "none", ""},
		"newer version":             {map[string]string{name: strings.Replace(primaryList, "1.0.0", "9.0.0", 1)}, "none", "upgrade picot"},
		"half written":              {map[string]string{name: primaryList[:20]}, "unreadable", "decode it"},
		"Multus is used":            {map[string]string{"00-multus.conf": flannel}, "primary: bridge portmap picot", "comes before"},
	} {
		for _, by := range []string{"Watch", "plugin"} {
			t.Run(event+"/"+by, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := node(t, map[string]string{name: primaryList})
					write(t, filepath.Join(n.BinDir, "flannel"), "a plugin of the cluster")
					if stop := watch(t, n, plugin(t), true); by == "plugin" {
						stop()
					}
					synctest.Wait()
					for file, text := range c.files {
						write(t, filepath.Join(n.ConfDir, file), text)
						if text == "" {
							testkit.Must(t, os.Remove(filepath.Join(n.ConfDir, file)))
						}
					}
					if by == "plugin" && (RemoveUnusableConfig(n.BinDir) != "") != (c.want == "none") {
						t.Errorf("the plugin does not report whether it removed %s", Config)
					}
					time.Sleep(time.Second)
					if got := describe(n); got != c.want {
						t.Errorf("chain %q, want %q", got, c.want)
					}
					if change := RemoveUnusableConfig(n.BinDir); change != "" {
						t.Errorf("the second call reported a change, so a second pod would fail too: %s", change)
					}
					if by == "plugin" {
						return
					}
					if err := n.Check(); (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
						t.Errorf("Check: %v, want %q", err, c.problem)
					}
				})
			})
		}
	}
}

// Without the cluster's configuration, the installer removes picot's, so that the node is not ready. The plugin keeps
// it, because only an installer could write it again when the primary plugin has restarted.
func TestOnlyTheInstallerReactsToAMissingConfiguration(t *testing.T) {
	n := node(t, map[string]string{"10-primary.conflist": primaryList})
	testkit.Must(t, n.Install(plugin(t), true), os.Remove(filepath.Join(n.ConfDir, "10-primary.conflist")))
	if change := RemoveUnusableConfig(n.BinDir); change != "" {
		t.Errorf("the plugin %s", change)
	}
	if err := n.Install(plugin(t), true); !hasCode(err, finding.CNIPrimaryMissing) || exists(n.config()) {
		t.Errorf("the installer returned %v, and left %q", err, describe(n))
	}
}

// The runtime must understand the version of picot's configuration, and picot must support it.
func TestConfigurationHasTheNameAndVersionOfTheClusters(t *testing.T) {
	for versions, want := range map[string]string{
		`"cniVersion": "0.3.1"`:                                    "0.3.1",
		`"cniVersion": "1.0.0", "cniVersions": ["1.1.0"]`:          "1.0.0",
		`"cniVersion": "9.0.0", "cniVersions": ["9.0.0", "1.1.0"]`: "1.1.0",
	} {
		n := node(t, map[string]string{"10-n.conflist": `{` + versions + `, "name": "n", "plugins": [{"type": "bridge"}]}`})
		testkit.Must(t, n.Install(plugin(t), true))
		got, err := readChain(n.config())
		testkit.Must(t, err)
		if got.Name != "n" || got.Version != want {
			t.Errorf("%s: got the name %q and the version %s, want n and %s", versions, got.Name, got.Version, want)
		}
	}
}

func TestRemovedFilesAreRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node(t, nil)
		watch(t, n, plugin(t), true)
		for i, do := range []func() error{
			func() error {
				return os.WriteFile(filepath.Join(n.ConfDir, "10-late.conflist"), []byte(primaryList), 0o600)
			},
			func() error { return os.Remove(n.config()) },
			func() error { return os.Truncate(n.config(), 10) },
			func() error { return os.Remove(filepath.Join(n.BinDir, Binary)) },
			func() error { return os.Chmod(filepath.Join(n.BinDir, Binary), 0o644) },
			func() error { return os.Remove(n.link()) },
		} {
			synctest.Wait()
			testkit.Must(t, do())
			time.Sleep(time.Second)
			if got, err := describe(n), n.Check(); got != "primary: bridge portmap picot" || err != nil {
				t.Errorf("step %d: the files were not restored: the chain is %q, and Check returned %v", i, got, err)
			}
		}
	})
}

// A new installer pod changes no file while the old pod runs, so a failed rollout leaves the node as it was.
func TestOneProcessMaintainsTheFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node(t, map[string]string{"10-primary.conflist": primaryList})
		next := plugin(t)
		write(t, next, pluginScript+"the next plugin")
		want := func(when, state string) {
			t.Helper()
			binary, _ := os.ReadFile(filepath.Join(n.BinDir, Binary))
			if got := string(binary) + ", " + describe(n); strings.TrimPrefix(got, pluginScript) != state {
				t.Errorf("%s: %q, want %q", when, got, state)
			}
		}
		stopOld := watch(t, n, plugin(t), true)
		stopNew := watch(t, n, next, false)
		want("both run", "the plugin, primary: bridge portmap picot")
		stopOld()
		want("the old one has ended", "the next plugin, none")
		uninstalled := make(chan error, 1)
		go func() { uninstalled <- n.Uninstall(t.Context(), func(string) {}) }()
		time.Sleep(time.Minute)
		if len(uninstalled) > 0 {
			t.Error("Uninstall did not wait for the installer to end")
		}
		stopNew()
		testkit.Must(t, <-uninstalled)
	})
}

// The new pod is not ready, which stops the rollout. The old plugin also stays if the old pod ends anyway.
func TestPluginThatDoesNotStartIsNotInstalled(t *testing.T) {
	for name, program := range map[string]string{
		"it is not a program": "\x7fELF",
		"it crashes":          "#!/bin/sh\necho panic >&2; exit 2",
		"it is not a plugin":  "#!/bin/sh\necho hello",
		"it logs to stdout": `#!/bin/sh
echo starting; echo '{"supportedVersions": ["1.0.0"]}'`,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := node(t, map[string]string{"10-primary.conflist": primaryList})
				stopOld := watch(t, n, plugin(t), true)
				broken := plugin(t)
				write(t, broken, program)
				n.Report = filepath.Join(t.TempDir(), "report")
				watch(t, n, broken, true)
				if err := n.Check(); !hasCode(err, finding.CNINotInstalled) {
					t.Errorf("the new pod reports %v, want CNINotInstalled", err)
				}

				stopOld()
				if err := n.Install(broken, true); err == nil {
					t.Error("Install accepted the plugin")
				}
				got, err := os.ReadFile(n.plugin())
				testkit.Must(t, err)
				if string(got) != pluginScript+"the plugin" || describe(n) != chained {
					t.Errorf("the node has the plugin %q and the chain %q, want the old ones", got, describe(n))
				}
			})
		})
	}
}

func FuzzChain(f *testing.F) {
	f.Add(primaryList)
	f.Add(`{"cniVersions": [{}, "1.1.0"], "cniVersion": [], "type": "x"}`)
	f.Fuzz(func(t *testing.T, text string) {
		n := node(t, map[string]string{"10-x.conflist": text})
		_, _ = n.apply(n.desiredConfig())
		if change, _ := n.apply(n.desiredConfig()); change != "" {
			t.Fatalf("with %q, the second check changed picot's configuration again: %s", text, change)
		}
	})
}

// The report tells the agent which annotations can give a new pod an interface, also after the files have changed.
func TestReportSaysWhichPluginsTheRuntimeRuns(t *testing.T) {
	for name, c := range map[string]struct {
		chain             bool
		file, text        string
		noChain, noMultus bool
	}{
		"picot alone":           {chain: true, file: "20-other.conf", text: `{"type": "multus"}`, noMultus: true},
		"picot runs Multus":     {chain: true, file: "05-multus.conf", text: `{"cniVersion": "1.0.0", "type": "multus"}`},
		"Multus is missing":     {file: "20-other.conf", text: `{"type": "bridge"}`, noChain: true, noMultus: true},
		"Multus arrives":        {file: "00-multus.conf", text: `{"type": "multus"}`, noChain: true},
		"Multus with a daemon":  {file: "00-multus.conflist", text: `{"plugins": [{"type": "multus-shim"}]}`, noChain: true},
		"the file lists picot":  {file: "05-own.conflist", text: `{"plugins": [{"type": "bridge"}, {"type": "picot"}]}`, noMultus: true},
		"the file is not whole": {file: "00-multus.conf", text: `{"ty`, noChain: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := node(t, map[string]string{"10-primary.conflist": primaryList})
				n.Report = filepath.Join(t.TempDir(), "report")
				watch(t, n, plugin(t), c.chain)
				synctest.Wait()
				write(t, filepath.Join(n.ConfDir, c.file), c.text)
				time.Sleep(time.Second)
				r, err := ReadReport(n.Report)
				testkit.Must(t, err)
				if r.NoChain != c.noChain || r.NoMultus != c.noMultus {
					t.Errorf("got %+v, want NoChain %t and NoMultus %t", r, c.noChain, c.noMultus)
				}
			})
		})
	}
}
