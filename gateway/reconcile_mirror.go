// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	"picot.dev/picot/gateway/mirror"
	db "picot.dev/picot/gateway/ovsdb"
)

// mirrorReconciler copies MAC_Binding rows from the gateway router that receives a bridge's external ARP and
// NDP to the other routers of that bridge.
type mirrorReconciler struct {
	c    *Controller
	loop *loop

	// Only the goroutine of the mirror reconciler uses the following group of fields, so they need no lock.
	mirror  *mirror.Mirror
	session uint64
	wanted  []mirror.Wanted   // for each bridge, the IP addresses whose MAC bindings are copied and the routers that get them
	next    int               // the position in wanted of the copy that audit reads next; see nextAudit
	scanned map[string]bool   // the followers whose rows were all read in this database session, or are covered by scans
	scans   []ovsdb.Condition // the table scans that have yet to be made
	timer   *time.Timer       // wakes the reconciler when a source's row will soon expire

	last atomic.Pointer[mirrorPass] // nil until the first run is complete
}

// mirrorPass holds the statistics of one run of the mirror reconciler, by the source's router port.
type mirrorPass struct {
	totals map[string]mirror.GroupTotals
}

// covers reports whether the run copied the bindings of the given source. p may be nil.
func (p *mirrorPass) covers(source string) bool {
	if p == nil {
		return false
	}
	_, ok := p.totals[source]
	return ok
}

func newMirrorReconciler(c *Controller) *mirrorReconciler {
	m := &mirrorReconciler{c: c, mirror: mirror.New(c.cfg.Cooldown), scanned: map[string]bool{}}
	m.loop = newLoop(c.cfg.Sweep, m.reconcile)
	m.loop.between = m.audit
	m.timer = time.AfterFunc(time.Hour, m.loop.kick)
	m.timer.Stop()
	return m
}

// maxRounds limits how often one run of the mirror reconciler computes its writes and sends them. Several
// rounds may be needed, because an update that matches no row is retried as an insert, and an insert that
// collides with an existing row is retried as an update.
const maxRounds = 4

func (m *mirrorReconciler) reconcile(ctx context.Context, _ bool) error {
	c := m.c
	began := m.loop.takeFirstKick()
	g, fixed := c.groups.Load(), c.staticAddrs.Load()
	s := c.sb.Session()
	if g == nil || fixed == nil || s == nil {
		return nil
	}
	if s.ID != m.session {
		m.reset()
		m.session = s.ID
	}
	in := m.input(s, g, *fixed)
	m.wanted = m.mirror.Wanted(in)
	if err := m.load(ctx, s, in); err != nil {
		// After a failed read, the cache of MAC_Binding rows is only partly updated. Clear the cache, so that
		// the next run reads all rows again.
		m.reset()
		return err
	}
	written, refused, err := m.apply(ctx, s, in)
	if err != nil {
		return err
	}
	if m.mirror.Totals().Retrying == 0 {
		refused = nil
	}
	if refused == nil {
		m.wakeAt(m.mirror.Totals().Next)
	}
	c.health.set("mirror", writeRefused(db.Southbound, refused))
	old := m.last.Swap(&mirrorPass{m.mirror.GroupTotals(in)})
	if old == nil || slices.ContainsFunc(in.Groups, func(g mirror.Group) bool { return !old.covers(g.Source) }) {
		// Wake the topology reconciler, which waits for the MAC bindings to be copied before it installs the
		// flows that stop ARP and NDP flooding. Without flooding, a follower learns addresses only from the copies.
		c.topology.loop.kick()
	}
	if !began.IsZero() && !written.IsZero() {
		c.counters.mirrorLag.record(written.Sub(began))
	}
	return nil
}

// reset forgets all rows that were read from the database.
func (m *mirrorReconciler) reset() {
	m.mirror.Reset()
	m.scans = nil
}

// input collects the state from which the writes are planned.
func (m *mirrorReconciler) input(s *db.Session, g *groups, fixed map[string]map[netip.Addr]bool) mirror.Input {
	// Read the source's rows before the datapaths. If the rows vanished because their router was deleted, the
	// router's datapath is then certain to be missing too.
	sources := m.withStatic(sourceRows(s))
	datapaths := map[string]string{}
	for _, p := range db.Rows[db.PortBinding](s, db.TablePortBinding) {
		datapaths[p.LogicalPort] = p.Datapath
	}
	return mirror.Input{Now: time.Now(), Groups: sbGroups(g), Skip: m.c.skip(g), Sources: sources, Ours: db.Owned,
		Datapath: func(p string) string { return datapaths[p] }, Static: func(p string) map[netip.Addr]bool { return fixed[p] }}
}

// apply plans the writes and sends them. It returns the time of the last write, and the last error with which
// the database rejected a row.
func (m *mirrorReconciler) apply(ctx context.Context, s *db.Session, in mirror.Input) (written time.Time, refused, err error) {
	ops := m.mirror.Renew(in)
	for range maxRounds {
		in.Now = time.Now()
		ops = append(ops, m.mirror.Plan(in)...)
		if len(ops) == 0 {
			break
		}
		again, err := m.write(ctx, s, ops)
		if err != nil {
			return written, refused, err
		}
		ops = nil
		written = time.Now()
		refused = cmp.Or(again.err, refused)
		// A write that was rejected or that matched no row shows that the cached row is out of date.
		if err := m.reread(ctx, s, again.keys); err != nil {
			return written, refused, err
		}
		if _, err := m.check(ctx, s, again.unmatched); err != nil {
			return written, refused, err
		}
	}
	return written, refused, nil
}

// wakeAt makes the reconciler run again at the given time, unless that time is zero. A run costs CPU time for
// every copy, so the reconciler sleeps at least 10 µs per copy, and then handles all timestamps that are due in
// one run. If work is already due, the reconciler runs again at once.
func (m *mirrorReconciler) wakeAt(at time.Time) {
	delay := time.Until(at)
	switch {
	case at.IsZero():
	case delay <= 0:
		m.loop.kick()
	default:
		m.timer.Reset(max(delay, time.Duration(m.mirror.Totals().Desired)*10*time.Microsecond))
	}
}

// sourceRows returns the MAC_Binding rows that picot copies from, as the southbound session has cached them.
func sourceRows(s *db.Session) []mirror.Row {
	cached := db.Rows[db.MACBinding](s, db.TableMACBinding)
	rows := make([]mirror.Row, 0, len(cached))
	for _, r := range cached {
		rows = append(rows, mirror.Row{UUID: r.UUID, Port: r.LogicalPort, IP: r.IP, MAC: r.MAC, Datapath: r.Datapath, Timestamp: int64(r.Timestamp)})
	}
	return rows
}

// withStatic appends a row for each static binding that a source has and a follower lacks, so that it is copied.
// A learned row for the same address wins, because it shows that the neighbour has another MAC address.
func (m *mirrorReconciler) withStatic(rows []mirror.Row) []mirror.Row {
	unshared := m.c.unshared.Load()
	if unshared == nil {
		return rows
	}
	for port, addresses := range *unshared {
		for _, a := range addresses {
			row := mirror.Row{Port: port, IP: a.IP.String(), MAC: a.MAC, Timestamp: time.Now().UnixMilli()}
			if !slices.ContainsFunc(rows, func(r mirror.Row) bool { return r.Port == port && r.IP == row.IP }) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// sbGroups returns, for each bridge, the router port whose MAC bindings are copied and the ports that get the
// copies. It leaves out routers that are missing from the northbound database. The router of a network that is
// being deleted still gets copies, because the deletion waits for the network's last pod.
func sbGroups(g *groups) []mirror.Group {
	var out []mirror.Group
	for _, t := range g.Groups {
		if t.Source == nil || g.foreign[t.Bridge] {
			continue
		}
		mg := mirror.Group{Source: t.Source.Port, MaxAge: t.Source.MaxAge}
		for _, f := range t.Followers {
			if f.Port != "" {
				mg.Followers = append(mg.Followers, f.Port)
			}
		}
		slices.Sort(mg.Followers)
		out = append(out, mg)
	}
	return out
}

// refusal lists the writes that had no effect.
type refusal struct {
	keys      []mirror.Key // the rows that the database rejected
	err       error        // the reason for the last of these rejections
	unmatched []mirror.Key // the followers' rows whose refresh matched no row
}

// write sends the operations to the southbound database and records their results.
func (m *mirrorReconciler) write(ctx context.Context, s *db.Session, ops []mirror.Op) (refusal, error) {
	tried := make([]bool, len(ops))
	build := func(i int) (ovsdb.Operation, bool) {
		if tried[i] && ops[i].Kind <= mirror.Change {
			// This is a retry of a write that the server rejected. The router may have been deleted or
			// recreated, so look up its datapath again.
			p, ok := s.PortBinding(ops[i].Port)
			if !ok {
				return ovsdb.Operation{}, false
			}
			ops[i].Datapath = p.Datapath
		}
		tried[i] = true
		return sbOperation(ops[i]), true
	}
	outcomes, err := s.Batch(ctx, len(ops), batchSize, build)
	var again refusal
	now := time.Now()
	for i, o := range outcomes {
		k := mirror.Key{Port: ops[i].Port, IP: ops[i].IP}
		switch {
		case !m.mirror.Known(k.Port) && (o.Err != nil || o.Result.Count == 0) && ops[i].Kind == mirror.Refresh:
			// The row belongs to a source. The database monitor reports its state, so it need not be read.
			continue
		case o.Err != nil:
			m.c.counters.Refused.Add(1)
			again.keys = append(again.keys, k)
			again.err = o.Err
		case o.Done && o.Result.Count == 0 && ops[i].Kind == mirror.Refresh:
			again.unmatched = append(again.unmatched, k)
		case o.Done:
			m.c.counters.MirrorWrites[ops[i].Kind].Add(1)
		default:
			continue
		}
		m.mirror.Done(now, ops[i], mirror.Result{UUID: o.Result.UUID.GoUUID, Count: o.Result.Count, Err: o.Err})
	}
	return again, err
}

func sbOperation(op mirror.Op) ovsdb.Operation {
	where := []ovsdb.Condition{db.ByUUID(op.UUID)}
	if op.Kind == mirror.Delete {
		return ovsdb.Operation{Op: ovsdb.OperationDelete, Table: db.TableMACBinding, Where: where}
	}
	row := ovsdb.Row{"timestamp": op.Timestamp}
	if op.Kind == mirror.Refresh {
		where = append(where, db.Equal("timestamp", op.Previous))
	} else {
		row["mac"] = op.MAC
		row["datapath"] = ovsdb.UUID{GoUUID: op.Datapath}
	}
	if op.Kind == mirror.Insert {
		row["logical_port"] = op.Port
		row["ip"] = op.IP.String()
		return ovsdb.Operation{Op: ovsdb.OperationInsert, Table: db.TableMACBinding, UUID: db.BindingUUID(op.Port, op.IP.String()), Row: row}
	}
	return ovsdb.Operation{Op: ovsdb.OperationUpdate, Table: db.TableMACBinding, Row: row, Where: where}
}
