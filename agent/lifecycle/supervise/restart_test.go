// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// The supervisor restarts an agent within seconds, even after several crashes in a row. If the agent crashes at every
// start, the supervisor exits, which ends the container.
func TestCrashedAgentIsStartedAgain(t *testing.T) {
	crash := errors.New("exit status 2")
	for _, c := range []struct {
		name  string
		lives []time.Duration // how long each agent runs before it crashes; the next agent then exits normally
		runs  int
		down  time.Duration // the longest allowed total time without an agent
		fails bool
	}{
		{"never", nil, 1, 0, false},
		{"twice in a row", []time.Duration{time.Hour, time.Second}, 3, time.Second, false},
		{"at each start", make([]time.Duration, 20), maxCrashes + 1, 10 * time.Second, true},
		{"each hour", []time.Duration{time.Hour, time.Hour, time.Hour, time.Hour, time.Hour, time.Hour, time.Hour}, 8, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				up := time.Duration(0)
				runs := 0
				err := restartCrashed(t.Context(), slog.New(slog.DiscardHandler), func(context.Context) error {
					runs++
					if runs > len(c.lives) {
						return nil
					}
					time.Sleep(c.lives[runs-1])
					up += c.lives[runs-1]
					return crash
				})
				if down := time.Since(began) - up; (err != nil) != c.fails || runs != c.runs || down > c.down {
					t.Errorf("%d agents ran for %v, with %v of downtime and the result %v; want %d agents, at most %v, and failure %v", runs, up, down, err, c.runs, c.down, c.fails)
				}
			})
		})
	}
}

// The supervisor logs nothing after the agent's own error, so that the log ends with the cause.
func TestAgentsOwnErrorStaysTheLastLine(t *testing.T) {
	for failure, lines := range map[error]int{ErrPrinted: 0, errors.New("signal: killed"): maxCrashes} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			err := restartCrashed(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), func(context.Context) error { return failure })
			if !errors.Is(err, failure) || strings.Count(log.String(), "\n") != lines {
				t.Errorf("%v: returned %v, want %d lines in the log:\n%s", failure, err, lines, &log)
			}
		})
	}
}

// When its pod is deleted, the agent exits normally, and that does not count as a failure. The test binary plays the
// agent.
func TestAgentOfAPodEndsInOrder(t *testing.T) {
	const key = "PICOT_TEST_RUNS"
	if file := os.Getenv(key); file != "" {
		ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGTERM)
		defer stop()
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		<-ctx.Done()
		return
	}
	file := filepath.Join(t.TempDir(), "runs")
	t.Setenv(key, file)
	ctx, end := context.WithCancel(t.Context())
	go func() {
		defer end()
		for {
			if _, err := os.Stat(file); err == nil || ctx.Err() != nil {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}()
	if err := runChild(ctx, []string{"-test.run", "^" + t.Name() + "$"}, nil); err != nil {
		t.Error(err)
	}
}

func TestChildHasTheNameOfItsProgram(t *testing.T) {
	if !IsChild() {
		if err := runChild(t.Context(), []string{"-test.run=^" + t.Name() + "$"}, nil); err != nil {
			t.Fatal(err)
		}
		return
	}
	RestoreName()
	name, err := os.ReadFile("/proc/self/comm")
	if string(name) != "supervise.test\n" {
		t.Errorf("the child is named %q, want supervise.test (error: %v)", name, err)
	}
}
