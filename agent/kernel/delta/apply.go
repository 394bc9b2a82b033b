// SPDX-License-Identifier: Apache-2.0

package delta

import (
	"errors"
	"time"
)

// Writer makes the changes that a [Tracker] asks for, one key at a time, for example in the kernel. If a call
// fails, the Tracker retries the key later. A failed call may have changed the key, so the Tracker treats the
// key's actual value as unknown. If nothing has changed, return an error that wraps an [Unchanged].
type Writer[K comparable, V any] interface {
	// Write creates the key k with the value v, or replaces the key's value.
	Write(k K, v V) error
	// Delete deletes the key k. A missing key is not an error.
	Delete(k K) error
}

// Unchanged wraps an error of a Writer to show that the failed call changed nothing.
type Unchanged struct{ Err error }

func (u Unchanged) Error() string { return u.Err.Error() }
func (u Unchanged) Unwrap() error { return u.Err }

// Result counts the keys that one call of Apply wrote, deleted, failed to change, or skipped because of their
// backoff.
type Result struct {
	Written, Deleted, Failed, Waiting int
}

// Mutations returns the number of keys that were written or deleted.
func (r Result) Mutations() int { return r.Written + r.Deleted }

// Apply makes the actual state match the desired state: it first writes the keys that are missing or differ,
// and then deletes the unwanted keys. It skips keys that failed earlier and whose retry is not due yet. A
// failure of one key does not stop the others.
func (t *Tracker[K, V]) Apply(now time.Time, w Writer[K, V]) Result {
	r := t.ApplyWrites(now, w)
	d := t.ApplyDeletes(now, w)
	return Result{r.Written, d.Deleted, r.Failed + d.Failed, r.Waiting + d.Waiting}
}

// ApplyWrites is like Apply, but only writes keys and deletes none.
func (t *Tracker[K, V]) ApplyWrites(now time.Time, w Writer[K, V]) (r Result) {
	keys := t.sorted(func(k K) bool {
		_, wanted := t.desired[k]
		return wanted
	})
	for _, k := range keys {
		if !t.due(now, k) {
			r.Waiting++
			continue
		}
		v := t.desired[k]
		if err := w.Write(k, v); err != nil {
			t.fail(now, k, err)
			r.Failed++
			continue
		}
		t.SetActual(k, v)
		r.Written++
	}
	return r
}

// ApplyDeletes is like Apply, but only deletes keys and writes none.
func (t *Tracker[K, V]) ApplyDeletes(now time.Time, w Writer[K, V]) (r Result) {
	keys := t.sorted(func(k K) bool {
		_, wanted := t.desired[k]
		return !wanted
	})
	for _, k := range keys {
		if !t.due(now, k) {
			r.Waiting++
			continue
		}
		if err := w.Delete(k); err != nil {
			t.fail(now, k, err)
			r.Failed++
			continue
		}
		t.DeleteActual(k)
		r.Deleted++
	}
	return r
}

func (t *Tracker[K, V]) due(now time.Time, k K) bool {
	f := t.failed[k]
	return f == nil || !now.Before(f.Retry)
}

func (t *Tracker[K, V]) fail(now time.Time, k K, err error) {
	if !errors.As(err, new(Unchanged)) {
		t.actual[k] = state[V]{unknown: true}
	}
	f := t.failed[k]
	if f == nil {
		f = &Failure[K]{Key: k}
		t.failed[k] = f
	}
	f.Err = err
	f.Failures++
	f.Retry = now.Add(t.o.Backoff.Delay(f.Failures))
}
