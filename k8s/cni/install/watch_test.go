// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/test/lab/testnet"
)

// describe returns the name and the plugins of the chained configuration.
func describe(n Node) string {
	text, err := os.ReadFile(n.config())
	if err != nil {
		return "none"
	}
	var list struct {
		Name    string
		Plugins []struct{ Type string }
	}
	if err := json.Unmarshal(text, &list); err != nil {
		return err.Error()
	}
	got := list.Name + ":"
	for _, p := range list.Plugins {
		got += " " + p.Type
	}
	return got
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

// When the cluster's CNI configuration changes, the installer's pod updates picot's copy of that configuration. If no
// installer runs, the plugin updates the copy.
func TestCopyFollowsTheOriginal(t *testing.T) {
	const name, flannel = "10-primary.conflist", `{"cniVersion": "0.3.1", "name": "other", "type": "flannel"}`
	for event, c := range map[string]struct {
		files   map[string]string // the new content of each file; "" removes the file
		want    string
		problem string
	}{
		"unchanged":      {nil, "primary: bridge portmap picot", ""},
		"changed":        {map[string]string{name: strings.Replace(primaryList, `, {"type": "portmap"}`, "", 1)}, "primary: bridge picot", ""},
		"replaced":       {map[string]string{name: "", "20-other.conf": flannel}, "other: flannel picot", ""},
		"preceded":       {map[string]string{"05-other.conf": flannel}, "other: flannel picot", ""},
		"removed":        {map[string]string{name: ""}, "none", "no CNI configuration"},
		"lists picot":    {map[string]string{name: strings.Replace(primaryList, "portmap", "picot", 1)}, "none", ""},
		"newer version":  {map[string]string{name: strings.Replace(primaryList, "1.0.0", "9.0.0", 1)}, "none", "upgrade picot"},
		"half written":   {map[string]string{name: primaryList[:20]}, "primary: bridge portmap picot", "decode it"},
		"Multus is used": {map[string]string{"00-multus.conf": flannel}, "primary: bridge portmap picot", "comes before"},
	} {
		for _, by := range []string{"Watch", "Refresh"} {
			t.Run(event+"/"+by, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := node(t, map[string]string{name: primaryList})
					if stop := watch(t, n, plugin(t), true); by == "Refresh" {
						stop()
					}
					synctest.Wait()
					before := describe(n)
					for file, text := range c.files {
						write(t, filepath.Join(n.ConfDir, file), text)
						if text == "" {
							testnet.Must(t, os.Remove(filepath.Join(n.ConfDir, file)))
						}
					}
					if by == "Refresh" && (Refresh(n.BinDir) != "") != (c.want != before) {
						t.Errorf("Refresh does not report whether %q became %q", before, c.want)
					}
					time.Sleep(time.Second)
					if got := describe(n); got != c.want {
						t.Errorf("chain %q, want %q", got, c.want)
					}
					if err := n.Check(); (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
						t.Errorf("Check: %v, want %q", err, c.problem)
					}
					if change := Refresh(n.BinDir); change != "" {
						t.Errorf("the second Refresh reported a change, so a second pod would fail too: %s", change)
					}
				})
			})
		}
	}
}

func TestCopyKeepsModeNumbersAndSupportedVersions(t *testing.T) {
	const original = `{"cniVersion": "9.0.0", "cniVersions": ["1.0.0", "9.0.0"], "name": "n", "plugins": [{"type": "bridge"}, {"type": "bandwidth", "rate": 9007199254740993}]}`
	n := node(t, map[string]string{"10-n.conflist": original})
	path := filepath.Join(n.ConfDir, "10-n.conflist")
	testnet.Must(t, os.Chmod(path, 0o600), n.Install(plugin(t), true))
	text, err := os.ReadFile(n.config())
	testnet.Must(t, err)
	if s := string(text); strings.Contains(s, "9.0.0") || !strings.Contains(s, "9007199254740993") || !strings.Contains(s, "pod-annotations") {
		t.Errorf("the copy has an unsupported version, a changed number or a missing field: %s", s)
	}
	if info, err := os.Stat(n.config()); err != nil || info.Mode() != 0o600 {
		t.Errorf("the copy has the mode %v (error %v), want 0600", info.Mode(), err)
	}
	if now, err := os.ReadFile(path); string(now) != original {
		t.Errorf("the original was changed to %s (error %v)", now, err)
	}
}

func TestRemovedFilesAreRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node(t, nil)
		watch(t, n, plugin(t), true)
		mesh := func(kind string) func() error {
			return func() error {
				text, err := os.ReadFile(n.config())
				write(t, n.config(), strings.Replace(string(text), "\n  ]", `, {"type": "`+kind+`"}]`, 1))
				return err
			}
		}
		for i, c := range []struct {
			do   func() error
			more string
		}{
			{do: func() error {
				return os.WriteFile(filepath.Join(n.ConfDir, "10-late.conflist"), []byte(primaryList), 0o600)
			}},
			{do: func() error { return os.Remove(n.config()) }},
			{do: func() error { return os.Truncate(n.config(), 10) }},
			{do: func() error { return os.Remove(filepath.Join(n.BinDir, Binary)) }},
			{do: func() error { return os.Chmod(filepath.Join(n.BinDir, Binary), 0o644) }},
			{do: mesh("picot")},
			{mesh("mesh"), " mesh"},
		} {
			synctest.Wait()
			testnet.Must(t, c.do())
			time.Sleep(time.Second)
			if got, err := describe(n), n.Check(); got != "primary: bridge portmap picot"+c.more || err != nil {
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
		write(t, next, "the next plugin")
		want := func(when, state string) {
			t.Helper()
			binary, _ := os.ReadFile(filepath.Join(n.BinDir, Binary))
			if got := string(binary) + ", " + describe(n); got != state {
				t.Errorf("%s: %q, want %q", when, got, state)
			}
		}
		stopOld := watch(t, n, plugin(t), true)
		stopNew := watch(t, n, next, false)
		want("both run", "the plugin, primary: bridge portmap picot")
		stopOld()
		want("the old one has ended", "the next plugin, none")
		go func() { _ = n.Uninstall(t.Context(), func(string) {}) }()
		time.Sleep(time.Minute)
		want("uninstalled too early", "the next plugin, none")
		stopNew()
		want("uninstalled", ", none")
	})
}

func FuzzChain(f *testing.F) {
	f.Add(primaryList)
	f.Add(`{"cniVersions": [{}, "1.1.0"], "cniVersion": [], "type": "x"}`)
	f.Fuzz(func(t *testing.T, text string) {
		n := node(t, map[string]string{"10-x.conflist": text})
		_, _ = n.sync()
		if change, _ := n.sync(); change != "" {
			t.Fatalf("a second sync changed the copy of %q again: %s", text, change)
		}
	})
}
