// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	"picot.dev/picot/gateway/ovsdb/ovsdbtest"
	"picot.dev/picot/internal/testkit"
)

// run starts a DB that runs until the test ends.
func run(t *testing.T, o Options, tables ...Table) *DB {
	t.Helper()
	d := New(o, tables...)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return d
}

func remote(t *testing.T, s string) Remote {
	t.Helper()
	r, err := ParseRemote(s, Files{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func session(t *testing.T, d *DB) *Session {
	t.Helper()
	var s *Session
	testkit.Until(t, "session", func() bool {
		s = d.Session()
		return s != nil
	})
	return s
}

func insertStatic(i int) ovsdb.Operation {
	return ovsdb.Operation{Op: ovsdb.OperationInsert, Table: TableStaticMACBinding, Row: ovsdb.Row{
		"logical_port": fmt.Sprintf("rtoe-GR_net%d_n", i/1000), "ip": fmt.Sprintf("10.0.%d.%d", i%1000/250, i%250), "mac": "02:00:00:00:00:01", "override_dynamic_mac": true}}
}

func TestSessionWatchesWritesAndCounts(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	var kicks atomic.Int64
	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote()), Changed: func(string) { kicks.Add(1) }}, Table{Name: TableStaticMACBinding})
	s := session(t, d)
	before := kicks.Load()
	res, err := s.Transact(t.Context(), insertStatic(1))
	if err != nil || res[0].UUID.GoUUID == "" {
		t.Fatal(res, err)
	}
	testkit.Until(t, "row in the cache", func() bool { return len(Rows[StaticMACBinding](s, TableStaticMACBinding)) == 1 })
	testkit.Until(t, "kick", func() bool { return kicks.Load() > before })
	if _, err := s.Transact(t.Context(), insertStatic(1)); !errors.Is(err, ErrRejected) {
		t.Fatalf("duplicate row: got %v, want ErrRejected", err)
	}
	if s.Err() != nil {
		t.Fatal("a rejected transaction must not end the session:", s.Err())
	}
	if st := d.Stats(); st.Transactions.Load() != 2 || st.Rejected.Load() != 1 {
		t.Fatalf("got %d transactions and %d rejected ones, want 2 and 1", st.Transactions.Load(), st.Rejected.Load())
	}
}

// After an outage, the new session's cache does not contain rows that were deleted in the meantime.
func TestReconnectForgetsRowsDeletedMeanwhile(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote())}, Table{Name: TableStaticMACBinding})
	first := session(t, d)
	if _, err := first.Transact(t.Context(), insertStatic(1), insertStatic(2)); err != nil {
		t.Fatal(err)
	}
	srv.Kill()
	testkit.Until(t, "the session ends with its server", func() bool { return d.Session() == nil })
	if _, err := first.Transact(t.Context(), insertStatic(3)); !errors.Is(err, ErrGone) {
		t.Fatalf("transaction on a closed session: got %v, want ErrGone", err)
	}
	testkit.Until(t, "the error names the database and the remote", func() bool {
		err := d.Err()
		return err != nil && strings.Contains(err.Error(), Northbound) && strings.Contains(err.Error(), srv.Socket)
	})
	if err := srv.Start(); err != nil {
		t.Fatal(err)
	}
	other := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote())}, Table{Name: TableNBGlobal})
	if _, err := session(t, other).Transact(t.Context(), ovsdb.Operation{Op: ovsdb.OperationDelete, Table: TableStaticMACBinding,
		Where: []ovsdb.Condition{ovsdb.NewCondition("ip", ovsdb.ConditionEqual, "10.0.0.1")}}); err != nil {
		t.Fatal(err)
	}
	second := session(t, d)
	if second.ID <= first.ID {
		t.Fatalf("the new session has the ID %d, want more than %d", second.ID, first.ID)
	}
	testkit.Until(t, "one row left", func() bool { return len(Rows[StaticMACBinding](second, TableStaticMACBinding)) == 1 })
	if d.Err() != nil {
		t.Fatal(d.Err())
	}
}

// libovsdb drops events when more than 65,536 are queued. The cache must still have all rows.
func TestMoreRowsThanTheEventBuffer(t *testing.T) {
	const rows = 66_000
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	// The rows are written as plain JSON-RPC (RFC 7047 section 4.1.3), which is many times faster than Transact.
	request := []byte(`{"id":0,"method":"transact","params":["` + Northbound + `"`)
	for i := range rows {
		request = fmt.Appendf(request, `,{"op":"insert","table":%q,"row":{"ip":"%d"}}`, TableStaticMACBinding, i)
	}
	conn, err := net.Dial("unix", srv.Socket)
	testkit.Must(t, err)
	defer conn.Close()
	_, err = conn.Write(append(request, "]}"...))
	testkit.Must(t, err)
	_, err = conn.Read(make([]byte, 1)) // the server answers after the commit
	testkit.Must(t, err)

	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote()), ProbeInterval: 10 * time.Minute, SyncTimeout: 10 * time.Minute, TransactTimeout: 10 * time.Minute}, Table{Name: TableStaticMACBinding})
	if n := len(Rows[StaticMACBinding](session(t, d), TableStaticMACBinding)); n != rows {
		t.Fatalf("%d rows in the cache, want %d", n, rows)
	}
}

// If the server refuses one row of a batch, Batch still writes all other rows, and needs only a few extra transactions.
func TestBatchSavesAllButTheBadRow(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote())}, Table{Name: TableStaticMACBinding})
	s := session(t, d)
	if _, err := s.Transact(t.Context(), insertStatic(37)); err != nil {
		t.Fatal(err)
	}
	asked := 0
	out, err := s.Batch(t.Context(), 100, 64, func(i int) (ovsdb.Operation, bool) {
		if i == 37 {
			asked++
		}
		return insertStatic(i), i != 50
	})
	if err != nil {
		t.Fatal(err)
	}
	for i, o := range out {
		switch {
		case i == 37 && (o.Err == nil || o.Done), i == 50 && (o.Done || o.Err != nil), i != 37 && i != 50 && !o.Done:
			t.Errorf("row %d has the wrong outcome %+v", i, o)
		}
	}
	if asked < 2 {
		t.Error("Batch did not build the operation of the refused row again")
	}
	if n := d.Stats().Transactions.Load(); n > 20 {
		t.Errorf("%d transactions for one bad row in 100", n)
	}
	testkit.Until(t, "99 rows", func() bool { return len(Rows[StaticMACBinding](s, TableStaticMACBinding)) == 99 })
}

// If the server accepts the connection but stops answering, the session ends when the transaction's deadline passes.
func TestHungServerMissesTheDeadline(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote()), TransactTimeout: 200 * time.Millisecond, ProbeInterval: time.Hour}, Table{Name: TableNBGlobal})
	s := session(t, d)
	defer testkit.Pause(t, srv.PID())()
	if _, err := s.Transact(t.Context(), insertStatic(1)); !errors.Is(err, ErrGone) || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v, want ErrGone because of the deadline", err)
	}
	<-s.Done()
}

func TestProbeFindsHungServer(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote()), ProbeInterval: 100 * time.Millisecond, TransactTimeout: 2 * time.Second}, Table{Name: TableNBGlobal})
	s := session(t, d)
	resume := testkit.Pause(t, srv.PID())
	<-s.Done()
	if err := s.Err(); err == nil || !strings.Contains(err.Error(), "no answer") {
		t.Fatal(err)
	}
	resume()
	session(t, d)
}

// The client keeps its session even if the server is busy for many probe intervals. A new session would have to read
// all rows again.
func TestBusyServerKeepsItsSession(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	d := run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote()), ProbeInterval: 20 * time.Millisecond}, Table{Name: TableNBGlobal})
	s := session(t, d)
	resume := testkit.Pause(t, srv.PID())
	select {
	case <-s.Done():
		t.Error(s.Err())
	case <-time.After(500 * time.Millisecond):
	}
	resume()
}

func TestConditionalWatchSeesOnlySourcePorts(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.SB)
	where := func(ports ...string) (out []ovsdb.Condition) {
		for _, p := range ports {
			out = append(out, ovsdb.NewCondition("logical_port", ovsdb.ConditionEqual, p))
		}
		return out
	}
	d := run(t, Options{Database: Southbound, Remote: remote(t, srv.Remote())}, Table{Name: TableMACBinding, Where: where("a", "b")}, Table{Name: TablePortBinding})
	s := session(t, d)
	dp := ovsdb.UUID{GoUUID: "dp"}
	ops := []ovsdb.Operation{{Op: ovsdb.OperationInsert, Table: "Datapath_Binding", Row: ovsdb.Row{"tunnel_key": 1}, UUIDName: "dp"}}
	for i, p := range []string{"a", "b", "c"} {
		ops = append(ops, ovsdb.Operation{Op: ovsdb.OperationInsert, Table: TableMACBinding, Row: ovsdb.Row{"logical_port": p, "ip": "10.0.0.1", "mac": "02:00:00:00:00:01", "datapath": dp, "timestamp": 1}},
			ovsdb.Operation{Op: ovsdb.OperationInsert, Table: TablePortBinding, Row: ovsdb.Row{"logical_port": p, "type": "l3gateway", "datapath": dp, "tunnel_key": i + 1}})
	}
	if _, err := s.Transact(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "two of three rows", func() bool { return len(Rows[MACBinding](s, TableMACBinding)) == 2 })
	if p, ok := s.PortBinding("c"); !ok || p.Datapath == "" {
		t.Fatal("the port's binding is not found by its index")
	}
	if _, ok := s.PortBinding("absent"); ok {
		t.Fatal("found a binding that is not there")
	}
	old := d.Session()
	d.Watch([]Table{{Name: TableMACBinding, Where: where("c")}, {Name: TablePortBinding}})
	if d.Session() == old {
		t.Error("Session still returns the old session after Watch changed the conditions")
	}
	<-s.Done()
	next := session(t, d)
	rows := Rows[MACBinding](next, TableMACBinding)
	if len(rows) != 1 {
		t.Fatalf("%d rows, want only c's", len(rows))
	}
	d.Watch([]Table{{Name: TableMACBinding, Where: where("c")}, {Name: TablePortBinding}})
	time.Sleep(20 * time.Millisecond)
	if next.Err() != nil {
		t.Fatal("Watch with unchanged conditions ended the session")
	}
}

// The DB connects to the first server in the list that answers. When that server dies, the DB connects to the next
// server.
func TestSeveralEndpoints(t *testing.T) {
	a := ovsdbtest.Start(t, ovsdbtest.NB)
	b := ovsdbtest.Start(t, ovsdbtest.NB)
	d := run(t, Options{Database: Northbound, Remote: remote(t, "unix:/nonexistent/x.sock,"+a.Remote()+","+b.Remote())}, Table{Name: TableStaticMACBinding})
	if _, err := session(t, d).Transact(t.Context(), insertStatic(1)); err != nil {
		t.Fatal(err)
	}
	a.Kill()
	testkit.Until(t, "b", func() bool {
		s := d.Session()
		return s != nil && len(Rows[StaticMACBinding](s, TableStaticMACBinding)) == 0
	})
}

func TestTCPRemote(t *testing.T) {
	port := testkit.ReservePort(t)
	ovsdbtest.Start(t, ovsdbtest.NB, fmt.Sprintf("--remote=ptcp:%d:127.0.0.1", port))
	d := run(t, Options{Database: Northbound, Remote: remote(t, fmt.Sprintf("tcp:127.0.0.1:%d", port))}, Table{Name: TableNBGlobal})
	session(t, d)
}

// The message of every connection error contains the database's name and the cause.
func TestClearErrors(t *testing.T) {
	nb := ovsdbtest.Start(t, ovsdbtest.NB)
	old := ovsdbtest.Start(t, schemaWithout(t, ovsdbtest.SB, "MAC_Binding", "timestamp"))
	for _, c := range []struct {
		name, database, remote string
		want                   []string
	}{
		{"unreachable", Northbound, "unix:/nonexistent/nb.sock", []string{"/nonexistent/nb.sock", "no such file"}},
		{"wrong database", Southbound, nb.Remote(), []string{Southbound, "not found"}},
		{"missing column", Southbound, old.Remote(), []string{"timestamp"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			table := TableStaticMACBinding
			if c.database == Southbound {
				table = TableMACBinding
			}
			d := run(t, Options{Database: c.database, Remote: remote(t, c.remote)}, Table{Name: table})
			testkit.Until(t, "an error", func() bool { return d.Err() != nil && !errors.Is(d.Err(), ErrNotConnected) })
			for _, w := range append(c.want, c.database) {
				if !strings.Contains(d.Err().Error(), w) {
					t.Errorf("%q does not say %q", d.Err(), w)
				}
			}
		})
	}
}

func TestParseRemote(t *testing.T) {
	tls := Files{CA: "ca", Certificate: "c", Key: "k"}
	for s, want := range map[string]int{
		"unix:/run/nb.sock": 1, "tcp:10.0.0.1:6641,tcp:10.0.0.2:6641": 2, "ssl:[fd00::1]:6641": 1, " tcp:a:1 , tcp:b:2": 2,
		"": 0, "nb.sock": 0, "unix:": 0, "unix:rel/path": 0, "tcp:10.0.0.1": 0, "tcp:fd00::1:6641": 0, "udp:1:2": 0, "tcp:a:1,": 0, "ssl:a:": 0,
	} {
		r, err := ParseRemote(s, tls)
		if got := len(r.Endpoints); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q: %d endpoints, %v", s, got, err)
		}
		if err != nil && !errors.Is(err, ErrRemote) {
			t.Errorf("%q: %v is not ErrRemote", s, err)
		}
	}
	if _, err := ParseRemote("ssl:a:1", Files{}); err == nil {
		t.Error("an ssl remote without certificate files was accepted")
	}
}

// A session that is cancelled while its first rows arrive must end. The race detector checks that the ending session
// shares no data with the goroutine that still reads the rows.
func TestCancelWhileTheRowsArrive(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	s := session(t, run(t, Options{Database: Northbound, Remote: remote(t, srv.Remote())}, Table{Name: TableStaticMACBinding}))
	var ops []ovsdb.Operation
	for i := range 1000 {
		ops = append(ops, insertStatic(i))
	}
	if _, err := s.Transact(t.Context(), ops...); err != nil {
		t.Fatal(err)
	}
	for i := range 60 {
		ctx, cancel := context.WithCancel(t.Context())
		d := New(Options{Database: Northbound, Remote: remote(t, srv.Remote())}, Table{Name: TableStaticMACBinding})
		done := make(chan struct{})
		go func() {
			defer close(done)
			d.Run(ctx)
		}()
		time.Sleep(time.Duration(i) * time.Millisecond) // cancel at a different point of the start in each round
		cancel()
		select {
		case <-done:
		case <-time.After(testkit.Patience):
			t.Fatalf("Run did not return when it was cancelled after %d ms", i)
		}
	}
}
