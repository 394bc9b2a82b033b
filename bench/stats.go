// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"math"
	"slices"
)

// Spread summarizes a set of measurements.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
	N      int     `json:"n"`
}

// spreadOf returns the median, minimum and maximum of values, or the zero Spread if there are no values.
func spreadOf(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	return Spread{Median: quantile(values, 0.5), Min: slices.Min(values), Max: slices.Max(values), N: len(values)}
}

// quantile returns the q-quantile of values for q from 0 to 1, with linear interpolation. It returns 0 if
// there are no values.
func quantile(values []float64, q float64) float64 {
	s := slices.Sorted(slices.Values(values))
	if len(s) == 0 {
		return 0
	}
	at := q * float64(len(s)-1)
	low := int(math.Floor(at))
	high := min(low+1, len(s)-1)
	return s[low] + (s[high]-s[low])*(at-float64(low))
}

// ratios returns a[i] / b[i] for each index, and skips the indexes at which b[i] is not positive.
func ratios(a, b []float64) []float64 {
	var r []float64
	for i := range min(len(a), len(b)) {
		if b[i] > 0 {
			r = append(r, a[i]/b[i])
		}
	}
	return r
}
