// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"picot.dev/picot/internal/retry"
)

// Options configures a [DB]. A zero duration selects the default that its comment names.
type Options struct {
	Database string // the database's name: one of the constants OpenVSwitch, Northbound and Southbound
	Remote   Remote
	// LeaderOnly makes the DB connect only to the leader of a RAFT cluster. A server that is not
	// clustered counts as the leader.
	LeaderOnly bool
	// Changed, if set, is called whenever a monitored row changes, with the name of the row's table. It is
	// also called, with an empty name, when a Session starts or ends. It may be called concurrently and
	// must not block.
	Changed func(table string)

	SyncTimeout time.Duration // the timeout for reading the monitored rows after connecting; default 60 s
	// TransactTimeout limits one transaction or liveness probe. The default is as long as 30 s, because a
	// server stalls for seconds while it compacts its database.
	TransactTimeout time.Duration
	ProbeInterval   time.Duration // the interval between liveness probes of the database server; default 5 s
}

func (o Options) String() string { return fmt.Sprintf("database %s at %s", o.Database, o.Remote) }

const (
	connectTimeout = 5 * time.Second // limits each step of connecting to a server, except for reading the rows

	// The delay before a reconnect grows from backoffMin to backoffMax.
	backoffMin = 100 * time.Millisecond
	backoffMax = 5 * time.Second
)

// Stats holds the counters of a DB, summed over all its Sessions.
type Stats struct {
	Sessions, Transactions, Operations, Rejected atomic.Uint64
	// MaxTransaction is the duration of the longest transaction so far, in nanoseconds.
	MaxTransaction atomic.Int64
}

func (s *Stats) observe(d time.Duration) {
	for {
		old := s.MaxTransaction.Load()
		if int64(d) <= old || s.MaxTransaction.CompareAndSwap(old, int64(d)) {
			return
		}
	}
}

// ErrNotConnected is returned by [DB.Err] until the first attempt to connect has finished.
var ErrNotConnected = errors.New("not connected yet")

// DB maintains a Session to one database while Run is running. Its methods are safe for concurrent use.
type DB struct {
	opt     Options
	stats   Stats
	indexes raftIndexes
	session atomic.Pointer[Session]
	rewatch chan struct{}
	watch   atomic.Uint64 // a version number that increases whenever Watch changes which rows are monitored

	mu     sync.Mutex
	tables []Table
	err    error
}

// New returns a DB that monitors the given tables. It opens no connection before Run is called.
func New(o Options, tables ...Table) *DB {
	o.SyncTimeout = cmp.Or(o.SyncTimeout, time.Minute)
	o.TransactTimeout = cmp.Or(o.TransactTimeout, 30*time.Second)
	o.ProbeInterval = cmp.Or(o.ProbeInterval, 5*time.Second)
	return &DB{opt: o, tables: tables, err: ErrNotConnected, rewatch: make(chan struct{}, 1)}
}

// Run connects to the database, and reconnects after every failure, until ctx ends.
func (d *DB) Run(ctx context.Context) {
	backoff := retry.Backoff{Min: backoffMin, Max: backoffMax}
	failures := 0
	for id := uint64(1); ctx.Err() == nil; id++ {
		start := time.Now()
		d.runSession(ctx, id)
		if time.Since(start) > 2*backoffMax {
			failures = 0
		}
		if d.watchChanged() {
			failures = 0
			continue
		}
		failures++
		retry.Sleep(ctx, backoff.Jittered(failures))
	}
}

// watchChanged reports whether Watch has requested a new Session, and clears the request.
func (d *DB) watchChanged() bool {
	select {
	case <-d.rewatch:
		return true
	default:
		return false
	}
}

// runSession opens one Session and returns when the Session ends.
func (d *DB) runSession(ctx context.Context, id uint64) {
	d.mu.Lock()
	tables, watch := d.tables, d.watch.Load()
	d.mu.Unlock()
	if tables == nil {
		d.setErr(nil)
		select {
		case <-ctx.Done():
		case <-d.rewatch:
			d.notifyRewatch()
		}
		return
	}
	s, err := d.connect(ctx, tables)
	if err != nil {
		d.setErr(err)
		d.notify("")
		return
	}
	d.stats.Sessions.Add(1)
	s.ID = id
	s.watch = watch
	d.session.Store(s)
	d.setErr(nil)
	d.notify("")
	select {
	case <-s.Done():
	case <-d.rewatch:
		s.conn.fail(errors.New("another set of rows is watched"))
		d.notifyRewatch()
	}
	d.session.Store(nil)
	if ctx.Err() == nil {
		d.setErr(s.Err())
	}
	d.notify("")
}

// connect opens a Session with the first usable server.
func (d *DB) connect(ctx context.Context, tables []Table) (*Session, error) {
	var failures []error
	for _, endpoint := range d.opt.Remote.Endpoints {
		s, err := d.open(ctx, endpoint, tables)
		if err == nil {
			return s, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", endpoint, explain(ctx, endpoint, d.opt.Remote.Files, err)))
	}
	return nil, cmp.Or(joinErrors(failures), ErrRemote)
}

// joinErrors is like [errors.Join], but the message is one line, as a finding requires.
func joinErrors(errs []error) (all error) {
	for _, err := range errs {
		if all != nil {
			err = fmt.Errorf("%w; %w", all, err)
		}
		all = err
	}
	return all
}

// notifyRewatch asks Run to replace the current Session, because the selection of monitored rows has changed.
// It never blocks.
func (d *DB) notifyRewatch() {
	select {
	case d.rewatch <- struct{}{}:
	default:
	}
}

func (d *DB) notify(table string) {
	if d.opt.Changed != nil {
		d.opt.Changed(table)
	}
}

func (d *DB) setErr(err error) {
	if err != nil {
		err = fmt.Errorf("%s: %w", d.opt, err)
	}
	d.mu.Lock()
	d.err = err
	d.mu.Unlock()
}

// Session returns the current Session, or nil if there is none. The Session monitors the rows that the last
// call of Watch selected.
func (d *DB) Session() *Session {
	s := d.session.Load()
	if s == nil || s.Err() != nil || s.watch != d.watch.Load() {
		return nil
	}
	return s
}

// Err returns the reason why there is no Session, with the database and its remote. It returns nil while
// there is a Session.
func (d *DB) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.err
}

// Stats returns the counters, which the DB keeps updating.
func (d *DB) Stats() *Stats { return &d.stats }

// Watch selects the rows to monitor. If the selection has changed, the DB replaces its Session at once. With
// nil, the DB stays disconnected until the next call.
func (d *DB) Watch(tables []Table) {
	d.mu.Lock()
	same := reflect.DeepEqual(d.tables, tables)
	if !same {
		d.tables = tables
		d.watch.Add(1)
	}
	d.mu.Unlock()
	if !same {
		d.notifyRewatch()
	}
}

// Remote returns the configured endpoints, separated by commas.
func (d *DB) Remote() string { return d.opt.Remote.String() }
