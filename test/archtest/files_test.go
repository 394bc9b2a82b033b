// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// file is a Go source file of the repository.
type file struct {
	path string // relative to the repository's root
	src  []byte
	ast  *ast.File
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

// sourceFiles lists the files of the repository, without the results of builds. It needs no git, so that the tests
// also pass in an archive of the sources.
func sourceFiles(t *testing.T) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root()), ".", func(path string, entry fs.DirEntry, err error) error {
		hidden := path != "." && strings.HasPrefix(path, ".")
		switch {
		case err != nil:
			return err
		case !entry.IsDir():
			paths = append(paths, path)
		case hidden || path == "bin" || path == "vendor":
			return fs.SkipDir
		}
		return nil
	})
	testkit.Must(t, err)
	return paths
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
	for _, path := range sourceFiles(t) {
		if !strings.HasSuffix(path, ".go") || strings.Contains(path, "testdata/") {
			continue
		}
		src, err := os.ReadFile(filepath.Join(root(), path))
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), path, src, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Errorf("parse: %v", err)
			continue
		}
		files = append(files, file{path, src, parsed})
	}
	if len(files) < 20 {
		t.Fatalf("only %d Go files found", len(files))
	}
	return files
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
			t.Errorf("%s sends SIGSTOP: use testkit.Pause", f.path)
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

// Each hand-written Go file states its license, so that the license stays known when somebody copies the file.
func TestFilesNameTheirLicense(t *testing.T) {
	const header = "// SPDX-License-Identifier: Apache-2.0\n\n"
	for _, f := range goFiles(t) {
		if !f.generated() && !bytes.HasPrefix(f.src, []byte(header)) {
			t.Errorf("%s: does not begin with %q", f.path, strings.TrimSpace(header))
		}
	}
}
