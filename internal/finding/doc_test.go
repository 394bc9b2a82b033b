// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write docs/reference/findings.md")

const intro = `# Findings: error and warning codes

picot reports each problem as one *finding*, which consists of a code, the affected object, the cause and
a suggested fix. A finding remains for as long as the problem exists. Use this page to look up a code
that you see, for example in the output of ` + "`kubectl picot status`" + `. [Monitoring](../guides/monitoring.md#findings)
explains the severities, and where findings appear.

This page is generated from the comments in internal/finding.
`

func TestFindingsDocument(t *testing.T) {
	const path = "../../docs/reference/findings.md"
	want := intro
	files, _ := filepath.Glob("codes_*.go") // Glob fails only for an invalid pattern
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		want += "\n## " + strings.TrimSuffix(strings.TrimPrefix(name, "codes_"), ".go") + "\n"
		for _, d := range file.Decls {
			if group, ok := d.(*ast.GenDecl); ok && group.Tok == token.CONST {
				want += table(t, group)
			}
		}
	}
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if page, err := os.ReadFile(path); string(page) != want {
		t.Errorf("docs/reference/findings.md is out of date (%v): run go generate ./internal/finding", err)
	}
}

// table returns the documentation of one group of codes.
func table(t *testing.T, group *ast.GenDecl) string {
	text := "\n" + group.Doc.Text() + "\n| code | means that |\n| --- | --- |\n"
	for _, spec := range group.Specs {
		v := spec.(*ast.ValueSpec)
		code := v.Names[0].Name
		meaning, ok := strings.CutPrefix(strings.Join(strings.Fields(v.Doc.Text()), " "), code+" means that ")
		if rest, note := strings.CutPrefix(meaning, code+" is a note: "); note {
			meaning, ok = "(note) "+rest, true
		}
		if !ok || v.Values[0].(*ast.BasicLit).Value != strconv.Quote(code) {
			t.Errorf("%s must have the value %q, and a comment that begins with %q", code, code, code+" means that")
		}
		text += fmt.Sprintf("| `%s` | %s |\n", code, meaning)
	}
	return text
}
