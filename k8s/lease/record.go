// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"fmt"
	"time"
)

// Times are the timeouts of an election. The difference between Duration and Renew is the time that a leader
// has to stop its work before another process may take the Lease.
type Times struct {
	Duration time.Duration // how long other processes wait for a leader that does not renew; must be whole seconds
	Renew    time.Duration // how long the leader leads after it has sent a renewal that succeeds
	Retry    time.Duration // interval between renewals, and between attempts to acquire the Lease
}

// DefaultTimes returns times close to those of Kubernetes' own controllers.
func DefaultTimes() Times { return TimesOf(15 * time.Second) }

// TimesOf returns the Times for a lease duration of d.
func TimesOf(d time.Duration) Times {
	return Times{Duration: d, Renew: d * 10 / 15, Retry: d * 2 / 15}
}

// requestTimeout returns the time limit for one attempt to acquire or renew the Lease. It leaves a leader the
// time for a second attempt.
func (t *Times) requestTimeout() time.Duration { return (t.Renew - t.Retry) / 2 }

func (t *Times) validate() error {
	switch {
	case t.Retry <= 0 || t.Renew <= t.Retry || t.Duration <= t.Renew:
		return fmt.Errorf("election: 0 < retry %v < renew %v < duration %v does not hold: raise the duration", t.Retry, t.Renew, t.Duration)
	case t.Duration < time.Second || t.Duration%time.Second != 0:
		return fmt.Errorf("election: duration %v: a Lease counts whole seconds: give at least 1s", t.Duration)
	}
	return nil
}

// record has the fields of a stored Lease that decide who may take it.
type record struct {
	holder   string
	duration time.Duration // the Lease's spec.leaseDurationSeconds; 0 if that field is not set
	version  string        // resourceVersion of the Lease; empty if the Lease does not exist
}

// observer measures with the local clock how long a Lease has been unchanged.
type observer struct {
	version string
	since   time.Time
}

// unchangedFor returns how long the Lease r has been unchanged. It measures the time since the first call
// that saw the Lease's current resourceVersion.
func (o *observer) unchangedFor(r record, now time.Time) time.Duration {
	if r.version != o.version {
		o.version = r.version
		o.since = now
	}
	return now.Sub(o.since)
}

// free reports whether the process with the given id may acquire or renew the Lease r. It may if the Lease
// has no other holder, or if age, the time since the Lease last changed, has reached the lease duration.
func free(r record, id string, age, duration time.Duration) bool {
	if r.duration > 0 {
		duration = r.duration
	}
	return r.version == "" || r.holder == "" || r.holder == id || age >= duration
}
