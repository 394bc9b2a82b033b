// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// withRatios returns a row whose pairs have the given ratios.
func withRatios(name, unit string, pairs ...float64) Row {
	return compared("any", name, unit, pairs, slices.Repeat([]float64{1}, len(pairs)))
}

// againstPrevious is like withRatios, for a comparison with the previous build.
func againstPrevious(name, unit string, pairs ...float64) Row {
	r := withRatios(name+" / "+previousName, unit, pairs...)
	r.AgainstPrevious = true
	return r
}

func TestOnlyInvalidRowsAndRegressionsFail(t *testing.T) {
	run := func(offered, delivered uint64) []sample {
		return []sample{{offered: offered, delivered: delivered, elapsed: time.Second}}
	}
	const peer = "picot / bridge"
	for name, c := range map[string]struct {
		row  Row
		want Outcome
	}{
		"far behind a peer":          {withRatios(peer, "Gbit/s", 0.01), Pass},
		"no figure":                  {withRatios(peer, "Gbit/s"), Fail},
		"skipped":                    {skipped("veth", peer, "why"), Skipped},
		"a little slower":            {againstPrevious("picot", "Gbit/s", 0.9, 0.9, 0.9), Pass},
		"noise":                      {againstPrevious("picot", "Gbit/s", 0.6, 0.7, 0.8, 0.8, 1, 1.2, 1.4), Pass},
		"a third slower":             {againstPrevious("picot", "Gbit/s", 0.5, 0.6, 0.6, 0.67, 0.7, 0.8, 1.3), Fail},
		"shorter round trips":        {againstPrevious("picot", "us", 0.5), Pass},
		"longer round trips":         {againstPrevious("picot", "us", 1.6), Fail},
		"more CPU time":              {againstPrevious("picot", "CPU us/copy", 1.3), Fail},
		"the source limits picot":    {comparedRates("veth", peer, run(200, 200), run(200, 10)), Pass},
		"the source limits the peer": {comparedRates("veth", peer, run(300, 200), run(10, 10)), Fail},
		"memory":                     {memory{user: 1 << 10, kernel: 1 << 10}.row(1), Pass},
		"other memory was freed":     {memory{user: 1 << 10, kernel: -1 << 9}.row(1), Fail},
	} {
		r := &Report{Rows: []Row{c.row}}
		err := r.Judge()
		if r.Rows[0].Outcome != c.want || (err != nil) != (c.want == Fail) {
			t.Errorf("%s: got %s and the error %v, want %s", name, r.Rows[0].Outcome, err, c.want)
		}
	}
}

func TestRowFailsOnlyIfASecondMeasurementAgrees(t *testing.T) {
	runs := [][]float64{{0.5, 1, 0.5}, {1, 0.5, 0.5}}
	measure := func(_ context.Context, s *session) error {
		for i, name := range []string{"first", "second", "both"} {
			s.add(againstPrevious(name, "Gbit/s", runs[0][i]))
		}
		runs = runs[1:]
		return nil
	}
	s := &session{report: &Report{}}
	testkit.Must(t, s.runAndConfirm(t.Context(), Benchmark{run: measure}))
	err := s.report.Judge()
	if len(s.report.Rows) != 3 || err == nil || err.Error() != "any: both / previous build: regression to 0.500" {
		t.Errorf("got %d rows and the error %v", len(s.report.Rows), err)
	}
}

func TestFilterPreviousSelectsOneRowForEachApplication(t *testing.T) {
	rows := selectRows("applications", "previous", true)
	if len(rows) != 8 {
		t.Errorf("got %d rows, want 8", len(rows))
	}
	for _, c := range rows {
		if !c.peer.previous {
			t.Errorf("%s has another peer", c.name())
		}
	}
}

func TestMainSuiteNeedsOnlyTheKernelAndComparesEachRowWithThePreviousBuild(t *testing.T) {
	for _, entry := range mainSuite()[1:] {
		name, filter, _ := strings.Cut(entry, "/")
		rows := selectRows(name, filter, false)
		if len(rows) == 0 || len(selectRows(name, filter, true)) != 2*len(rows) {
			t.Errorf("%s selects %d rows, and not twice as many with a previous build", entry, len(rows))
		}
		for _, c := range rows {
			if c.peer.usesWireGuard() || (c.peer.driver != bridge && c.peer.driver != afXDP) {
				t.Errorf("%s needs another program", c.name())
			}
		}
	}
}
