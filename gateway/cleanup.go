// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	"picot.dev/picot/gateway/bridge"
	"picot.dev/picot/gateway/openflow"
	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/gateway/topology"
	"picot.dev/picot/internal/retry"
)

// Cleanup removes picot's flows from this node's bridges and picot's rows from both OVN databases.
// If a database or bridge is down, Cleanup cleans the others and returns an error that names it.
//
// If another program suppresses flooding on a bridge, Cleanup leaves the rows on which that program may rely,
// and logs this. These are the copied bindings of the bridge's routers, and on the default bridge also the
// static ones.
func Cleanup(ctx context.Context, cfg Config) error {
	return (&cleanup{connectTimeout: connectTimeout}).run(ctx, cfg)
}

// cleanup is one run of [Cleanup] or [Controller.Release]. It opens its own database connections.
type cleanup struct {
	connectTimeout time.Duration // how long to wait for the connection to a database
	// stopped is the controller that has ended, or nil in a run of Cleanup.
	stopped *Controller

	c *Controller // provides the Open_vSwitch connection and the bridges' drivers; its reconcilers do not run
	// theirs reports whether a program that suppresses flooding may rely on a router port's rows in a
	// table. It is set before the channel bridgesDone is closed.
	theirs      func(table, port string) bool
	bridgesDone chan struct{}
}

func (u *cleanup) run(ctx context.Context, cfg Config) error {
	c, err := New(cfg)
	if err != nil || cfg.Role == openflow.DPUHost {
		return err
	}
	u.c = c
	u.bridgesDone = make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	var running, parts sync.WaitGroup
	defer func() {
		cancel()
		running.Wait()
	}()
	errs := make([]error, 3)
	parts.Go(func() {
		running.Go(func() { c.ovs.Run(ctx) })
		errs[0] = u.cleanBridges(ctx)
		close(u.bridgesDone)
	})
	for i, d := range []struct {
		name, table string
		remote      db.Remote
		// watch selects a table with few rows, because a database session must monitor at least one table.
		// NB_Global also holds the record of the static bindings.
		watch db.Table
	}{
		{db.Northbound, db.TableStaticMACBinding, cfg.NB, db.Table{Name: db.TableNBGlobal}},
		{db.Southbound, db.TableMACBinding, cfg.SB, db.Table{Name: db.TableMACBinding, Where: []ovsdb.Condition{db.Equal("logical_port", "")}}},
	} {
		if len(d.remote.Endpoints) == 0 || (u.stopped != nil && d.name == db.Southbound) {
			continue
		}
		parts.Go(func() {
			conn := db.New(db.Options{Database: d.name, Remote: d.remote, LeaderOnly: cfg.LeaderOnly,
				TransactTimeout: cleanTimeout}, d.watch)
			running.Go(func() { conn.Run(ctx) })
			errs[i+1] = u.cleanTable(ctx, conn, d.table)
		})
	}
	parts.Wait()
	return errors.Join(errs...)
}

func (u *cleanup) connect(ctx context.Context, d *db.DB) (*db.Session, error) {
	ctx, cancel := context.WithTimeout(ctx, u.connectTimeout)
	defer cancel()
	return waitForSession(ctx, d)
}

// waitForSession returns the database's session as soon as it is connected.
func waitForSession(ctx context.Context, d *db.DB) (*db.Session, error) {
	for {
		if s := d.Session(); s != nil {
			return s, nil
		}
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return nil, fmt.Errorf("%w: %w", ctx.Err(), d.Err())
		}
	}
}

// cleanBridges removes picot's flows from every bridge. If the Open_vSwitch database is down, it
// still removes the flows.
func (u *cleanup) cleanBridges(ctx context.Context) error {
	cfg := u.c.cfg
	s, err := u.connect(ctx, u.c.ovs)
	var bridges []topology.Bridge
	var defaultBridge string
	if s != nil {
		view := readOVS(s)
		bridges = view.bridges
		defaultBridge = view.mappings[cfg.PhysicalNetwork]
	} else {
		sockets, _ := filepath.Glob(filepath.Join(cfg.OVSRunDir, "*.mgmt"))
		for _, socket := range sockets {
			bridges = append(bridges, topology.Bridge{Name: strings.TrimSuffix(filepath.Base(socket), ".mgmt")})
		}
	}
	errs := make([]error, len(bridges))
	foreign := make([]bool, len(bridges))
	var all sync.WaitGroup
	for i, br := range bridges {
		all.Go(func() {
			foreign[i], errs[i] = u.cleanBridge(ctx, s, br)
			if errs[i] != nil {
				errs[i] = fmt.Errorf("bridge %s: %w", br.Name, errs[i])
			}
		})
	}
	all.Wait()
	var copied, adopted []string // the router ports that keep their copied bindings, and their static ones
	for i, br := range bridges {
		if !foreign[i] {
			continue
		}
		ports := topology.RouterPorts(br, cfg.Node)
		copied = append(copied, ports...)
		hasDefaultRouter := slices.Contains(ports, topology.RouterPort("", cfg.Node))
		if br.Name == defaultBridge || (defaultBridge == "" && hasDefaultRouter) {
			adopted = append(adopted, ports...) // see groups.adoptedPorts
		}
	}
	kept := map[string]map[string]bool{db.TableMACBinding: set(copied), db.TableStaticMACBinding: set(adopted)}
	// Without the Open_vSwitch database, it is unknown which routers are on the other program's bridge.
	unknown := s == nil && slices.Contains(foreign, true)
	u.theirs = func(table, port string) bool { return unknown || kept[table][port] }
	return errors.Join(append(errs, err)...)
}

// cleanBridge cleans one bridge, and reports whether another program suppresses flooding on it. The session s
// is nil if the Open_vSwitch database is down.
func (u *cleanup) cleanBridge(ctx context.Context, s *db.Session, br topology.Bridge) (foreign bool, err error) {
	d := u.c.topology.newDriver(br.Name)
	// Read the flows only of bridges that may have gateway routers. Reading those of br-int would be too slow.
	if topology.HasGateways(br, u.c.cfg.Node) || (s == nil && br.Name != "br-int") {
		st, _ := d.Flows(ctx) // Apply reports a switch that does not answer
		foreign = st.SuppressedByOther() || (st.Blank() && u.stopped != nil && u.stopped.topology.foreignBridges()[br.Name])
	}
	_, err = d.Apply(ctx, nil)
	if errors.Is(err, bridge.ErrUnreachable) && s != nil && !topology.HasGateways(br, u.c.cfg.Node) {
		return foreign, nil // a broken bridge of another program
	}
	if errors.Is(err, bridge.ErrRejected) {
		if _, e := d.Flows(ctx); errors.Is(e, bridge.ErrRejected) {
			// Ignore the failed cleanup of a bridge that also rejects the request to list its flows,
			// because picot cannot have installed flows on such a bridge.
			err = nil
		}
	}
	return foreign, err
}

const (
	// connectTimeout is how long a cleanup waits for the connection to one database.
	connectTimeout = 10 * time.Second
	// cleanTimeout limits one transaction of a cleanup. The first transaction reads a whole table from a
	// server that may be busy.
	cleanTimeout = 2 * time.Minute
)

// cleanTable removes the rows that picot inserted for this node's routers. It waits until the bridges
// are clean, because a router can resolve the addresses of the removed rows only when flooding is back.
func (u *cleanup) cleanTable(ctx context.Context, d *db.DB, table string) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("remove rows of %s: %w: run picot-gateway cleanup when the database answers", table, err)
		}
	}()
	c := u.c
	s, err := u.connect(ctx, d)
	if err != nil {
		return err
	}
	<-u.bridgesDone
	record := readRecord(s, c.cfg.Node) // the southbound database has none
	rows, err := ownRows(ctx, s, table, record)
	if err != nil {
		return err
	}
	outcomes, err := s.Batch(ctx, len(rows), batchSize, func(i int) (ovsdb.Operation, bool) {
		op := ovsdb.Operation{Op: ovsdb.OperationDelete, Table: table, Where: []ovsdb.Condition{db.ByUUID(rows[i].UUID)}}
		return op, !u.theirs(table, rows[i].Port)
	})
	var remaining []static.Row
	for i, o := range outcomes {
		err = errors.Join(err, o.Err)
		if !o.Done {
			remaining = append(remaining, rows[i])
		}
	}
	if err != nil {
		return err
	}
	if len(remaining) > 0 {
		c.cfg.Log.Warn("bindings of picot are left to the program that now suppresses flooding", "table", table, "rows", len(remaining),
			"fix", "run picot-gateway cleanup if that program stops suppressing flooding")
	}
	return record.update(ctx, s, remaining, nil)
}

// ownRows returns the rows of a table of bindings that picot has inserted for the record's node.
func ownRows(ctx context.Context, s *db.Session, table string, record staticRecord) (rows []static.Row, err error) {
	columns := []string{"_uuid", "logical_port"}
	if table == db.TableStaticMACBinding {
		columns = append(columns, "ip", "mac", "override_dynamic_mac")
	}
	res, err := s.Transact(ctx, ovsdb.Operation{Op: ovsdb.OperationSelect, Table: table, Columns: columns})
	if err != nil {
		return nil, err
	}
	for _, r := range res[0].Rows {
		id, _ := r["_uuid"].(ovsdb.UUID)
		row := static.Row{UUID: id.GoUUID}
		row.Port, _ = r["logical_port"].(string)
		row.IP, _ = r["ip"].(string)
		row.MAC, _ = r["mac"].(string)
		row.Override, _ = r["override_dynamic_mac"].(bool)
		row.Ours = record.owns(row)
		if row.Ours && (row.Port == wakePort || topology.IsRouterPort(row.Port, record.node)) {
			rows = append(rows, row)
		}
	}
	return rows, nil
}
