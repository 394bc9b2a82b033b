// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"fmt"
	"strings"
	"testing"
)

func TestDirectoryIsReadAsKubectlReadsIt(t *testing.T) {
	const node = `"metadata":{"name":"%s","labels":{"a\/b":"c"}}`
	typed := `{"apiVersion":"v1","kind":"Node",` + node + "}"
	for _, format := range []string{typed + typed, `{"apiVersion":"v1","kind":"NodeList","items":[{` + node + "},{" + node + "}]}"} {
		text := fmt.Sprintf(format, "a", "b")
		if u := readDir(t, &dirReader{dir: t.TempDir()}, text); len(u.Nodes) != 2 || len(u.Findings) > 0 {
			t.Errorf("%s: got %+v, want two nodes", text, u)
		}
	}
}

func TestARefusedFileRemovesNoNode(t *testing.T) {
	for want, text := range map[string]string{
		"write kind":    strings.Replace(foreign, "kind", "Kind", 1),
		"write Node":    strings.Replace(foreign, "kind: Node", "kind: node", 1),
		"write status":  strings.Replace(foreign, "status", "Status", 1),
		"write address": strings.Replace(foreign, "address: ", "Address: ", 1),
		"write items":   "{apiVersion: v1, kind: List, Items: []}",
		"12 MiB":        "a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + strings.Repeat("*a,", 200) + "]",
	} {
		r := &dirReader{dir: t.TempDir()}
		readDir(t, r, foreign)
		if u := readDir(t, r, text); len(u.Nodes) != 1 || len(u.Findings) != 1 || !strings.Contains(u.Findings[0].Cause, want) {
			t.Errorf("got %+v, want the last node and a finding with %q", u, want)
		}
	}
}
