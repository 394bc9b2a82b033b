// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/gateway/ovsdb/ovsdbtest"
	"picot.dev/picot/internal/testkit"
)

// closeAfter relays connections to srv until the caller closes the returned listener. It closes the connection
// that carries the server's nth message, counted over all connections, right after that message. The client
// must close its other connections.
func closeAfter(t *testing.T, srv *ovsdbtest.Server, n int64) net.Listener {
	l, err := net.Listen("unix", srv.Socket+".relay")
	testkit.Must(t, err)
	var messages atomic.Int64
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("unix", srv.Socket)
		if err != nil {
			return
		}
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, client)
		}()
		for decoder := json.NewDecoder(server); ; {
			var m json.RawMessage
			if decoder.Decode(&m) != nil {
				return
			}
			last := messages.Add(1) == n
			_, err := client.Write(m)
			if err != nil || last {
				return
			}
		}
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go relay(client)
		}
	}()
	return l
}

// The server closes a connection after each message of the start in turn, and then after the first probes.
func TestConnectionClosedAtAnyMomentLeavesNoGoroutine(t *testing.T) {
	for _, c := range []struct {
		database, schema, table string
		leaderOnly              bool
	}{
		{Northbound, ovsdbtest.NB, TableNBGlobal, true},
		{Northbound, ovsdbtest.NB, TableNBGlobal, false},
		{Southbound, ovsdbtest.SB, TableMACBinding, true},
		{OpenVSwitch, ovsdbtest.OVS, TableOpenVSwitch, false},
	} {
		t.Run(fmt.Sprintf("%s leaderOnly=%t", c.database, c.leaderOnly), func(t *testing.T) {
			srv := ovsdbtest.Start(t, c.schema)
			o := Options{Database: c.database, LeaderOnly: c.leaderOnly, ProbeInterval: 20 * time.Millisecond}
			testkit.LeavesNoGoroutine(t, func() {
				for range testkit.Size(1, 100) {
					// The start is over once a Session has been opened.
					sessions := uint64(0)
					for n := int64(1); sessions < 4; n++ {
						l := closeAfter(t, srv, n)
						o.Remote = remote(t, "unix:"+l.Addr().String())
						d := New(o, Table{Name: c.table})
						ctx := testkit.Context(t)
						d.runSession(ctx, 1)
						testkit.Must(t, l.Close())
						if ctx.Err() != nil {
							t.Fatalf("the session outlived the connection that was closed after message %d", n)
						}
						sessions += d.Stats().Sessions.Load()
					}
				}
			})
		})
	}
}

// The client has the schema, its second answer, and starts its goroutines while the connection ends. More threads
// than CPUs make the kernel interrupt them in many different orders.
func TestConnectionClosedAfterTheSchemaDoesNotCrash(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4 * runtime.NumCPU()))
	var clients sync.WaitGroup
	for i := range 4 {
		client := func(t *testing.T) {
			srv := ovsdbtest.Start(t, ovsdbtest.OVS)
			for range testkit.Size(75, 1500) {
				l := closeAfter(t, srv, 2)
				d := New(Options{Database: OpenVSwitch, Remote: remote(t, "unix:"+l.Addr().String())}, Table{Name: TableOpenVSwitch})
				d.runSession(t.Context(), 1)
				testkit.Must(t, l.Close())
				if d.Err() == nil || d.Stats().Sessions.Load() != 0 {
					t.Fatalf("got a session or no error: %v", d.Err())
				}
			}
		}
		clients.Go(func() { t.Run(fmt.Sprint(i), client) })
	}
	clients.Wait()
}

// A request that exceeds the socket's buffer blocks in write(2), and the deadline must interrupt that too.
func TestTransactionThatTheServerDoesNotReadMissesTheDeadline(t *testing.T) {
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	o := Options{Database: Northbound, Remote: remote(t, srv.Remote()), TransactTimeout: 200 * time.Millisecond, ProbeInterval: time.Hour}
	s := session(t, run(t, o, Table{Name: TableNBGlobal}))
	large := insertStatic(1)
	large.Row["ip"] = strings.Repeat("x", 8<<20)
	testkit.LeavesNoGoroutine(t, func() {
		defer testkit.Pause(t, srv.PID())()
		result := make(chan error, 1)
		go func() {
			_, err := s.Transact(t.Context(), large)
			result <- err
		}()
		testkit.Until(t, "Transact returns", func() bool { return len(result) > 0 })
		if err := <-result; !errors.Is(err, ErrGone) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want ErrGone because of the deadline", err)
		}
	})
}

// A server that cannot be used does not hide the next server in the list.
func TestUnusableServerIsSkipped(t *testing.T) {
	good := ovsdbtest.Start(t, ovsdbtest.SB)
	hung := ovsdbtest.Start(t, ovsdbtest.SB)
	defer testkit.Pause(t, hung.PID())()
	old := ovsdbtest.Start(t, schemaWithout(t, ovsdbtest.SB, "MAC_Binding", "timestamp"))
	var all []*DB
	for _, first := range []*ovsdbtest.Server{hung, old} {
		for _, leaderOnly := range []bool{false, true} {
			o := Options{Database: Southbound, Remote: remote(t, first.Remote()+","+good.Remote()), LeaderOnly: leaderOnly}
			all = append(all, run(t, o, Table{Name: TableMACBinding}))
		}
	}
	for _, d := range all {
		session(t, d)
	}
}
