// SPDX-License-Identifier: Apache-2.0

package manager

import (
	"time"

	"picot.dev/picot/internal/retry"
)

const (
	// FirstRetry and LastRetry are the shortest and the longest delay of a [Backoff].
	FirstRetry = 100 * time.Millisecond
	LastRetry  = 10 * time.Second
	// EarlyRetry is the minimum interval between retries that are triggered by link events or by changes of
	// the desired state, which can occur many times per second.
	EarlyRetry = time.Second
)

// Backoff schedules the retries of a port or uplink that failed. The zero value means that nothing has failed.
type Backoff struct {
	err      error
	last     time.Time // the time of the last attempt to attach the port or uplink
	failures int
	due      time.Time
}

// Failed records a failed attempt and schedules the next one. It reports whether err differs from the previous
// error, and so should be logged.
func (b *Backoff) Failed(now time.Time, err error) (isNew bool) {
	isNew = err != nil && (b.err == nil || b.err.Error() != err.Error())
	b.err, b.last = err, now
	b.failures++
	b.due = now.Add(retry.Backoff{Min: FirstRetry, Max: LastRetry}.Delay(b.failures))
	return isNew
}

// RetrySoon schedules the next retry earlier. Call it after a change that may have fixed the failure.
func (b *Backoff) RetrySoon() {
	if soon := b.last.Add(EarlyRetry); soon.Before(b.due) {
		b.due = soon
	}
}

// Err returns the error of the last attempt.
func (b *Backoff) Err() error { return b.err }

// Due returns the time of the next attempt, or zero if nothing has failed.
func (b *Backoff) Due() time.Time { return b.due }

// Earliest returns the earlier of two deadlines, where zero means none.
func Earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// Reached reports whether a deadline has been reached, where zero means none.
func Reached(now, deadline time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }
