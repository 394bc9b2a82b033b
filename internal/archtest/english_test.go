// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"bufio"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	glossaryFile = "testdata/glossary.txt"
	ceilingsFile = "testdata/english.txt"
)

// glossary is one phrase to avoid and what to write instead.
type glossary struct {
	pattern *regexp.Regexp
	write   string
}

func readGlossary(t *testing.T) []glossary {
	t.Helper()
	var all []glossary
	for _, line := range lines(t, glossaryFile) {
		pattern, write, ok := strings.Cut(line, "\t")
		if !ok {
			t.Fatalf("%s: no tab in %q", glossaryFile, line)
		}
		all = append(all, glossary{regexp.MustCompile(`(?i)` + pattern), write})
	}
	return all
}

// lines reads a file without its comments and empty lines.
func lines(t *testing.T, path string) []string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var all []string
	s := bufio.NewScanner(f)
	for s.Scan() {
		if s.Text() != "" && !strings.HasPrefix(s.Text(), "#") {
			all = append(all, s.Text())
		}
	}
	if err := s.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

// A text is a piece of English of the repository.
type text struct {
	kind string // strings: what a user can read; docs; comments
	at   string // file:line
	dir  string
	text string
}

// texts are the string literals and comments of the Go files and the lines of the Markdown and YAML files.
// Strings of tests and the test support count as comments: no user reads them.
func texts(t *testing.T) []text {
	t.Helper()
	var all []text
	for _, f := range goFiles(t) {
		if f.generated() || strings.HasPrefix(f.path, "internal/archtest/") {
			continue
		}
		all = append(all, goTexts(f)...)
	}
	for _, path := range tracked(t) {
		if ext := filepath.Ext(path); ext != ".md" && ext != ".yaml" {
			continue
		}
		src, err := os.ReadFile(filepath.Join(root(), path))
		if err != nil {
			continue // deleted, not yet committed
		}
		for i, line := range strings.Split(string(src), "\n") {
			all = append(all, text{"docs", path + ":" + strconv.Itoa(i+1), filepath.Dir(path), line})
		}
	}
	return all
}

func goTexts(f file) []text {
	var all []text
	dir := filepath.Dir(f.path)
	set := token.NewFileSet()
	parsed, err := parser.ParseFile(set, f.path, f.src, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil // goFiles has reported it
	}
	add := func(kind string, pos token.Pos, s string) {
		first := set.Position(pos).Line
		for i, line := range strings.Split(s, "\n") {
			all = append(all, text{kind, f.path + ":" + strconv.Itoa(first+i), dir, line})
		}
	}
	for _, group := range parsed.Comments {
		for _, c := range group.List {
			add("comments", c.Pos(), c.Text)
		}
	}
	kind := "strings"
	if f.test() || support(module+"/"+dir) || strings.HasPrefix(dir, "test/") {
		kind = "comments"
	}
	ast.Inspect(parsed, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			return false
		case *ast.BasicLit:
			if n.Kind == token.STRING {
				add(kind, n.Pos(), n.Value)
			}
		}
		return true
	})
	return all
}

// ceiling is the most phrases of the glossary that a directory's texts of a kind may have.
type ceiling struct{ kind, dir string }

func readCeilings(t *testing.T) map[ceiling]int {
	t.Helper()
	all := map[ceiling]int{}
	for _, line := range lines(t, ceilingsFile) {
		f := strings.Fields(line)
		if len(f) != 3 {
			t.Fatalf("%s: want \"kind directory number\": %q", ceilingsFile, line)
		}
		n, err := strconv.Atoi(f[2])
		if err != nil {
			t.Fatalf("%s: %v", ceilingsFile, err)
		}
		all[ceiling{f[0], f[1]}] = n
	}
	return all
}

// The texts of the repository use the words of the field (testdata/glossary.txt). What is left of an
// older idiom is counted by directory; the counts only fall. PICOT_ENGLISH=write lowers the ceilings
// to what is there.
func TestPlainEnglish(t *testing.T) {
	words := readGlossary(t)
	found, where := map[ceiling]int{}, map[ceiling][]string{}
	for _, x := range texts(t) {
		for _, g := range words {
			for _, hit := range g.pattern.FindAllString(x.text, -1) {
				key := ceiling{x.kind, x.dir}
				found[key]++
				where[key] = append(where[key], x.at+": "+strconv.Quote(hit)+": write: "+g.write)
			}
		}
	}
	limits := readCeilings(t)
	for key, n := range found {
		if n <= limits[key] {
			continue
		}
		t.Errorf("%s of %s have %d phrases of %s, more than %d", key.kind, key.dir, n, glossaryFile, limits[key])
		for _, w := range where[key] {
			t.Log(w)
		}
	}
	if os.Getenv("PICOT_ENGLISH") == "write" {
		writeCeilings(t, found, limits)
	}
}

func writeCeilings(t *testing.T, found, limits map[ceiling]int) {
	t.Helper()
	var out []string
	for key, n := range found {
		out = append(out, key.kind+" "+key.dir+" "+strconv.Itoa(min(n, limits[key])))
	}
	slices.Sort(out)
	head := "# The most phrases of glossary.txt by kind of text and directory. The numbers only fall.\n"
	if err := os.WriteFile(ceilingsFile, []byte(head+strings.Join(out, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
