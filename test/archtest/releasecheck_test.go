// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os/exec"
	"strings"
	"testing"
)

// The real steps take hours, so the project's Makefile gets two short ones, in a repository of its own.
func TestReleaseCheckContinuesOnlyOnTheSameCleanCommit(t *testing.T) {
	for _, program := range []string{"git", "make"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	const functions = `
		unset MAKEFLAGS GIT_DIR GIT_INDEX_FILE
		export GIT_CONFIG_GLOBAL=/dev/null
		commit() { git add -A && git -c user.name=test -c user.email=test@example.com commit -qm test --allow-empty; }
		check() {
			mkdir -p bin
			: >bin/ran
			make release-check STEPS='a b' STEP_a='printf a >>bin/ran' STEP_b="printf b >>bin/ran && $1"
			echo "status $?, ran [$(cat bin/ran)]"
		}
	`
	dir := t.TempDir()
	for _, c := range []struct{ name, script, want string }{
		{"no repository", `cp "$0/Makefile" "$0/.gitignore" .; check true`, "status 2, ran []"},
		{"a step fails", "git init -q; commit; check false", "status 2, ran [ab]"},
		{"a step changes a file", "check 'touch changed'", "status 2, ran [b]"},
		{"the step passes", "rm changed; check true", "status 0, ran [b]"},
		{"all have passed", "check true", "status 0, ran []"},
		{"a changed file", "touch changed; check true", "status 2, ran []"},
		{"another commit", "commit; check true", "status 0, ran [ab]"},
		{"a step's make is no sub-make", "commit; check '! printenv MAKELEVEL'", "status 0, ran [ab]"},
		{"a step tests no other build", "commit; export PICOT_BINARY=old; check '! printenv PICOT_BINARY'", "status 0, ran [ab]"},
	} {
		cmd := exec.Command("sh", "-c", functions+c.script, root())
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), c.want) {
			t.Fatalf("%s: want %q, got error %v and:\n%s", c.name, c.want, err, out)
		}
		if strings.Contains(string(out), "can be released") {
			t.Fatalf("%s: the commit was approved without the real steps", c.name)
		}
	}
}
