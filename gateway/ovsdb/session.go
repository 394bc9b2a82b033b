// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"github.com/ovn-kubernetes/libovsdb/cache"
	"github.com/ovn-kubernetes/libovsdb/client"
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

	watch  uint64 // DB.watch at the start of the Session; used to detect that Watch has since selected other rows
	name   string // the name and address of the database, for error messages
	client client.Client
	cache  *cache.TableCache
	opt    *Options
	stats  *Stats

	once sync.Once
	done chan struct{}
	err  atomic.Pointer[error]
}

// open connects, starts the monitor and returns once the cache holds the initial rows.
func open(ctx context.Context, o *Options, id uint64, tables []Table, stats *Stats, changed func(table string)) (*Session, error) {
	dbModel, err := model.NewClientDBModel(o.Database, models(o.Database))
	if err != nil {
		return nil, err
	}
	discard := logr.Discard()
	opts := []client.Option{client.WithLogger(&discard), client.WithLeaderOnly(o.LeaderOnly)}
	for _, e := range o.Remote.Endpoints {
		opts = append(opts, client.WithEndpoint(e))
	}
	if o.Remote.usesTLS() {
		cfg, err := o.Remote.Files.tlsConfig()
		if err != nil {
			return nil, err
		}
		opts = append(opts, client.WithTLSConfig(cfg))
	}
	c, err := client.NewOVSDBClient(dbModel, opts...)
	if err != nil {
		return nil, err
	}
	s := &Session{ID: id, name: o.String(), client: c, opt: o, stats: stats, done: make(chan struct{})}
	// libovsdb reports a disconnect only to a goroutine that is already waiting for one, so start that
	// goroutine before connecting to the database.
	go func() {
		select {
		case <-c.DisconnectNotify():
			s.fail(errors.New("connection lost"))
		case <-s.done:
		}
	}()
	connectCtx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := c.Connect(connectCtx); err != nil {
		s.fail(err)
		return nil, explain(ctx, o.Remote, err)
	}
	// libovsdb returns no cache if the connection to the database has already been lost again.
	s.cache = c.Cache()
	if s.cache == nil {
		err := errors.New("connection lost")
		s.fail(err)
		return nil, err
	}
	s.cache.AddEventHandler(&cache.EventHandlerFuncs{
		AddFunc:    func(table string, _ model.Model) { changed(table) },
		UpdateFunc: func(table string, _, _ model.Model) { changed(table) },
		DeleteFunc: func(table string, _ model.Model) { changed(table) },
	})
	if err := s.monitor(ctx, tables); err != nil {
		s.fail(err)
		return nil, err
	}
	go s.probe(ctx)
	return s, nil
}

// monitor subscribes to the selected rows. It uses the OVSDB method monitor_cond, because libovsdb reports a
// failed cache update only for that method. The alternative, monitor_cond_since, can resume after a
// reconnect, but a Session never does that.
func (s *Session) monitor(ctx context.Context, tables []Table) error {
	types := models(s.opt.Database)
	m := &client.Monitor{Method: ovsdb.ConditionalMonitorRPC}
	for _, t := range tables {
		row, ok := types[t.Name]
		if !ok {
			return fmt.Errorf("no model for table %s", t.Name)
		}
		m.Tables = append(m.Tables, client.TableMonitor{Table: t.Name, Conditions: t.Where, Fields: columns(row)})
	}
	err := s.call(ctx, s.opt.SyncTimeout, func(ctx context.Context) error {
		_, err := s.client.Monitor(ctx, m)
		return err
	})
	if err != nil {
		return fmt.Errorf("monitor: %w", err)
	}
	return nil
}

// call runs a libovsdb request in a separate goroutine and waits for it. If ctx is cancelled, call returns at
// once, but the request runs on until it finishes or times out. Cancelling the request itself would cause a
// data race: libovsdb would read the reply while another of its goroutines may still be writing it.
func (s *Session) call(ctx context.Context, timeout time.Duration, request func(context.Context) error) error {
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		done <- request(ctx)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// probe sends an empty transaction every ProbeInterval, and ends the Session if the server does not answer.
// It avoids libovsdb's Echo, which has a data race on the reply after a timeout.
func (s *Session) probe(ctx context.Context) {
	t := time.NewTicker(s.opt.ProbeInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			s.fail(ctx.Err())
			return
		case <-s.done:
			return
		case <-t.C:
		}
		if err := s.call(ctx, s.opt.TransactTimeout, func(ctx context.Context) error {
			_, err := s.client.Transact(ctx)
			return err
		}); err != nil {
			s.fail(fmt.Errorf("no answer within %v: %w", s.opt.TransactTimeout, err))
			return
		}
	}
}

// fail ends the Session and records err as the reason. Later calls have no effect.
func (s *Session) fail(err error) {
	s.once.Do(func() {
		s.err.Store(&err)
		close(s.done)
		// Close blocks until a running transaction ends, so it gets its own goroutine.
		go s.client.Close()
	})
}

// Done returns a channel that is closed when the Session ends.
func (s *Session) Done() <-chan struct{} { return s.done }

// Err returns the reason why the Session ended, or nil while it is alive.
func (s *Session) Err() error {
	if p := s.err.Load(); p != nil {
		return *p
	}
	return nil
}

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

// Transact runs the operations as one transaction with the configured timeout, and checks every result. The
// error wraps ErrRejected if the server applied nothing, or ErrGone if the Session has ended.
func (s *Session) Transact(ctx context.Context, ops ...ovsdb.Operation) ([]ovsdb.OperationResult, error) {
	if err := s.Err(); err != nil {
		return nil, fmt.Errorf("%s: %w: %w", s.name, ErrGone, err)
	}
	ctx, cancel := context.WithTimeout(ctx, s.opt.TransactTimeout)
	defer cancel()
	s.stats.Transactions.Add(1)
	s.stats.Operations.Add(uint64(len(ops)))
	start := time.Now()
	res, err := s.client.Transact(ctx, ops...)
	s.stats.observe(time.Since(start))
	if err != nil {
		// It is unknown whether the server applied the transaction. End this Session, so that the next
		// Session reads the database's real state.
		err = fmt.Errorf("transaction of %d operations: %w", len(ops), err)
		s.fail(err)
		return nil, fmt.Errorf("%s: %w: %w", s.name, ErrGone, err)
	}
	if each, err := ovsdb.CheckOperationResults(res, ops); err != nil {
		s.stats.Rejected.Add(1)
		if len(each) > 0 {
			err = each[0]
		}
		return nil, fmt.Errorf("%s: %w: %w", s.name, ErrRejected, err)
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
