// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"
)

// rowsWithBaseline returns the names of a benchmark's rows in the table of baselines.
func rowsWithBaseline(benchmark string) (names []string) {
	for _, b := range baselines() {
		if b.benchmark == benchmark {
			names = append(names, b.row)
		}
	}
	return names
}

// The function smoke checks the rows of the other benchmarks, whose names are known only after they have run.
func TestEachRowHasOneBaselineAndEachBaselineARow(t *testing.T) {
	known := 0
	for _, b := range List() {
		want := rowsWithBaseline(b.Name)
		known += len(want)
		var got []string
		for _, c := range podComparisons(b.Name) {
			got = append(got, c.name())
		}
		if got != nil && !slices.Equal(got, want) {
			t.Errorf("%s has the rows %q, but baselines for %q", b.Name, got, want)
		}
	}
	if known != len(baselines()) {
		t.Errorf("%d baselines name no benchmark", len(baselines())-known)
	}
	for _, b := range baselines() {
		if b.lowest > b.highest {
			t.Errorf("%s: the lowest median is above the highest", b.row)
		}
	}
}

func TestFloorIsAMarginBeyondTheWorstMedian(t *testing.T) {
	for _, c := range []struct {
		unit           string
		allowed, worse float64
	}{
		{"Gbit/s", 8.6, 8.4},
		{"copies/s", 1000, 8.4},
		{"ns/frame", 23.9, 24.1},
		{"CPU us/copy", 23.9, 24.1},
		{"MiB", 1, 24.1},
		{"us", 29.9, 30.1},
		{"ms", 29.9, 30.1},
		{idleUnit, 29.9, 30.1},
		{countUnit, 20, 21},
	} {
		f := floorOf(baseline{lowest: 10, highest: 20}, c.unit)
		if !f.allows(c.allowed) || f.allows(c.worse) || f.allows(math.NaN()) {
			t.Errorf("%s: the floor is %s, want one that allows %v but not %v", c.unit, f, c.allowed, c.worse)
		}
	}
}

func TestRowPassesOnlyWithAValidFigureWithinItsFloor(t *testing.T) {
	rate := func(name string, ours, peer float64) Row {
		return compared("veth", name, "frames/s", []float64{ours}, []float64{peer})
	}
	run := func(offered, delivered uint64) []sample {
		return []sample{{offered: offered, delivered: delivered, elapsed: time.Second}}
	}
	const known = "picot / kernel bridge"
	for _, c := range []struct {
		name    string
		row     Row
		outcome Outcome
		reason  string
	}{
		{"better", rate(known, 100, 1), Pass, ""},
		{"worse", rate(known, 1, 100), Fail, "veth: " + known + ": the figure 0.010 is worse than its floor: want >= "},
		{"no figure", rate(known, 1, 0), Fail, "no run gave a figure"},
		{"no baseline", rate("new", 1, 1), Fail, "has no floor"},
		{"skipped", skipped("veth", known, "why"), Skipped, ""},
		{"as fast as the previous build", rate("any / previous build", 1, 1), Pass, ""},
		{"slower than the previous build", rate("any / previous build", 1, 2), Fail, "want >= 0.850"},
		{"the source limits picot", comparedRates("veth", known, "frames/s", run(200, 200), run(200, 10)), Pass, ""},
		{"the source limits the peer", comparedRates("veth", known, "frames/s", run(300, 200), run(10, 10)), Fail, "invalid"},
		{"memory", memory{user: 1 << 10, kernel: 1 << 10}.row(1), Pass, ""},
		{"other memory was freed", memory{user: 1 << 10, kernel: -1 << 9}.row(1), Fail, "invalid"},
	} {
		r := &Report{Rows: []Row{c.row}}
		reason := ""
		if err := r.Judge(); err != nil {
			reason = err.Error()
		}
		if r.Rows[0].Outcome != c.outcome || (reason == "") != (c.reason == "") || !strings.Contains(reason, c.reason) {
			t.Errorf("%s: got %s and the error %q, want %s and %q", c.name, r.Rows[0].Outcome, reason, c.outcome, c.reason)
		}
	}
}
