// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
)

// These are the verdicts for one bug and one test. Only the first is a success.
const (
	caught       = "caught"
	survived     = "NOT CAUGHT"
	notApplied   = "DID NOT APPLY"
	notCompiled  = "DID NOT COMPILE"
	skipped      = "SKIPPED"
	noSuchTest   = "NO SUCH TEST"
	unfinished   = "DID NOT FINISH" // the test timed out, or its process ended without a result for it
	failsWithout = "FAILS WITHOUT THE PATCH TOO"
)

// A result holds a verdict, one line that explains it, and the output of go test.
type result struct{ verdict, detail, output string }

// A checkout is the Go module in which the tests run.
type checkout struct {
	root      string
	goFlags   string             // the user's GOFLAGS, from the environment or from go env -w
	unpatched map[string]testRun // the runs without a patch, so that bugs with the same test share one
}

func newCheckout(root string) (checkout, error) {
	flags, err := exec.Command("go", "env", "GOFLAGS").Output()
	if err != nil {
		return checkout{}, fmt.Errorf("go env: %w", err)
	}
	return checkout{root: root, goFlags: strings.TrimSpace(string(flags)), unpatched: map[string]testRun{}}, nil
}

// try runs a test with a bug's patch. If the test fails, try also runs it without the patch.
func (c checkout) try(ctx context.Context, b bug, t test) result {
	dir, err := os.MkdirTemp("", "planted")
	if err != nil {
		return result{verdict: notApplied, detail: err.Error()}
	}
	defer os.RemoveAll(dir)
	overlay, err := b.apply(c.root, dir)
	if err != nil {
		return result{verdict: notApplied, detail: err.Error()}
	}
	// An end-to-end test does not import the patched package, so go test would not report its compile errors.
	build := []string{"build", "-o", os.DevNull}
	for _, file := range b.files {
		build = append(build, "./"+path.Dir(file))
	}
	if out, err := c.goCommand(ctx, overlay, build...).CombinedOutput(); err != nil {
		return result{notCompiled, lastLine(string(out)), string(out)}
	}
	with := c.run(ctx, overlay, t)
	if with.verdict != caught {
		return with.result
	}
	key := fmt.Sprint(t)
	without, ok := c.unpatched[key]
	if !ok {
		without = c.run(ctx, "", t)
		c.unpatched[key] = without
	}
	if without.verdict != survived {
		return result{failsWithout, without.detail, without.output}
	}
	// t.Error and t.Log print the same format. So assume that the failed assertion is the first message from a
	// line of code that printed nothing in the run without the patch.
	for _, message := range with.messages {
		place, _, _ := strings.Cut(message, ": ")
		if !strings.Contains(without.output, place+": ") {
			with.detail = message
			break
		}
	}
	return with.result
}

// goCommand prepares a go command. It passes the overlay, if any, in GOFLAGS, so that the overlay also applies
// to the programs that end-to-end tests build.
func (c checkout) goCommand(ctx context.Context, overlay string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = c.root
	if overlay != "" {
		cmd.Env = append(os.Environ(), "GOFLAGS="+c.goFlags+" '-overlay="+overlay+"'")
	}
	return cmd
}

// A testRun is the result of one go test command. The verdict caught means that the test failed.
type testRun struct {
	result
	messages []string // the messages and panics of the tests that failed or skipped, each as one line
}

// messagePattern matches a message of a test with its further, indented lines, or the first line of a panic.
var messagePattern = regexp.MustCompile(`(?m)^    \w+\.go:\d+: .*(\n        .*)*|^panic: .*`)

func (c checkout) run(ctx context.Context, overlay string, t test) testRun {
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.name), "/", "$/^") + "$"
	args := append([]string{"test", "-json", "-count=1", "-vet=off", "-failfast", "-run", pattern, t.pkg}, t.flags...)
	cmd := c.goCommand(ctx, overlay, args...)
	var output strings.Builder
	cmd.Stderr = &output
	events, err := cmd.Output()
	r := testRun{verdict: unfinished}
	if err == nil {
		r.verdict = noSuchTest
	}
	verdicts := map[string]string{"fail": caught, "pass": survived, "skip": skipped}
	printed := map[string][]byte{} // the output of each test
	for line := range bytes.Lines(events) {
		var e struct{ Action, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		output.WriteString(e.Output)
		printed[e.Test] = append(printed[e.Test], e.Output...)
		if e.Action == "fail" || e.Action == "skip" {
			for _, m := range messagePattern.FindAll(printed[e.Test], -1) {
				r.messages = append(r.messages, fmt.Sprintf("%.200s", bytes.Join(bytes.Fields(m), []byte(" "))))
			}
		}
		if e.Action == "build-fail" {
			r.verdict = notCompiled
		} else if verdict, ok := verdicts[e.Action]; ok && e.Test == t.name {
			r.verdict = verdict
		}
	}
	r.output = output.String()
	r.detail = lastLine(r.output)
	if len(r.messages) > 0 {
		r.detail = r.messages[len(r.messages)-1]
	}
	return r
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndex(text, "\n")+1:]
}
