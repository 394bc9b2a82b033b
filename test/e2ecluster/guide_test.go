// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/test/samples"
)

// guide holds the shell commands of a page in docs, by section, in the order of the page.
type guide struct {
	sections []string
	commands map[string][]string
}

var (
	// part matches a heading, a block of shell commands or a sample, which may be indented in a list. The tests do not
	// run any other kind of code block.
	part   = regexp.MustCompile("(?m)^## (.+)$|(?ms)^( *)```(sh|console)\n(.*?)^ *```$")
	indent = regexp.MustCompile(`(?m)^   `)
)

func guidePath(name string) string { return filepath.Join(root, "docs", "guides", name) }

func readPage(t *testing.T, name string) *guide {
	t.Helper()
	text, err := os.ReadFile(guidePath(name))
	if err != nil {
		t.Fatal(err)
	}
	g := &guide{commands: map[string][]string{}}
	section := ""
	for _, m := range part.FindAllStringSubmatch(string(text), -1) {
		if m[1] != "" {
			section = m[1]
			continue
		}
		if g.commands[section] == nil {
			g.sections = append(g.sections, section)
		}
		block := m[4]
		if m[2] != "" {
			block = indent.ReplaceAllString(block, "")
		}
		if m[3] == "console" {
			block = strings.Join(samples.Commands(block), "")
		}
		g.commands[section] = append(g.commands[section], block)
	}
	return g
}

// followPage runs all commands of a page, section by section.
func (c *cluster) followPage(t *testing.T, name string) {
	t.Helper()
	g := readPage(t, name)
	if len(g.sections) == 0 {
		t.Fatalf("%s has no commands", name)
	}
	for len(g.sections) > 0 {
		g.follow(t, c, g.sections[0])
	}
}

// follow runs the commands of the guide's next section. It fails the test if that section has another name.
func (g *guide) follow(t *testing.T, c *cluster, section string) {
	t.Helper()
	if len(g.sections) == 0 || g.sections[0] != section {
		t.Fatalf("the guide's next commands are in %q, want %q", g.sections, section)
	}
	g.sections = g.sections[1:]
	script := strings.Join(g.commands[section], "") // use one shell, because later commands use earlier variables
	t.Logf("%s\n%s", script, c.run(t, "cd "+c.files+"\n"+script))
}
