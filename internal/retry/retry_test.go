// SPDX-License-Identifier: Apache-2.0

package retry

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

const s = time.Second

func TestDelayDoublesUpToMaxAndNeverOverflows(t *testing.T) {
	for _, c := range []struct {
		b        Backoff
		failures int
		want     time.Duration
	}{
		{Backoff{s, 5 * s}, 0, s},
		{Backoff{s, 5 * s}, 1, s},
		{Backoff{s, 5 * s}, 2, 2 * s},
		{Backoff{s, 5 * s}, 3, 4 * s},
		{Backoff{s, 5 * s}, 4, 5 * s},
		{Backoff{10 * s, 20*s + 1}, 2, 20 * s},
		{Backoff{10 * s, 20*s + 1}, 31, 20*s + 1},
		{Backoff{2 * s, s}, 1, s},
		{Backoff{s, math.MaxInt64}, 1000, math.MaxInt64},
	} {
		if got := c.b.Delay(c.failures); got != c.want {
			t.Errorf("%+v after %d failures: got the delay %v, want %v", c.b, c.failures, got, c.want)
		}
	}
}

func TestRandomTimesVaryWithinTheirBounds(t *testing.T) {
	for name, c := range map[string]struct {
		draw      func() time.Duration
		low, high time.Duration
	}{
		"backoff": {func() time.Duration { return Backoff{s, 8 * s}.Jittered(3) }, 2 * s, 4 * s},
		"period":  {func() time.Duration { return Jitter(8*s, 0.25) }, 6 * s, 10 * s},
	} {
		low, high := c.high, c.low
		for range 1000 {
			d := c.draw()
			low, high = min(low, d), max(high, d)
		}
		if low < c.low || high > c.high || high-low < (c.high-c.low)*3/4 {
			t.Errorf("%s: got delays from %v to %v, want about %v to %v", name, low, high, c.low, c.high)
		}
	}
}

func TestSleepEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*s)
		defer cancel()
		began := time.Now()
		if first, second := Sleep(ctx, 2*s), Sleep(ctx, 2*s); !first || second || time.Since(began) != 3*s {
			t.Errorf("got %v and %v after %v, want true and false after 3s", first, second, time.Since(began))
		}
	})
}

func TestLimiterAllowsOneLinePerKeyAndInterval(t *testing.T) {
	l := Limiter[string]{Interval: 10 * s}
	for _, c := range []struct {
		key        string
		at         time.Duration
		suppressed int
		ok         bool
	}{
		{"a", 0, 0, true},
		{"a", s, 0, false},
		{"b", s, 0, true},
		{"a", 10*s - 1, 0, false},
		{"a", 10 * s, 2, true},
		{"b", 10 * s, 0, false},
		{"a", 20 * s, 0, true},
	} {
		if suppressed, ok := l.Allow(c.key, time.Time{}.Add(c.at)); suppressed != c.suppressed || ok != c.ok {
			t.Errorf("%s at %v: got %d, %v, want %d, %v", c.key, c.at, suppressed, ok, c.suppressed, c.ok)
		}
	}
}
