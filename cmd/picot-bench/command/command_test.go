// SPDX-License-Identifier: Apache-2.0

package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/bench"
)

func TestRegressionFailsTheCommandAndIsStillReported(t *testing.T) {
	const row = "picot / previous build"
	for figure, fails := range map[float64]bool{100: false, 0.01: true} {
		cmd := command(func(context.Context, bench.Config) (*bench.Report, error) {
			measured := bench.Row{Benchmark: "veth", Name: row, Unit: "frames/s", Figure: bench.Spread{Median: figure, N: 1}}
			measured.AgainstPrevious = true
			measured.OursRuns = []float64{figure}
			measured.PeerRuns = []float64{1}
			return &bench.Report{Rows: []bench.Row{measured}}, nil
		})
		dir := t.TempDir()
		cmd.SetArgs([]string{"--picot", os.Args[0], "--out", dir})
		cmd.SetOut(io.Discard)
		err := cmd.Execute()
		if (err != nil) != fails || (fails && !strings.Contains(err.Error(), row)) {
			t.Errorf("figure %v: got the error %v, want one that names the row: %t", figure, err, fails)
		}
		text, err := os.ReadFile(filepath.Join(dir, "report.txt"))
		if err != nil || strings.Contains(string(text), "FAIL") != fails {
			t.Errorf("figure %v: got the error %v and the report\n%s", figure, err, text)
		}
	}
}

func TestWorkersSelectTheirBenchmark(t *testing.T) {
	for flags, want := range map[string]string{
		"--workers 1,2,4":                "[workers] [1 2 4] true",
		"--workers 2 --only pinned":      "[pinned workers] [2] true",
		"--workers 2 --only workers":     "[workers] [2] false",
		"--workers 2 --only workers/ovs": "[workers/ovs] [2] false",
		"--workers 1,0":                  "--workers: 0: give 1 to 64",
		"--worker 2":                     "unknown flag: --worker: did you mean --workers?",
		"--workers 1-4":                  `--workers "1-4": give numbers with commas between them, such as 1,2,4, without ranges or spaces`,
	} {
		var got string
		cmd := command(func(_ context.Context, c bench.Config) (*bench.Report, error) {
			got = fmt.Sprint(c.Only, c.Workers, c.RatesOnly)
			return &bench.Report{}, nil
		})
		cmd.SetArgs(append(strings.Fields(flags), "--picot", os.Args[0]))
		cmd.SetOut(io.Discard)
		if err := cmd.Execute(); err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", flags, got, want)
		}
	}
}

func TestAFlagWithoutEffectIsRefused(t *testing.T) {
	for flags, want := range map[string]string{
		"--list --json":              "--list takes no other flag",
		"--suite main --only pinned": "--suite main has no effect with --only",
		"--previous=":                "--previous is given, but empty",
	} {
		cmd := command(func(context.Context, bench.Config) (*bench.Report, error) { return &bench.Report{}, nil })
		cmd.SetArgs(append(strings.Fields(flags), "--picot", os.Args[0]))
		cmd.SetOut(io.Discard)
		if err := cmd.Execute(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got the error %v, want %q", flags, err, want)
		}
	}
}
