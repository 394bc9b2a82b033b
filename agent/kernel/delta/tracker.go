// SPDX-License-Identifier: Apache-2.0

package delta

import (
	"iter"
	"slices"
	"time"

	"picot.dev/picot/internal/retry"
)

// Options configures a Tracker.
type Options[K comparable, V any] struct {
	// Compare defines the order in which the Tracker handles keys. It is required.
	Compare func(a, b K) int
	// Equal reports whether the actual value b already matches the desired value a, so that no write is
	// needed. It is required.
	Equal func(a, b V) bool
	// Backoff sets the delay before a failed write or delete is retried. By default the delay grows from 100
	// ms to 30 s.
	Backoff retry.Backoff
}

// Tracker holds the desired values, the actual values, and the keys for which the two differ.
type Tracker[K comparable, V any] struct {
	o       Options[K, V]
	desired map[K]V
	actual  map[K]state[V]
	pending map[K]struct{}
	failed  map[K]*Failure[K] // the keys whose last write or delete failed and must be retried
}

// state is the actual value of a key. After a write with an uncertain outcome the value is unknown, and then
// it differs from every desired value.
type state[V any] struct {
	value   V
	unknown bool
}

// Failure describes a key that could not be written or deleted.
type Failure[K comparable] struct {
	Key      K
	Err      error     // the error of the latest attempt to write or delete the key
	Failures int       // the number of consecutive failed attempts to write or delete the key
	Retry    time.Time // the earliest time at which Tracker.Apply retries the key
}

// New returns an empty Tracker.
func New[K comparable, V any](o Options[K, V]) *Tracker[K, V] {
	if o.Backoff.Min <= 0 {
		o.Backoff.Min = 100 * time.Millisecond
	}
	if o.Backoff.Max <= 0 {
		o.Backoff.Max = 30 * time.Second
	}
	o.Backoff.Max = max(o.Backoff.Max, o.Backoff.Min)
	return &Tracker[K, V]{
		o: o, desired: map[K]V{}, actual: map[K]state[V]{},
		pending: map[K]struct{}{}, failed: map[K]*Failure[K]{},
	}
}

// SetDesired sets the desired value of the key k. If the last attempt to write or delete k failed and v is a
// new value, the next Apply retries k without waiting for its backoff.
func (t *Tracker[K, V]) SetDesired(k K, v V) {
	old, had := t.desired[k]
	t.desired[k] = v
	t.update(k)
	if !had || !t.o.Equal(old, v) {
		t.retryNow(k)
	}
}

// DeleteDesired removes k from the desired state, so that Apply deletes it.
func (t *Tracker[K, V]) DeleteDesired(k K) {
	if _, had := t.desired[k]; !had {
		return
	}
	delete(t.desired, k)
	t.update(k)
	t.retryNow(k)
}

// ReplaceDesired replaces the whole desired set.
func (t *Tracker[K, V]) ReplaceDesired(want iter.Seq2[K, V]) {
	kept := map[K]struct{}{}
	for k, v := range want {
		kept[k] = struct{}{}
		t.SetDesired(k, v)
	}
	for k := range t.desired {
		if _, ok := kept[k]; !ok {
			t.DeleteDesired(k)
		}
	}
}

// SetActual records that k currently has the value v.
func (t *Tracker[K, V]) SetActual(k K, v V) {
	t.actual[k] = state[V]{value: v}
	t.update(k)
}

// DeleteActual records that k currently does not exist.
func (t *Tracker[K, V]) DeleteActual(k K) {
	delete(t.actual, k)
	t.update(k)
}

// ReplaceActual replaces all actual values with the result of a complete read.
func (t *Tracker[K, V]) ReplaceActual(seen iter.Seq2[K, V]) {
	old := t.actual
	t.actual = map[K]state[V]{}
	for k, v := range seen {
		t.actual[k] = state[V]{value: v}
	}
	for k := range t.actual {
		t.update(k)
	}
	for k := range old {
		t.update(k)
	}
}

// Actual returns the actual value of k. ok is false if k does not exist or its value is unknown.
func (t *Tracker[K, V]) Actual(k K) (v V, ok bool) {
	s, ok := t.actual[k]
	if !ok || s.unknown {
		return v, false
	}
	return s.value, true
}

// update adds k to the pending set if its desired and actual values differ, and removes k otherwise.
func (t *Tracker[K, V]) update(k K) {
	want, wanted := t.desired[k]
	is, there := t.actual[k]
	same := wanted == there && (!wanted || (!is.unknown && t.o.Equal(want, is.value)))
	if same {
		delete(t.pending, k)
		delete(t.failed, k)
		return
	}
	t.pending[k] = struct{}{}
}

// retryNow lets the next Apply retry a failed key at once. It does not reset the key's failure count. The
// delay after the next failure therefore still grows, even if the key's desired value changes often.
func (t *Tracker[K, V]) retryNow(k K) {
	if f := t.failed[k]; f != nil {
		f.Retry = time.Time{}
	}
}

// InSync reports whether the actual state equals the desired state.
func (t *Tracker[K, V]) InSync() bool { return len(t.pending) == 0 }

// Pending returns the sorted keys whose desired and actual values differ, including failed keys.
func (t *Tracker[K, V]) Pending() []K { return t.sorted(func(K) bool { return true }) }

// Failures returns the keys whose last write or delete failed, sorted by key.
func (t *Tracker[K, V]) Failures() []Failure[K] {
	var all []Failure[K]
	for _, k := range t.Pending() {
		if f := t.failed[k]; f != nil {
			all = append(all, *f)
		}
	}
	return all
}

// NextRetry returns the earliest time at which Apply would retry a failed key. ok is false if no key has
// failed.
func (t *Tracker[K, V]) NextRetry() (at time.Time, ok bool) {
	for _, f := range t.failed {
		if !ok || f.Retry.Before(at) {
			at, ok = f.Retry, true
		}
	}
	return at, ok
}

func (t *Tracker[K, V]) sorted(pick func(K) bool) []K {
	keys := make([]K, 0, len(t.pending))
	for k := range t.pending {
		if pick(k) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, t.o.Compare)
	return keys
}
