// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	"picot.dev/picot/gateway/mirror"
	db "picot.dev/picot/gateway/ovsdb"
)

// picot copies MAC_Binding rows from one gateway router to the others. Its database monitor covers only the
// original rows, so it needs queries to see the copies. It queries them by UUID, a few at a time. Any other
// query scans the whole table and blocks the server's other clients, so it is made only for a follower that is
// new in the database session, or after a rejected write.
//
// A monitor of all routers would need a new session for each new network, or the bindings of the whole cluster.

// rowsPerRead is how many rows one transaction reads. It keeps the server busy for less than 1 ms.
const rowsPerRead = 50

// load reads the followers' MAC_Binding rows into the cache. A follower is a router that gets copies of
// another router's rows. For a new follower, load reads the rows of all addresses that are copied. For a
// known follower, it reads only the rows of addresses whose source row is new or will soon expire.
func (m *mirrorReconciler) load(ctx context.Context, s *db.Session, in mirror.Input) error {
	appeared := m.mirror.Appeared(in)
	keep := map[string]bool{}
	for _, w := range m.wanted {
		for _, f := range w.Followers {
			keep[f] = true
		}
	}
	m.mirror.Retain(keep)
	maps.DeleteFunc(m.scanned, func(port string, _ bool) bool { return !m.mirror.Known(port) })
	for _, w := range m.wanted {
		ips := slices.DeleteFunc(slices.Clone(appeared), func(ip netip.Addr) bool { return !slices.Contains(w.IPs, ip) })
		for _, f := range w.Followers {
			if !m.mirror.Known(f) {
				if err := m.loadFollower(ctx, s, f, w.IPs, in.Static(f)); err != nil {
					return err
				}
				continue
			}
			// The cache may still list expired MAC_Binding rows for the newly learned addresses, so read
			// those rows from the database again. A row that is not in the cache is not read; it is simply
			// inserted later.
			there := slices.DeleteFunc(slices.Clone(ips), func(ip netip.Addr) bool { return m.mirror.UUID(mirror.Key{Port: f, IP: ip}) == "" })
			if _, err := m.check(ctx, s, keysOf(f, there)); err != nil {
				return err
			}
		}
	}
	if err := m.scan(ctx, s, in); err != nil {
		return err
	}
	_, err := m.check(ctx, s, m.mirror.Expiring(in))
	return err
}

// scanTime is how long one run of the reconciler may spend on scans for rows that picot does not know.
const scanTime = 100 * time.Millisecond

// scan adds the followers' rows that are missing from the cache. The source may no longer have these rows: a
// follower learned them before picot started, or their original expired while picot was not connected. Many
// scans take several runs of the reconciler, so that new bindings need not wait for them.
func (m *mirrorReconciler) scan(ctx context.Context, s *db.Session, in mirror.Input) error {
	for _, g := range in.Groups {
		if err := m.queueScans(ctx, s, in, g); err != nil {
			return err
		}
	}
	for began := time.Now(); len(m.scans) > 0; m.scans = m.scans[1:] {
		if time.Since(began) > scanTime {
			m.loop.kick()
			return nil
		}
		rows, err := selected(ctx, s, selectBindings(m.scans[0]))
		if err != nil {
			return err
		}
		m.mirror.Add(rows)
	}
	return nil
}

// queueScans queues the scans that find all rows of a group's new followers. One scan per follower would keep
// the server busy for minutes on a large bridge. So queueScans first lists the table's addresses, and needs
// one scan for each address that the cache lacks at some follower. There are usually few of those.
func (m *mirrorReconciler) queueScans(ctx context.Context, s *db.Session, in mirror.Input, g mirror.Group) error {
	var ports []string
	var byPort, byIP, notSource []ovsdb.Condition
	for _, f := range g.Followers {
		if !m.scanned[f] {
			m.scanned[f] = true
			ports = append(ports, f)
			byPort = append(byPort, db.Equal("logical_port", f))
		}
	}
	if len(ports) < 2 {
		m.scans = append(m.scans, byPort...)
		return nil
	}
	for _, g := range in.Groups {
		notSource = append(notSource, ovsdb.NewCondition("logical_port", ovsdb.ConditionNotEqual, g.Source))
	}
	// Without the column _uuid, the server returns each address only once (RFC 7047 section 5.2.2).
	addresses, err := selected(ctx, s, ovsdb.Operation{Op: ovsdb.OperationSelect, Table: db.TableMACBinding, Where: notSource, Columns: []string{"ip"}})
	if err != nil {
		return err
	}
	for _, r := range addresses {
		ip, err := netip.ParseAddr(r.IP)
		if err == nil && slices.ContainsFunc(ports, func(p string) bool { return m.mirror.UUID(mirror.Key{Port: p, IP: ip}) == "" }) {
			byIP = append(byIP, db.Equal("ip", r.IP))
		}
	}
	if len(byIP) < len(byPort) {
		m.scans = append(m.scans, byIP...)
	} else {
		m.scans = append(m.scans, byPort...)
	}
	return nil
}

func keysOf(port string, ips []netip.Addr) []mirror.Key {
	keys := make([]mirror.Key, len(ips))
	for i, ip := range ips {
		keys[i] = mirror.Key{Port: port, IP: ip}
	}
	return keys
}

// loadFollower loads the MAC_Binding rows of a router port into the cache. It runs before picot first copies
// bindings to that port in a database session.
//
// It first looks up the rows that picot inserted earlier, which is cheap because their UUIDs are predictable.
// If it finds none, it scans the table for rows that the router has learned itself. These scans cost little
// in total: they happen while the table is still small, or for a single new router.
func (m *mirrorReconciler) loadFollower(ctx context.Context, s *db.Session, port string, ips []netip.Addr, fixed map[netip.Addr]bool) error {
	m.mirror.Load([]string{port}, nil)
	copied := slices.DeleteFunc(slices.Clone(ips), func(ip netip.Addr) bool { return fixed[ip] })
	for some := range slices.Chunk(copied, rowsPerRead) {
		found, err := m.check(ctx, s, keysOf(port, some))
		if err != nil {
			return err
		}
		if !found {
			return m.read(ctx, s, []string{port})
		}
	}
	// An address may have got a Static_MAC_Binding row after picot copied a MAC_Binding row for it to this
	// router. Load such copies into the cache too, so that the reconciler deletes them.
	_, err := m.check(ctx, s, keysOf(port, slices.DeleteFunc(slices.Clone(ips), func(ip netip.Addr) bool { return !fixed[ip] })))
	return err
}

// check reads the given MAC_Binding rows from the database, by UUID. It updates the cache, and reports whether
// the rows differed from the cached ones.
func (m *mirrorReconciler) check(ctx context.Context, s *db.Session, keys []mirror.Key) (changed bool, err error) {
	for some := range slices.Chunk(keys, rowsPerRead) {
		ops := make([]ovsdb.Operation, len(some))
		for i, k := range some {
			id := m.mirror.UUID(k)
			if id == "" {
				id = db.BindingUUID(k.Port, k.IP.String())
			}
			ops[i] = selectBindings(db.ByUUID(id))
		}
		rows, err := selected(ctx, s, ops...)
		if err != nil {
			return false, err
		}
		changed = m.mirror.Check(some, rows) || changed
	}
	return changed, nil
}

// maxAuditRest limits the pause after a slow read. Such a read has mostly waited, for example while the server
// compacted its database, and must not suspend the audit for minutes.
const maxAuditRest = 2 * time.Second

// audit checks that a few of the MAC_Binding rows that picot copied are still unchanged in the database. If
// they have changed, it wakes the reconciler. It returns the delay until its next call. Successive calls
// cover all rows once per Config.Audit, or more slowly if that would take more than 1 % of the server's time.
func (m *mirrorReconciler) audit(ctx context.Context) time.Duration {
	s := m.c.sb.Session()
	if s == nil || s.ID != m.session {
		return m.c.cfg.Audit
	}
	keys, total := m.nextAudit()
	if total == 0 {
		return m.c.cfg.Audit
	}
	began := time.Now()
	if changed, err := m.check(ctx, s, keys); err != nil || changed {
		m.loop.kick()
	}
	return max(m.c.cfg.Audit/time.Duration(total)*time.Duration(len(keys)), min(100*time.Since(began), maxAuditRest))
}

// nextAudit returns the copies that audit reads next, and the number of all copies. It counts the copies by
// bridge, follower and address, and starts again after the last one.
func (m *mirrorReconciler) nextAudit() (keys []mirror.Key, total int) {
	for _, w := range m.wanted {
		first := total
		total += len(w.Followers) * len(w.IPs)
		for ; m.next < total && len(keys) < rowsPerRead; m.next++ {
			i := m.next - first
			keys = append(keys, mirror.Key{Port: w.Followers[i/len(w.IPs)], IP: w.IPs[i%len(w.IPs)]})
		}
	}
	if m.next >= total {
		m.next = 0
	}
	return keys, total
}

func selectBindings(where ...ovsdb.Condition) ovsdb.Operation {
	return ovsdb.Operation{Op: ovsdb.OperationSelect, Table: db.TableMACBinding, Where: where,
		Columns: []string{"_uuid", "logical_port", "ip", "mac", "timestamp", "datapath"}}
}

func selected(ctx context.Context, s *db.Session, ops ...ovsdb.Operation) ([]mirror.Row, error) {
	res, err := s.Transact(ctx, ops...)
	if err != nil {
		return nil, fmt.Errorf("read MAC_Binding: %w", err)
	}
	var rows []mirror.Row
	for _, r := range res {
		for _, row := range r.Rows {
			rows = append(rows, rowOf(row))
		}
	}
	return rows, nil
}

// reread reads the given rows into the cache after their inserts were rejected, because the routers had already
// learned the addresses themselves. Usually the rows are all for the next hop's address, on many router ports.
func (m *mirrorReconciler) reread(ctx context.Context, s *db.Session, keys []mirror.Key) error {
	byIP, byPort := map[netip.Addr][]mirror.Key{}, map[string]bool{}
	for _, k := range keys {
		byIP[k.IP] = append(byIP[k.IP], k)
		byPort[k.Port] = true
	}
	if len(byPort) <= len(byIP) {
		return m.read(ctx, s, slices.Sorted(maps.Keys(byPort)))
	}
	for ip, keys := range byIP {
		rows, err := selected(ctx, s, selectBindings(db.Equal("ip", ip.String())))
		if err != nil {
			return err
		}
		wanted := make(map[string]bool, len(keys))
		for _, k := range keys {
			wanted[k.Port] = true
		}
		m.mirror.Check(keys, slices.DeleteFunc(rows, func(r mirror.Row) bool { return !wanted[r.Port] }))
	}
	return nil
}

// read replaces the cached rows of the given router ports with the rows in the database. Each port costs one
// table scan.
func (m *mirrorReconciler) read(ctx context.Context, s *db.Session, ports []string) error {
	for _, p := range ports {
		rows, err := selected(ctx, s, selectBindings(db.Equal("logical_port", p)))
		if err != nil {
			return err
		}
		m.mirror.Load([]string{p}, rows)
		m.scanned[p] = true
	}
	return nil
}

func rowOf(r ovsdb.Row) mirror.Row {
	text := func(c string) string {
		s, _ := r[c].(string)
		return s
	}
	id := func(c string) string {
		u, _ := r[c].(ovsdb.UUID)
		return u.GoUUID
	}
	ts, _ := r["timestamp"].(float64)
	return mirror.Row{UUID: id("_uuid"), Port: text("logical_port"), IP: text("ip"), MAC: text("mac"),
		Datapath: id("datapath"), Timestamp: int64(ts)}
}
