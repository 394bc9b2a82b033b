// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/guides"
)

// ownTargets lists the cluster tests that a group runs through a target of their own, instead of naming them.
var ownTargets = map[string]string{
	"TestInstallAndUpgrade": "test-cluster-short",
	"TestGuides":            "test-guides",
	"TestRelease":           "check-release",
}

// ungrouped lists the cluster tests that no group runs, with the reason.
var ungrouped = map[string]string{
	"TestStockNode":            "its emulated node takes up to 50 minutes; make test-stock runs it",
	"TestStockNodeWithSELinux": "its emulated node takes up to 50 minutes; make test-stock runs it",
	"TestMigrationTimes":       "it only measures",
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	return string(text)
}

// groupRows returns the table .ci/groups without its comments.
func groupRows(t *testing.T) string {
	return regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(textOf(t, filepath.Join(root(), ".ci/groups")), "")
}

// valuesOf returns the words that the groups' commands assign to a variable of make.
func valuesOf(t *testing.T, variable string) (words []string) {
	for _, m := range regexp.MustCompile(`\b`+variable+`=('[^']*'|\S+)`).FindAllStringSubmatch(groupRows(t), -1) {
		words = append(words, strings.Fields(strings.Trim(m[1], "'"))...)
	}
	return words
}

// wantEachOnce fails the test unless named has each of the existing names once, and no other.
func wantEachOnce(t *testing.T, existing, named []string, remedy string) {
	t.Helper()
	count := map[string]int{}
	for _, name := range named {
		count[name]++
		if !slices.Contains(existing, name) {
			t.Errorf("%s does not exist: correct or delete its entry", name)
		}
	}
	for _, name := range existing {
		if count[name] != 1 {
			t.Errorf("%s is listed %d times, want once: %s", name, count[name], remedy)
		}
	}
}

func TestEachClusterTestBelongsToAGroup(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(root(), "test/e2ecluster/*_test.go"))
	testkit.Must(t, err)
	var tests []string
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)
	for _, file := range files {
		for _, m := range declaration.FindAllStringSubmatch(textOf(t, file), -1) {
			tests = append(tests, m[1])
		}
	}
	named := valuesOf(t, "TESTS")
	for test, target := range ownTargets {
		if slices.Contains(strings.Fields(groupRows(t)), target) {
			named = append(named, test)
		}
	}
	for test := range ungrouped {
		named = append(named, test)
	}
	wantEachOnce(t, tests, named, "name it in one group of .ci/groups, or give the reason in ungrouped of test/archtest/groups_test.go")
}

// Package guides checks that each block has a plan, or a reason why it has none.
func TestEachGuideBelongsToAGroup(t *testing.T) {
	var pages []string
	for _, p := range guides.Plans {
		pages = append(pages, strings.TrimSuffix(guides.PageOf(p.Guide), ".md"))
	}
	slices.Sort(pages)
	wantEachOnce(t, slices.Compact(pages), valuesOf(t, "PAGES"), "name it in the PAGES of one group of .ci/groups")
}

func TestEachPartOfTestRestBelongsToAGroup(t *testing.T) {
	parts := regexp.MustCompile(`(?m)^e2e_parts=\((.+)\)$`).FindStringSubmatch(textOf(t, filepath.Join(root(), "scripts/test")))
	if parts == nil {
		t.Fatal("scripts/test has no list e2e_parts")
	}
	var named []string
	for _, m := range regexp.MustCompile(`\btest-rest-(\w+)`).FindAllStringSubmatch(groupRows(t), -1) {
		named = append(named, m[1])
	}
	wantEachOnce(t, strings.Fields("units "+parts[1]), named, "give it one group in .ci/groups")
}

func TestContributingSaysWhenToRunEachGroup(t *testing.T) {
	contributing := textOf(t, filepath.Join(root(), "CONTRIBUTING.md"))
	for _, name := range regexp.MustCompile(`(?m)^\S+`).FindAllString(groupRows(t), -1) {
		if !strings.Contains(contributing, "`"+name+"`") {
			t.Errorf("CONTRIBUTING.md does not say when to run the group %s", name)
		}
	}
}

// The real groups take hours, so the project's scripts get a table of short ones, in a repository of their own.
func TestGroupsRunByKindAndReportTheirResults(t *testing.T) {
	testkit.RequireTool(t, "bash", "git", "make")
	const prepare = `
		unset MAKEFLAGS GIT_DIR GIT_INDEX_FILE
		export GIT_CONFIG_GLOBAL=/dev/null
		mkdir .ci scripts stubs
		cp "$0/.ci/run" .ci/
		cp "$0/Makefile" .
		stub() { printf '#!/bin/sh\n%s\n' "$2" >"$1" && chmod +x "$1"; }
		stub scripts/test true
		stub stubs/id 'echo 0'
		stub stubs/go true
		stub stubs/micromamba false
		stub stubs/make "case \$1 in downloads | apiserver | kubernetes) ;; *) exec $(command -v make) \"\$@\" ;; esac"
		PATH=$PWD/stubs:$PATH
		printf '%s\n' '# a comment' 'a ci echo ran a' 'lint ci ${LINT:-true}' '' 'b release ${B:-true}' \
			'c release echo ran' '    c ${PICOT_BINARY:-alone}' >.ci/groups
		git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm test
		set +e
	`
	const time = ` +\d+ min \d\d s  `
	for _, c := range []struct {
		name, script string
		fails        bool
		want, lacks  string
	}{
		{"CI", ".ci/run", false, `ran a\nok` + time + `a\n.*ok` + time + `lint\n`, "ran c"},
		{"a group in the background fails", "LINT=false .ci/run", true, `FAILED` + time + `lint\n\z`, "ran c"},
		{"one group", ".ci/run c", false, `ran c alone\nok` + time + `c\n`, "ran a"},
		{"a typo", ".ci/run a d", true, `unknown group 'd': want one of a lint b c`, "ran a"},
		{"a list", ".ci/run --list release", false, `\Ab\nc\n\z`, "ran"},
		{"CRLF", `sed -i 's/$/\r/' .ci/groups; .ci/run c`, false, `ran c alone\n`, "\r"},
		{"a misspelt kind", "echo 'd relase true' >>.ci/groups; .ci/run a", true, `the group d needs the kind`, "ran a"},
		{"no command", "echo 'd ci' >>.ci/groups; .ci/run a", true, `the group d needs .* a command`, "ran a"},
		{"a repeated name", "printf 'a ci true' >>.ci/groups; .ci/run a", true, `two groups named a`, "ran a"},
		{"a misspelt test", "make test-cluster TESTS=TestNat", true, `has no test TestNat`, "go test"},
		{"a release", "make release-check", false, `ok` + time + `b\n.*ran c alone.*can be released`, "ran a"},
		{"another build", "PICOT_BINARY=old make release-check", false, `ran c alone`, "old\n"},
		{"a failure", "B=false make release-check", true, `ran c.*FAILED` + time + `b\n`, "can be released"},
		{"a group changes a file", "B='touch changed' make release-check", true, `ran c.*the files differ`, "can be released"},
		{"a changed file", "touch changed; make release-check", true, `the files differ`, "ran c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command("bash", "-ec", prepare+c.script, root())
			cmd.Dir = t.TempDir()
			out, err := cmd.CombinedOutput()
			if (err != nil) != c.fails || !regexp.MustCompile("(?s)"+c.want).Match(out) || strings.Contains(string(out), c.lacks) {
				t.Errorf("want a failure: %t, and output with %q but without %q; got error %v and:\n%s", c.fails, c.want, c.lacks, err, out)
			}
		})
	}
}
