// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ovn-kubernetes/libovsdb/cache"
	"github.com/ovn-kubernetes/libovsdb/model"
	"github.com/ovn-kubernetes/libovsdb/ovsdb"
)

// The errors that the methods of a Session return wrap one of these values.
var (
	// ErrGone reports that the Session has ended, because the connection was lost or the outcome of a
	// transaction is unknown. The next Session reads the database again.
	ErrGone = errors.New("OVSDB session is over")
	// ErrRejected reports that the server rejected a transaction and applied none of it.
	ErrRejected = errors.New("OVSDB transaction rejected")
)

// Table selects the rows of one table to monitor. A row is selected if it meets any condition of Where;
// without conditions, all rows are selected.
type Table struct {
	Name  string
	Where []ovsdb.Condition
}

// Equal returns the condition that a column has the given value.
func Equal(column string, value any) ovsdb.Condition {
	return ovsdb.NewCondition(column, ovsdb.ConditionEqual, value)
}

// ByUUID returns the condition that selects one row. It is the only condition that needs no table scan.
func ByUUID(uuid string) ovsdb.Condition { return Equal(columnUUID, ovsdb.UUID{GoUUID: uuid}) }

// Session is one connection to a database, with one monitor. It is safe for concurrent use.
type Session struct {
	// ID increases with every Session of a DB. When it changes, callers must discard the state that they
	// cached.
	ID uint64

	watch    uint64 // DB.watch at the start of the Session; used to detect that Watch has since selected other rows
	endpoint string // the server's address
	conn     *conn
	cache    *cache.TableCache
	opt      *Options
	stats    *Stats
	server   serverCheck

	mu     sync.Mutex
	synced bool                  // the cache holds the initial rows
	early  []ovsdb.TableUpdates2 // the updates that arrived before synced was set
}

// open connects to one server, starts the monitor and returns once the cache holds the initial rows. The Session
// ends with ctx at the latest.
func (d *DB) open(ctx context.Context, endpoint string, tables []Table) (*Session, error) {
	socket, err := dial(ctx, endpoint, d.opt.Remote.Files)
	if err != nil {
		return nil, err
	}
	s := &Session{endpoint: endpoint, opt: &d.opt, stats: &d.stats, server: newServerCheck(&d.opt, &d.indexes)}
	s.conn = newConn(ctx, socket, map[string]func(json.RawMessage) error{
		"update2": s.update,
		"update":  s.server.check,
	})
	if err := s.start(ctx, tables, d.notify); err != nil {
		s.conn.fail(err)
		return nil, err
	}
	go s.probe(ctx)
	return s, nil
}

// start checks the server and fills the cache.
func (s *Session) start(ctx context.Context, tables []Table, changed func(table string)) (err error) {
	s.cache, err = s.newCache(ctx)
	if err != nil {
		return err
	}
	if err := s.server.monitor(ctx, s.conn); err != nil {
		return err
	}
	s.cache.AddEventHandler(&cache.EventHandlerFuncs{
		AddFunc:    func(table string, _ model.Model) { changed(table) },
		UpdateFunc: func(table string, _, _ model.Model) { changed(table) },
		DeleteFunc: func(table string, _ model.Model) { changed(table) },
	})
	go s.cache.Run(s.Done())
	if err := s.monitor(ctx, tables); err != nil {
		return fmt.Errorf("monitor: %w", err)
	}
	return nil
}

// probe sends an empty transaction every ProbeInterval, so that the Session ends if the server does not answer.
func (s *Session) probe(ctx context.Context) {
	t := time.NewTicker(s.opt.ProbeInterval)
	defer t.Stop()
	for {
		select {
		case <-s.Done():
			return
		case <-t.C:
			_, _ = s.transact(ctx)
		}
	}
}

// transact sends one transaction. An error ends the Session: it is then unknown whether the server applied the
// transaction, so the next Session must read the database's real state.
func (s *Session) transact(ctx context.Context, ops ...ovsdb.Operation) ([]ovsdb.OperationResult, error) {
	var results []ovsdb.OperationResult
	err := s.conn.call(ctx, s.opt.TransactTimeout, "transact", ovsdb.NewTransactArgs(s.opt.Database, ops...), &results)
	if err != nil {
		return nil, err
	}
	return results, nil
}

// Done returns a channel that is closed when the Session ends.
func (s *Session) Done() <-chan struct{} { return s.conn.alive.Done() }

// Err returns the reason why the Session ended, or nil while it is alive.
func (s *Session) Err() error { return context.Cause(s.conn.alive) }

// name returns the name and address of the database, for error messages.
func (s *Session) name() string { return fmt.Sprintf("database %s at %s", s.opt.Database, s.endpoint) }

// Rows returns the cached rows of a table by UUID, in time linear in their number. The caller owns the map,
// but the rows are shared and must not be modified.
func Rows[T any](s *Session, table string) map[string]*T {
	t := s.cache.Table(table)
	if t == nil {
		return nil
	}
	shallow := t.RowsShallow()
	out := make(map[string]*T, len(shallow))
	for id, m := range shallow {
		if row, ok := m.(any).(*T); ok {
			out[id] = row
		}
	}
	return out
}

// Snapshot calls read while no update changes the cache, so that read sees all tables as of the same transaction.
// read must not wait for the server.
func (s *Session) Snapshot(read func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	read()
}

// Transact runs the operations as one transaction with the configured timeout, and checks every result. The
// error wraps ErrRejected if the server applied nothing, or ErrGone if the Session has ended.
func (s *Session) Transact(ctx context.Context, ops ...ovsdb.Operation) ([]ovsdb.OperationResult, error) {
	if err := s.Err(); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", s.name(), ErrGone, err)
	}
	s.stats.Transactions.Add(1)
	s.stats.Operations.Add(uint64(len(ops)))
	start := time.Now()
	res, err := s.transact(ctx, ops...)
	s.stats.observe(time.Since(start))
	if err != nil {
		return nil, fmt.Errorf("%s: %w: transaction of %d operations: %w", s.name(), ErrGone, len(ops), err)
	}
	if each, err := ovsdb.CheckOperationResults(res, ops); err != nil {
		s.stats.Rejected.Add(1)
		if len(each) > 0 {
			err = each[0]
		}
		return nil, fmt.Errorf("%s: %w: %w", s.name(), ErrRejected, err)
	}
	return res, nil
}

// PortBinding looks up the cached Port_Binding row of a logical port.
func (s *Session) PortBinding(port string) (*PortBinding, bool) {
	t := s.cache.Table(TablePortBinding)
	if t == nil {
		return nil, false
	}
	_, m, err := t.RowByModel(&PortBinding{LogicalPort: port})
	if err != nil || m == nil {
		return nil, false
	}
	p, ok := m.(*PortBinding)
	return p, ok
}
