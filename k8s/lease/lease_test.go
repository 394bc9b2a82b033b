// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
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

func TestOnlyItsHolderReleasesALease(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		api, err := client.New(apisim.New().Link().Config())
		testkit.Must(t, err)
		first := lock{api: api, namespace: "system", name: "lease", id: "first", duration: time.Minute, now: time.Now}
		second := first
		second.id = "second"
		testkit.Must(t, first.try(t.Context(), false))
		time.Sleep(time.Second)
		testkit.Must(t, second.try(t.Context(), true))
		first.release()
		stored, r, err := second.get(t.Context())
		testkit.Must(t, err)
		if r.holder != "second" || !stored.Spec.AcquireTime.Equal(stored.Spec.RenewTime) {
			t.Errorf("got the Lease %v, want it newly acquired by second", &stored.Spec)
		}
	})
}
