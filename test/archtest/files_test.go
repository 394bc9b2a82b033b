// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// maxLines is the largest number of lines that a hand-written file, other than a test, may have.
const maxLines = 500

// file is a Go source file under version control.
type file struct {
	path      string // relative to the repository's root
	src       []byte
	ast       *ast.File
	positions *token.FileSet
}

func (f file) test() bool      { return strings.HasSuffix(f.path, "_test.go") }
func (f file) generated() bool { return ast.IsGenerated(f.ast) }

func (f file) imports(path string) bool {
	for _, i := range f.ast.Imports {
		if i.Path.Value == `"`+path+`"` {
			return true
		}
	}
	return false
}

// tracked lists the files of the repository, including new files that git does not ignore.
func tracked(t *testing.T) []string {
	t.Helper()
	cmd := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	cmd.Dir = root()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("list the repository's files with git: %v: run the tests in a git work tree", err)
	}
	return strings.Split(strings.TrimRight(string(out), "\x00"), "\x00")
}

// parsedFiles holds the result of goFiles, because parsing the repository takes seconds. These tests do not run in
// parallel.
var parsedFiles []file

// goFiles returns the Go files of the repository. The caller must not change them.
func goFiles(t *testing.T) []file {
	t.Helper()
	if parsedFiles == nil {
		parsedFiles = parseGoFiles(t)
	}
	return parsedFiles
}

func parseGoFiles(t *testing.T) []file {
	t.Helper()
	var files []file
	for _, path := range tracked(t) {
		if !strings.HasSuffix(path, ".go") || strings.Contains(path, "testdata/") {
			continue
		}
		src, err := os.ReadFile(filepath.Join(root(), path))
		if os.IsNotExist(err) {
			continue // the file is deleted, but git still lists it
		}
		if err != nil {
			t.Fatal(err)
		}
		positions := token.NewFileSet()
		parsed, err := parser.ParseFile(positions, path, src, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("parse: %v", err)
			continue
		}
		files = append(files, file{path, src, parsed, positions})
	}
	if len(files) < 20 {
		t.Fatalf("only %d Go files found", len(files))
	}
	return files
}

func TestFilesAreShort(t *testing.T) {
	for _, f := range goFiles(t) {
		if lines := bytes.Count(f.src, []byte("\n")); !f.test() && !f.generated() && lines > maxLines {
			t.Errorf("%s has %d lines, more than %d: split it into files by topic", f.path, lines, maxLines)
		}
	}
}

// No package has an init function, because such a function sets state invisibly and in an order that is hard to see.
func TestNoInitFunctions(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.generated() {
			continue
		}
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name == "init" {
				t.Errorf("%s has an init function", f.path)
			}
		}
	}
}

// A process keeps running for a moment after kill(2) returns. So a test that sends a stop signal must also wait until
// the process has stopped.
func TestTestsWaitForAProcessToStop(t *testing.T) {
	signal := regexp.MustCompile(`\.SIGSTO[P]|\bkill -STO[P]`) // the brackets keep this line from matching
	for _, f := range goFiles(t) {
		if f.test() && signal.Match(f.src) {
			t.Errorf("%s sends SIGSTOP: use testnet.Pause", f.path)
		}
	}
}

// Every package has a package comment.
func TestPackagesAreDocumented(t *testing.T) {
	documented, dirs := map[string]bool{}, map[string]bool{}
	for _, f := range goFiles(t) {
		if f.test() {
			continue
		}
		dir := filepath.Dir(f.path)
		dirs[dir] = true
		if f.ast.Doc != nil {
			documented[dir] = true
		}
	}
	for dir := range dirs {
		if !documented[dir] {
			t.Errorf("package %s has no package comment", dir)
		}
	}
}

// unfinished matches markers of unfinished work, and paths that exist only on a developer's machine. The pattern
// is split into several strings, so that it does not match this file.
var unfinished = regexp.MustCompile(`\bTOD` + `O\b|\bFIX` + `ME\b|\bXX` + `X\b|\.\./sha` + `red\b|\bDES` + `IGN\.md\b|(^|[\s"'(=])/wo` + `rk/|/tmp/pi` + `cot/(RULES|CONTRACT)`)

func TestNothingUnfinishedOrLocal(t *testing.T) {
	for _, path := range tracked(t) {
		src, err := os.ReadFile(filepath.Join(root(), path))
		if err != nil || bytes.IndexByte(src, 0) >= 0 {
			continue // the file is deleted, a broken link, or binary
		}
		for i, line := range strings.Split(string(src), "\n") {
			if found := unfinished.FindString(line); found != "" {
				t.Errorf("%s:%d: %q marks unfinished work or is a local path: remove it", path, i+1, found)
			}
		}
	}
	for _, bad := range []string{"// TOD" + "O: later", "see ../sha" + "red/x", "cd /wo" + "rk/main", "DES" + "IGN.md"} {
		if !unfinished.MatchString(bad) {
			t.Errorf("the pattern does not find %q", bad)
		}
	}
}

// Each hand-written Go file states its license, so that the license stays known when somebody copies the file.
func TestFilesNameTheirLicense(t *testing.T) {
	const header = "// SPDX-License-Identifier: Apache-2.0\n\n"
	for _, f := range goFiles(t) {
		if !f.generated() && !bytes.HasPrefix(f.src, []byte(header)) {
			t.Errorf("%s: does not begin with %q", f.path, strings.TrimSpace(header))
		}
	}
}
