// SPDX-License-Identifier: Apache-2.0

package delta

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/retry"
)

var now = time.Unix(1000, 0)

// world is the map that the tracker writes to. The map records each operation, and returns an error for chosen keys.
type world struct {
	m     map[string]int
	ops   []string
	fails map[string]error // the error that an operation on each key returns
}

func (w *world) Write(k string, v int) error {
	if err := w.fails[k]; err != nil {
		return err
	}
	w.ops = append(w.ops, fmt.Sprintf("%s=%d", k, v))
	w.m[k] = v
	return nil
}

func (w *world) Delete(k string) error {
	if err := w.fails[k]; err != nil {
		return err
	}
	w.ops = append(w.ops, "-"+k)
	delete(w.m, k)
	return nil
}

func (w *world) take() string {
	s := strings.Join(w.ops, " ")
	w.ops = nil
	return s
}

func newTracker(b retry.Backoff) *Tracker[string, int] {
	return New(Options[string, int]{Compare: cmp.Compare[string], Equal: func(a, b int) bool { return a == b }, Backoff: b})
}

func set(t *Tracker[string, int], pairs map[string]int) {
	for k, v := range pairs {
		t.SetDesired(k, v)
	}
}

func TestApplyWritesTheDifferenceOnly(t *testing.T) {
	abc := map[string]int{"a": 1, "b": 2, "c": 3}
	for _, c := range []struct {
		name   string
		actual map[string]int
		change func(*Tracker[string, int])
		want   string
	}{
		{"from nothing", nil, func(*Tracker[string, int]) {}, "a=1 b=2 c=3"},
		{"restart with the same state", abc, func(*Tracker[string, int]) {}, ""},
		{"one wrong, one missing, one orphan", map[string]int{"a": 1, "b": 9, "x": 5}, func(*Tracker[string, int]) {}, "b=2 c=3 -x"},
		{"writes come before deletions", map[string]int{"0": 1}, func(*Tracker[string, int]) {}, "a=1 b=2 c=3 -0"},
		{"deleted and made again", abc, func(t *Tracker[string, int]) {
			t.DeleteDesired("b")
			t.SetDesired("b", 2)
		}, ""},
		{"deleted", abc, func(t *Tracker[string, int]) { t.DeleteDesired("b") }, "-b"},
		{"last value wins", abc, func(t *Tracker[string, int]) {
			for i := range 100 {
				t.SetDesired("b", i)
			}
		}, "b=99"},
		{"removed by another process", abc, func(t *Tracker[string, int]) { t.DeleteActual("c") }, "c=3"},
		{"desired replaced", abc, func(t *Tracker[string, int]) {
			t.ReplaceDesired(maps.All(map[string]int{"a": 1, "d": 4}))
		}, "d=4 -b -c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			k := newTracker(retry.Backoff{})
			w := &world{m: maps.Clone(c.actual)}
			if w.m == nil {
				w.m = map[string]int{}
			}
			set(k, abc)
			k.ReplaceActual(maps.All(w.m))
			c.change(k)
			r := k.Apply(now, w)
			ops := len(w.ops)
			if got := w.take(); got != c.want {
				t.Errorf("ops %q, want %q", got, c.want)
			}
			if r.Mutations() != ops || !k.InSync() {
				t.Errorf("wrong result %+v for %d operations; in sync: %v", r, ops, k.InSync())
			}
			k.Apply(now, w)
			if got := w.take(); got != "" {
				t.Errorf("the second apply did %q, want nothing", got)
			}
		})
	}
}

func TestFailingKeyStopsNoOther(t *testing.T) {
	for _, bad := range []string{"a", "b", "c", "x"} {
		k := newTracker(retry.Backoff{Min: time.Second, Max: 4 * time.Second})
		w := &world{m: map[string]int{"x": 1}}
		set(k, map[string]int{"a": 1, "b": 2, "c": 3})
		k.ReplaceActual(maps.All(w.m))
		boom := errors.New("boom")
		w.fails = map[string]error{bad: boom}
		if r := k.Apply(now, w); r.Mutations() != 3 || r.Failed != 1 {
			t.Fatalf("while %s fails, want 3 changes and 1 failure, got %+v", bad, r)
		}
		f := k.Failures()
		if len(f) != 1 || f[0].Key != bad || !errors.Is(f[0].Err, boom) || f[0].Failures != 1 {
			t.Fatalf("want one reported failure of %s, got %+v", bad, f)
		}
		// The tracker retries after 1, 2, 4, 4 and 4 seconds, and not in between.
		at := now
		for i, wait := range []time.Duration{1, 2, 4, 4, 4} {
			next, ok := k.NextRetry()
			if want := at.Add(wait * time.Second); !ok || !next.Equal(want) {
				t.Fatalf("retry %d at %v, want %v", i, next, want)
			}
			if r := k.Apply(next.Add(-1), w); r.Failed != 0 || r.Waiting != 1 {
				t.Fatalf("the tracker retried too early: %+v", r)
			}
			at = next
			if r := k.Apply(at, w); r.Failed != 1 {
				t.Fatalf("the tracker did not retry when the retry was due: %+v", r)
			}
		}
		// The tracker tries a new desired value immediately, and keeps counting the key's failures.
		if bad != "x" {
			k.SetDesired(bad, 77)
			if r := k.Apply(at, w); r.Failed != 1 || k.Failures()[0].Failures != 7 {
				t.Fatalf("after a new value, want a seventh failure, got %+v, %+v", r, k.Failures())
			}
		}
		w.fails = nil
		next, _ := k.NextRetry()
		if r := k.Apply(next, w); r.Mutations() != 1 || !k.InSync() || len(k.Failures()) != 0 {
			t.Fatalf("after the fault ended, want one change and no failure, got %+v, %+v", r, k.Failures())
		}
		if _, ok := k.NextRetry(); ok {
			t.Fatal("a retry is scheduled although nothing fails")
		}
	}
}

// A failed write may have had a partial effect. So if the desired value changes back to the old value, the tracker
// writes the old value again. The tracker skips this second write if the writer reported that the failed write changed
// nothing.
func TestUncertainOutcomeIsRewritten(t *testing.T) {
	for _, certain := range []bool{false, true} {
		k := newTracker(retry.Backoff{})
		w := &world{m: map[string]int{"a": 1}}
		k.SetDesired("a", 1)
		k.ReplaceActual(maps.All(w.m))
		err := errors.New("timeout")
		if certain {
			err = Unchanged{err}
		}
		w.fails = map[string]error{"a": err}
		k.SetDesired("a", 2)
		k.Apply(now, w)
		w.fails = nil
		k.SetDesired("a", 1)
		k.Apply(now, w)
		want := "a=1"
		if certain {
			want = ""
		}
		if got := w.take(); got != want {
			t.Errorf("certain %v: ops %q, want %q", certain, got, want)
		}
	}
}

// The test runs a random sequence of desired values, external changes, reads and failures. After a fresh read, one
// successful apply must reach the desired state, and write only the keys that differ.
func TestAgainstModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	keys := []string{"a", "b", "c", "d", "e"}
	for round := range 500 {
		k := newTracker(retry.Backoff{})
		w := &world{m: map[string]int{}, fails: map[string]error{}}
		desired := map[string]int{}
		at := now
		for range 40 {
			key, v := keys[rng.IntN(len(keys))], rng.IntN(3)
			switch rng.IntN(7) {
			case 0, 1:
				desired[key] = v
				k.SetDesired(key, v)
			case 2:
				delete(desired, key)
				k.DeleteDesired(key)
			case 3: // another process changes a key, and the tracker sees it
				w.m[key] = v
				k.SetActual(key, v)
			case 4: // another process deletes a key, and the tracker does not see it
				delete(w.m, key)
			case 5:
				k.ReplaceActual(maps.All(w.m))
			case 6:
				w.fails[key] = errors.New("boom")
				k.Apply(at, w)
				delete(w.fails, key)
			}
			at = at.Add(time.Duration(rng.IntN(1000)) * time.Millisecond)
		}
		k.ReplaceActual(maps.All(w.m))
		var want []string
		for _, key := range keys {
			d, wanted := desired[key]
			a, there := w.m[key]
			if wanted != there || (wanted && d != a) {
				want = append(want, key)
			}
		}
		if got := k.Pending(); !slices.Equal(got, want) {
			t.Fatalf("round %d: pending %v, want %v", round, got, want)
		}
		w.take()
		k.Apply(at.Add(time.Hour), w)
		if len(w.ops) != len(want) {
			t.Fatalf("round %d: got %d operations %v, want one for each of %v", round, len(w.ops), w.ops, want)
		}
		if !maps.Equal(w.m, desired) || !k.InSync() {
			t.Fatalf("round %d: the map is %v, want %v", round, w.m, desired)
		}
	}
}
