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

// An agent that an upgrade has replaced starts again only when no other agent stays on the node. The replaced agent
// keeps waiting while its successor runs, hangs, or has not yet taken the node's lock.
func TestStandByEndsWhenTheSuccessorIsGone(t *testing.T) {
	lives := func() (*control.RunningAgent, error) { return &control.RunningAgent{Node: "node1"}, nil }
	hangs := func() (*control.RunningAgent, error) {
		return &control.RunningAgent{}, errors.New("does not say its name")
	}
	gone := func() (*control.RunningAgent, error) { return nil, nil }
	type find = func() (*control.RunningAgent, error)
	for _, c := range []struct {
		name      string
		finds     []find // the result of each search for a running agent; the last result repeats
		leavesFor int    // the number of results for which the running agent's pod is being stopped
		ends      bool
	}{
		{"it lives", []find{lives}, 0, false},
		{"it hangs", []find{hangs}, 0, false},
		{"it starts cold and locks the node late", []find{gone, gone, lives}, 0, false},
		{"it dies", []find{lives, hangs, gone}, 0, true},
		{"its pod is deleted", []find{lives}, 1, true},
		{"its pod is deleted, and a third agent takes over", []find{lives, lives, lives}, 2, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				look := -1
				ends := successorEnds(ctx, func() (*control.RunningAgent, error) {
					look = min(look+1, len(c.finds)-1)
					return c.finds[look]()
				}, func() bool { return look < c.leavesFor })
				if ends != c.ends {
					t.Errorf("started again: %v, want %v", ends, c.ends)
				}
			})
		})
	}
}
