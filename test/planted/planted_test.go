// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// Each patch in this directory adds a deliberate bug, and lists the tests that must catch that bug. After a change to
// the code, every patch must still apply, and these tests must still exist.
func TestPatchesApplyAndNameExistingTests(t *testing.T) {
	testkit.RequireTool(t, "git")
	const root = "../.."
	bugs, err := readBugs(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range bugs {
		if _, err := b.apply(root, t.TempDir()); err != nil {
			t.Errorf("%s.patch: %v: plant the bug again, and replace the diff with the output of git diff -U1", b.name, err)
		}
		for _, test := range b.tests {
			function, _, _ := strings.Cut(test.name, "/")
			files, _ := filepath.Glob(filepath.Join(root, test.pkg, "*_test.go"))
			if !slices.ContainsFunc(files, func(file string) bool {
				text, _ := os.ReadFile(file)
				return bytes.Contains(text, []byte("\nfunc "+function+"("))
			}) {
				t.Errorf("%s.patch: %s has no %s: name the test that catches the bug now", b.name, test.pkg, function)
			}
		}
	}
}

// module holds the files of a small Go module. As in picot's end-to-end tests, the module's tests do not import the
// patched package, and one test builds the program.
var module = map[string]string{
	"go.mod":  "module example\n",
	"main.go": "package main\n\nfunc main() { print(\"right\") }\n",
	"e2e/e2e_test.go": `package e2e

import (
	"os/exec"
	"testing"
)

func TestProgram(t *testing.T) {
	t.Log("begin")
	if out, _ := exec.Command("go", "run", "..").CombinedOutput(); string(out) != "right" {
		t.Errorf("got\n%s", out)
	}
	t.Log("end")
}
func TestBlind(t *testing.T)  {}
func TestBroken(t *testing.T) { t.Error("always") }
func TestSkip(t *testing.T)   { t.Skip("needs root") }
func TestHang(t *testing.T)   { select {} }
`,
}

func TestOnlyAFailureThatThePatchCausesCountsAsCaught(t *testing.T) {
	testkit.SkipInCore(t, "seconds of compiling")
	testkit.RequireTool(t, "git")
	c, err := newCheckout(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range module {
		path := filepath.Join(c.root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct{ test, before, after, verdict, detail string }{
		{"TestProgram", `"right"`, `"wrong"`, caught, "e2e_test.go:11: got wrong"},
		{"TestProgram", `"other"`, `"wrong"`, notApplied, "main.go"},
		{"TestProgram", `"right"`, `wrong`, notCompiled, "undefined: wrong"},
		{"TestBlind", `"right"`, `"wrong"`, survived, ""},
		{"TestBroken", `"right"`, `"wrong"`, failsWithout, "always"},
		{"TestSkip", `"right"`, `"wrong"`, skipped, "needs root"},
		{"TestHang -timeout 1ms", `"right"`, `"wrong"`, unfinished, ""},
		{"TestProg", `"right"`, `"wrong"`, noSuchTest, ""},
	} {
		b := parseBug("example", []byte("Test: ./e2e "+tc.test+"\n\n--- a/main.go\n+++ b/main.go\n@@ -2,2 +2,2 @@\n \n"+
			"-func main() { print("+tc.before+") }\n+func main() { print("+tc.after+") }\n"))
		if got := c.try(t.Context(), b, b.tests[0]); got.verdict != tc.verdict || !strings.Contains(got.detail, tc.detail) {
			t.Errorf("%s: got %+v, want %s: %s", tc.test, got, tc.verdict, tc.detail)
		}
	}
	if text, _ := os.ReadFile(filepath.Join(c.root, "main.go")); string(text) != module["main.go"] {
		t.Errorf("the checkout has changed: %s", text)
	}
}
