// SPDX-License-Identifier: Apache-2.0

package table

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
)

// drain repeatedly takes n bytes from the token bucket until the bucket refuses. It returns the total number of bytes
// taken.
func drain(p *Policer, now time.Duration, n int) (total int) {
	for p.Take(int64(now), n, false) {
		total += n
	}
	return total
}

func TestPolicerPassesItsBurstAndThenItsRate(t *testing.T) {
	for _, c := range []struct {
		rate         model.Rate
		frame, burst int
	}{
		{model.MinRate, 84, 128 << 10},
		{1e6, 64 << 10, 128 << 10},
		{100e6, 84, 100e6 / 8 / 4},
		{100e6, 1538, 100e6 / 8 / 4},
		{25e9, 64 << 10, 25e9 / 8 / 4},
	} {
		near := func(got, want int) bool { return max(got-want, want-got) <= c.frame+want/1000 }
		p := (*Policer).withRate(nil, c.rate)
		if got := drain(p, time.Hour, c.frame); !near(got, c.burst) {
			t.Errorf("%v: a burst of %d bytes passed, want %d", c.rate, got, c.burst)
		}
		got := 0
		for tick := range time.Duration(100) {
			got += drain(p, time.Hour+(tick+1)*20*time.Millisecond, c.frame)
		}
		if want := int(2 * c.rate / 8); !near(got, want) {
			t.Errorf("%v: %d bytes passed in two seconds, want %d", c.rate, got, want)
		}
	}
}

// Workers share one token bucket, and read the clock at different moments. A worker with an older timestamp must not
// refill the bucket.
func TestWorkersShareOnePolicer(t *testing.T) {
	p := (*Policer).withRate(nil, 8e8)
	want := drain((*Policer).withRate(nil, 8e8), time.Second, 100)
	var got atomic.Int64
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() { got.Add(int64(drain(p, time.Second, 100))) })
	}
	workers.Wait()
	got.Add(int64(drain(p, 0, 100) + drain(p, time.Second, 100)))
	if int(got.Load()) != want {
		t.Errorf("the workers got %d bytes, want %d", got.Load(), want)
	}
}
