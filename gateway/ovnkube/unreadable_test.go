// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestFindingEndsWhenAFileIsReadableAgain(t *testing.T) {
	r := dirReader{dir: t.TempDir()}
	target := filepath.Join(t.TempDir(), "target")
	testkit.Must(t, os.Symlink(target, filepath.Join(r.dir, "nodes.yaml")))
	for step, readable := range []bool{true, false, true} {
		testkit.Must(t, os.RemoveAll(target))
		if readable {
			testkit.Must(t, os.WriteFile(target, []byte("{apiVersion: v1, kind: List, items: []}"), 0o600))
		}
		if found := r.read().Findings; (len(found) == 0) != readable {
			t.Errorf("step %d: got the findings %v", step, found)
		}
	}
}

func TestStartWaitsOnlyForAFileThatCannotBeParsed(t *testing.T) {
	nested := strings.Repeat("[", 200) + strings.Repeat("]", 200)
	for _, c := range []struct {
		name, text string
		size       int64
		waits      bool
	}{
		{name: "a syntax error", text: strings.Replace(foreign, "{a: b}", "{a: b", 1), waits: true},
		{name: "another letter case", text: strings.Replace(foreign, "status", "Status", 1), waits: true},
		{name: "a kind in lower case", text: strings.Replace(foreign, "kind: Node", "kind: node", 1), waits: true},
		{name: "UTF-16 without a mark", text: strings.Join(strings.Split(foreign, ""), "\x00") + "\x00", waits: true},
		{name: "Nodes after a limit", text: nested + "\n---\n" + foreign, waits: true},
		{name: "too large to read", size: 65 << 20, waits: true},
		{name: "a broken Network", text: foreign + "---\n{kind: Network", waits: true},
		{name: "a Node in a list", text: "- {apiVersion: v1, kind: Node, metadata: {name: a}}", waits: true},
		{name: "one invalid Node", text: strings.Replace(foreign, "172.18.0.3}", "172.18.0}", 1)},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &dirReader{dir: t.TempDir()}
			path := filepath.Join(r.dir, "file.yaml")
			create := func() {
				testkit.Must(t, os.WriteFile(path, []byte(c.text), 0o600))
				testkit.Must(t, os.Truncate(path, max(c.size, int64(len(c.text)))))
			}
			read := func(synced bool) {
				t.Helper()
				if u := r.read(); u.Synced != synced || u.Findings.Ready() != synced || !strings.Contains(fmt.Sprint(u.Findings), path) {
					t.Errorf("synced is %t, want %t; findings: %v", u.Synced, synced, u.Findings)
				}
			}
			create()
			read(!c.waits)
			read(!c.waits)
			testkit.Must(t, os.Remove(path))
			r.read()
			create()
			read(true) // a working gateway continues
		})
	}
}
