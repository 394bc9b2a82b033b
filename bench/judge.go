// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"fmt"
	"strings"
)

// These are the worst ratios to the previous build that are not yet a regression.
const (
	rateMargin = 0.85
	costMargin = 1.2 // for CPU time
	timeMargin = 1.5 // for round trips, which depend on the scheduler
)

// Judge sets the outcome of each row that has none yet. Its error has one line for each row that fails, because its
// measurement is invalid or shows a regression against the previous build.
func (r *Report) Judge() error {
	var failures []error
	for i := range r.Rows {
		row := &r.Rows[i]
		if err := row.failure(); err != nil {
			row.Outcome = Fail
			failures = append(failures, fmt.Errorf("%s: %s: %w", row.Benchmark, row.Name, err))
		} else if row.Outcome == "" {
			row.Outcome = Pass
		}
	}
	return errors.Join(failures...)
}

// failure returns the reason why a row without an outcome fails, or nil.
func (r Row) failure() error {
	switch {
	case r.Outcome != "":
		return nil
	case r.Invalid != "":
		return fmt.Errorf("invalid: %s", r.Invalid)
	case r.Figure.N == 0:
		return errors.New("no run gave a figure")
	case r.AgainstPrevious && r.regressed():
		return fmt.Errorf("regression to %s", number(r.Figure.Median))
	}
	return nil
}

// regressed reports whether the median is beyond its margin, and three quarters of the pairs are worse too.
func (r Row) regressed() bool {
	pairs := ratios(r.OursRuns, r.PeerRuns)
	if strings.HasSuffix(r.Unit, "/s") {
		return r.Figure.Median < rateMargin && quantile(pairs, 0.75) < 1
	}
	margin := costMargin
	if r.Unit == "us" {
		margin = timeMargin
	}
	return r.Figure.Median > margin && quantile(pairs, 0.25) > 1
}
