// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os/exec"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// A run in which all tests with real agents skip must not look like a success. The real run takes minutes, so the
// script gets a go that prints one result, but only if the script has added sbin to the PATH of an ordinary user.
// make test-fresh runs it with the real go and sudo.
func TestMakeTestSaysIfNoAgentRan(t *testing.T) {
	testkit.RequireTool(t, "bash", "flock")
	const script = `
		mkdir -p scripts stubs test/e2e
		cp "$0"/scripts/{test,expected-skips} scripts/
		echo TestAgents >scripts/core-tests
		echo 'func TestAgents(' >test/e2e/agents_test.go
		stub() { printf '#!/bin/sh\n%s\n' "$2" >"$1" && chmod +x "$1"; }
		stub scripts/go-build true
		stub scripts/install-deps true
		stub scripts/preflight "[ $1 = 0 ]"
		stub stubs/id "echo $1"
		stub stubs/go "case \$1:\$PATH: in test:*/usr/sbin:*) echo '--- $2: TestAgents (0.00s)' ;; esac"
		CI= PATH=$PWD/stubs:${PATH//sbin/bin} scripts/test core
	`
	for _, c := range []struct {
		name, uid, result string
		fails             bool
		lastLine          string
	}{
		{"root, and the agents run", "0", "PASS", false, "2 passed, 0 failed, 0 skipped"},
		{"root, and their tests skip", "0", "SKIP", true, "FAIL: no real agent ran"},
		{"a user without sudo", "1000", "SKIP", false, "No real agent ran"},
	} {
		cmd := exec.Command("bash", "-c", script, root(), c.uid, c.result)
		cmd.Dir = t.TempDir()
		out, err := cmd.CombinedOutput()
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		if (err != nil) != c.fails || !strings.HasPrefix(lines[len(lines)-1], c.lastLine) {
			t.Errorf("%s: want a failure: %t, and the last line %q; got error %v and:\n%s", c.name, c.fails, c.lastLine, err, out)
		}
	}
}
