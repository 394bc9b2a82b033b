// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"strings"
	"testing"

	"picot.dev/picot/gateway/ovsdb/ovsdbtest"
	"picot.dev/picot/internal/testkit"
)

// writeAt waits until d is connected to srv, and inserts the row with the given number.
func writeAt(t *testing.T, d *DB, srv *ovsdbtest.Server, row int) {
	t.Helper()
	var s *Session
	testkit.Until(t, "a session with "+srv.Remote(), func() bool {
		s = d.Session()
		return s != nil && s.endpoint == srv.Remote()
	})
	_, err := s.Transact(t.Context(), insertStatic(row))
	testkit.Must(t, err)
}

func TestLeaderOnlyFollowsTheLeader(t *testing.T) {
	a, b := ovsdbtest.StartCluster(t)
	d := New(Options{Database: Northbound, Remote: remote(t, b.Remote()+","+a.Remote()), LeaderOnly: true}, Table{Name: TableNBGlobal})
	testkit.LeavesNoGoroutine(t, func() {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go d.Run(ctx)
		writeAt(t, d, a, 1)
		a.Resign(t)
		writeAt(t, d, b, 2)
		b.Resign(t)
		writeAt(t, d, a, 3)
	})
}

func TestOnlyLeaderOnlyRefusesAFollower(t *testing.T) {
	_, follower := ovsdbtest.StartCluster(t)
	o := Options{Database: Northbound, Remote: remote(t, follower.Remote())}
	writeAt(t, run(t, o, Table{Name: TableNBGlobal}), follower, 1)

	o.LeaderOnly = true
	d := run(t, o, Table{Name: TableNBGlobal})
	testkit.Until(t, "the error identifies the follower", func() bool {
		err := d.Err()
		return err != nil && strings.Contains(err.Error(), follower.Remote()+": the server is not the leader")
	})
	if n := d.Stats().Sessions.Load(); n != 0 {
		t.Errorf("%d sessions with a follower", n)
	}
}
