// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"
)

func TestFree(t *testing.T) {
	const d = 15 * time.Second
	for _, c := range []struct {
		name string
		r    record
		age  time.Duration
		want bool
	}{
		{"none", record{}, 0, true},
		{"released", record{version: "1"}, 0, true},
		{"ours", record{holder: "me", version: "1"}, 0, true},
		{"another's, fresh", record{holder: "you", version: "1"}, d - 1, false},
		{"another's, stale", record{holder: "you", version: "1"}, d, true},
		{"another holder, within its long duration", record{holder: "you", version: "1", duration: time.Minute}, d, false},
		{"another holder, after its short duration", record{holder: "you", version: "1", duration: time.Second}, time.Second, true},
	} {
		if got := free(c.r, "me", c.age, d); got != c.want {
			t.Errorf("%s: free returned %v, want the opposite", c.name, got)
		}
	}
}

// The age of a Lease counts from the moment when this process first saw the Lease's current version. So the clocks of
// other machines do not matter.
func TestAgeIsOurOwn(t *testing.T) {
	var o observer
	t0 := time.Unix(1000, 0)
	if o.unchangedFor(record{version: "1"}, t0) != 0 || o.unchangedFor(record{version: "1"}, t0.Add(9*time.Second)) != 9*time.Second {
		t.Error("the age of an unchanged record does not count from its first read")
	}
	if o.unchangedFor(record{version: "2"}, t0.Add(10*time.Second)) != 0 {
		t.Error("a renewal did not reset the age")
	}
}

func TestTimesAreChecked(t *testing.T) {
	if _, err := New(Options{}); err == nil {
		t.Error("New accepted empty options")
	}
	for d, ok := range map[time.Duration]bool{15 * time.Second: true, time.Second: true, 1500 * time.Millisecond: false, 0: false} {
		if times := TimesOf(d); (times.validate() == nil) != ok {
			t.Errorf("duration %v: validate returned the unexpected result %v", d, times.validate())
		}
	}
	if d := DefaultTimes(); d.Retry+d.Renew >= d.Duration {
		t.Errorf("a holder may still lead after other replicas consider its Lease expired: %+v", d)
	}
}
