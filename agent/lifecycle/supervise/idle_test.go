// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/control"
)

// An agent that an upgrade has replaced starts again only when no other agent runs on the node. The replaced agent
// keeps waiting while its successor runs, hangs, or has not yet taken the node's lock.
func TestStandByEndsWhenTheSuccessorIsGone(t *testing.T) {
	lives := func() (*control.RunningAgent, error) { return &control.RunningAgent{Node: "node1"}, nil }
	hangs := func() (*control.RunningAgent, error) {
		return &control.RunningAgent{}, errors.New("does not say its name")
	}
	gone := func() (*control.RunningAgent, error) { return nil, nil }
	type find = func() (*control.RunningAgent, error)
	for _, c := range []struct {
		name  string
		finds []find // the result of each search for a running agent; the last result repeats
		ends  bool
	}{
		{"it lives", []find{lives}, false},
		{"it hangs", []find{hangs}, false},
		{"it starts cold and locks the node late", []find{gone, gone, lives}, false},
		{"it dies", []find{lives, hangs, gone}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				look := -1
				ends := successorDies(ctx, func() (*control.RunningAgent, error) {
					look = min(look+1, len(c.finds)-1)
					return c.finds[look]()
				})
				if ends != c.ends {
					t.Errorf("started again: %v, want %v", ends, c.ends)
				}
			})
		})
	}
}
