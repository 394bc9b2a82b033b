// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"time"

	"picot.dev/picot/internal/retry"
)

// task identifies a request that later passes repeat if it fails.
type task struct{ kind, network string }

type failure struct {
	err   error
	count int
	next  time.Time // of the next attempt
}

// attempts delays the repetition of failed requests, however often changes cause a pass. The zero value is ready to use.
type attempts struct {
	last, current map[task]failure // the tasks that have failed in the previous pass, and in this one
}

func (a *attempts) isDue(k task) bool { return !time.Now().Before(a.last[k].next) }

// try calls request if the task is due. Otherwise it returns the task's last error.
func (a *attempts) try(k task, request func() error) error {
	f := a.last[k]
	if a.isDue(k) {
		f.err = request()
		f.count++
		f.next = time.Now().Add(retry.Backoff{Min: batchDelay, Max: 10 * time.Second}.Delay(f.count))
	}
	if f.err != nil {
		if a.current == nil {
			a.current = map[task]failure{}
		}
		a.current[k] = f
	}
	return f.err
}

// endPass forgets the tasks that are no longer needed, and reports whether any has failed.
func (a *attempts) endPass() bool {
	a.last, a.current = a.current, nil
	return len(a.last) > 0
}
