// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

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

// refuses waits until d has no Session, and gives the reason for which it does not use srv.
func refuses(t *testing.T, d *DB, srv *ovsdbtest.Server, reason string) {
	t.Helper()
	testkit.Eventually(t, reason, func() error {
		if err := d.Err(); err == nil || !strings.Contains(err.Error(), srv.Remote()+": "+reason) {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})
}

func remoteOf(t *testing.T, servers ...*ovsdbtest.Server) Remote {
	var all []string
	for _, s := range servers {
		all = append(all, s.Remote())
	}
	return remote(t, strings.Join(all, ","))
}

func TestServerThatLosesItsClusterIsLeft(t *testing.T) {
	t.Parallel()
	cluster := ovsdbtest.StartCluster(t, 3, time.Second)
	first := cluster[0]
	d := run(t, Options{Database: Northbound, Remote: remoteOf(t, cluster...)}, Table{Name: TableStaticMACBinding})
	alone := run(t, Options{Database: Northbound, Remote: remoteOf(t, first)}, Table{Name: TableNBGlobal})
	session(t, d)
	first.CutOff(t)
	refuses(t, alone, first, "the server is disconnected from its cluster")
	row := 0
	testkit.Eventually(t, "another server stores a row", func() error {
		s := d.Session()
		if s == nil || s.endpoint == first.Remote() {
			return errors.New("no session with another server")
		}
		row++ // an election can leave the outcome of an attempt unknown
		_, err := s.Transact(t.Context(), insertStatic(row))
		return err
	})
}

func TestServerWithOlderDataIsRefused(t *testing.T) {
	t.Parallel()
	cluster := ovsdbtest.StartCluster(t, 3, ovsdbtest.NoElections)
	leader, behind := cluster[0], cluster[1]
	other := ovsdbtest.StartCluster(t, 1, ovsdbtest.NoElections)[0]
	d := run(t, Options{Database: Northbound, Remote: remoteOf(t, leader, behind)}, Table{Name: TableStaticMACBinding})
	moves := run(t, Options{Database: Northbound, Remote: remoteOf(t, leader, behind, other)}, Table{Name: TableStaticMACBinding})
	behind.CutOff(t)
	// The server reports a transaction's index after its result, so the last one may be lost.
	for row := range 4 {
		writeAt(t, []*DB{d, moves}[row%2], leader, row)
	}
	leader.Kill()
	refuses(t, d, behind, "the server has older data")
	writeAt(t, moves, other, 0) // a new cluster has a low index too
}

func TestRelayThatLosesItsSourceIsLeft(t *testing.T) {
	t.Parallel()
	source, other := ovsdbtest.Start(t, ovsdbtest.NB), ovsdbtest.Start(t, ovsdbtest.NB)
	relay := ovsdbtest.StartRelay(t, source)
	d := run(t, Options{Database: Northbound, Remote: remoteOf(t, relay, other)}, Table{Name: TableNBGlobal})
	writeAt(t, d, relay, 1)
	source.Kill()
	writeAt(t, d, other, 2)
}

func FuzzServerCheck(f *testing.F) {
	f.Add(`{"Database":{"a":{"new":{"name":"OVN_Northbound","model":"clustered","connected":true,"cid":["uuid","b"],"index":7}}}}`)
	f.Add(`{"Database":{"a":{"new":{"name":"OVN_Northbound","model":"relay","cid":["set",[]],"index":["set",[]]}},"b":{"old":{}}}}`)
	f.Fuzz(func(t *testing.T, updates string) {
		c := newServerCheck(&Options{Database: Northbound}, &raftIndexes{})
		if first, again := c.check([]byte(updates)), c.check([]byte(updates)); (first == nil) != (again == nil) {
			t.Errorf("a Session's own report changes the result from %v to %v", first, again)
		}
	})
}

func TestLeaderOnlyFollowsTheLeader(t *testing.T) {
	cluster := ovsdbtest.StartCluster(t, 2, ovsdbtest.NoElections)
	a, b := cluster[0], cluster[1]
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
	follower := ovsdbtest.StartCluster(t, 2, ovsdbtest.NoElections)[1]
	o := Options{Database: Northbound, Remote: remote(t, follower.Remote())}
	writeAt(t, run(t, o, Table{Name: TableNBGlobal}), follower, 1)

	o.LeaderOnly = true
	d := run(t, o, Table{Name: TableNBGlobal})
	refuses(t, d, follower, "the server is not the leader")
	if n := d.Stats().Sessions.Load(); n != 0 {
		t.Errorf("%d sessions with a follower", n)
	}
}
