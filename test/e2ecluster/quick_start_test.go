// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"
)

// The commands of docs/quick-start.md build the image and start two pods that ping each other. The test uses buildah
// instead of Docker.
func TestQuickStart(t *testing.T) {
	g := readPage(t, "quick-start.md")
	c := startOn(t, "dual-stack")
	script := fmt.Sprintf(`docker() { STORE=%s test/e2ecluster/testdata/docker "$@"; }
		helm() { %s "$@"; }
		`, t.TempDir(), c.helm(t))
	for _, section := range g.sections {
		script += strings.Join(g.commands[section], "")
	}
	out := c.run(t, script)
	t.Log(out)
	for _, want := range []string{"3 packets received", "picot would deliver it to pod default/first-b"} {
		if !strings.Contains(out, want) {
			t.Errorf("the commands did not print %q", want)
		}
	}
}
