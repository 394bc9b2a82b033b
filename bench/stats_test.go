// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"math"
	"testing"
)

func TestSpread(t *testing.T) {
	for _, c := range []struct {
		in   []float64
		want Spread
	}{
		{nil, Spread{}},
		{[]float64{3}, Spread{3, 3, 3, 1}},
		{[]float64{4, 1}, Spread{2.5, 1, 4, 2}},
		{[]float64{9, 1, 5}, Spread{5, 1, 9, 3}},
	} {
		if got := spreadOf(c.in); got != c.want {
			t.Errorf("spreadOf(%v) = %+v, want %+v", c.in, got, c.want)
		}
	}
}

func TestQuantileInterpolatesAndKeepsItsInput(t *testing.T) {
	in := []float64{40, 10, 30, 20}
	for q, want := range map[float64]float64{0: 10, 0.5: 25, 1: 40, 0.1: 13} {
		if got := quantile(in, q); math.Abs(got-want) > 1e-9 {
			t.Errorf("quantile(%v) = %v, want %v", q, got, want)
		}
	}
	if in[0] != 40 {
		t.Error("the input was sorted in place")
	}
}

// The ratio is computed for each pair of runs. So the ratio stays the same if the machine's speed drifts and affects
// both runs of a pair.
func TestRatioIsByPairs(t *testing.T) {
	ours, peer := []float64{10, 100, 1000}, []float64{5, 50, 500}
	if s := spreadOf(ratios(ours, peer)); s != (Spread{2, 2, 2, 3}) {
		t.Errorf("want a ratio of 2 for all pairs, got %+v", s)
	}
	if r := ratios([]float64{1, 1}, []float64{0, 2}); len(r) != 1 || r[0] != 0.5 {
		t.Errorf("got %v, want the pair whose peer measured 0 to be left out", r)
	}
}

func TestChooseKnowsItsNames(t *testing.T) {
	if b, err := choose([]string{"ports", "veth"}); err != nil || len(b) != 2 || b[0].Name != "ports" {
		t.Errorf("got %v and the error %v, want the two benchmarks in the given order", b, err)
	}
	if _, err := choose([]string{"nosuch"}); err == nil {
		t.Error("an unknown name was accepted")
	}
	if _, err := choose([]string{"ports/1000"}); err == nil {
		t.Error("a benchmark that cannot run single rows accepted a row's name")
	}
}
