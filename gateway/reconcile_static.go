// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/gateway/topology"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
)

// staticReconciler maintains the Static_MAC_Binding rows of this node's gateway routers.
type staticReconciler struct {
	c    *Controller
	loop *loop

	// Only the goroutine of the static reconciler uses the following group of fields, so they need no lock.
	nodes          *static.NodeCache
	hadForeignRows map[string]bool            // router ports that have, or once had, Static_MAC_Binding rows that are not picot's
	wakeAt         time.Time                  // the time at which the method wake must make ovn-northd recompute; zero if nothing is due
	verified       map[string]*verifiedBridge // by the name of the bridge
	verifiedFor    *groups                    // the groups for which the method verify last read the learned bindings

	learnedChanged atomic.Bool // true if the southbound database has changed since the method verify last read it

	left atomic.Int64 // the number of picot's rows that another program has adopted
}

func newStaticReconciler(c *Controller) *staticReconciler {
	s := &staticReconciler{c: c, nodes: static.NewNodeCache(c.cfg.Node), hadForeignRows: map[string]bool{},
		verified: map[string]*verifiedBridge{}}
	s.loop = newLoop(resyncInterval, s.reconcile)
	if c.cfg.DisableUDNARPNDPFlood {
		s.loop.between = s.verify
	}
	return s
}

func (s *staticReconciler) reconcile(ctx context.Context, _ bool) error {
	c := s.c
	began := s.loop.takeFirstKick()
	g, sess := c.groups.Load(), c.nb.Session()
	if sess == nil {
		return nil
	}
	in := c.inputs.Load()
	// Ignore errors about malformed Nodes, because the topology reconciler reports the same errors.
	s.nodes.SetNodes(in.Nodes)
	rows, record := staticRows(sess, c.cfg.Node)
	plan := static.Input{Rows: rows, IPv4: c.cfg.IPv4, IPv6: c.cfg.IPv6}
	plan.Ports = s.ports(g, in, plan.Rows, routerPorts(sess))
	ops := s.withhold(g, plan, static.Plan(plan))
	c.health.set("static bindings in the way", obstacleFinding(static.Obstacles(plan)))
	// Delete obsolete Static_MAC_Binding rows before updating or inserting any.
	i := slices.IndexFunc(ops, func(op static.Op) bool { return op.Kind != static.Delete })
	if i < 0 {
		i = len(ops)
	}
	refused, err := s.write(ctx, sess, ops[:i], &plan)
	if err == nil {
		err = record.update(ctx, sess, plan.Rows, ops[i:])
		if errors.Is(err, db.ErrRejected) { // the routers need their rows more than a backup needs the record
			refused = errors.Join(refused, err)
			err = nil
		}
	}
	if err == nil {
		var more error
		more, err = s.write(ctx, sess, ops[i:], &plan)
		refused = errors.Join(refused, more)
	}
	held := static.Held(plan.Rows)
	s.share(g, plan.Rows, held)
	s.notify(held)
	c.health.set("static", writeRefused(db.Northbound, refused))
	if err != nil {
		return err
	}
	if err := s.wake(ctx, sess, plan.Ports, len(ops) > 0); err != nil {
		return err
	}
	if len(ops) > 0 && !began.IsZero() {
		c.counters.staticLag.record(time.Since(began))
	}
	return refused
}

// beingDeleted returns the router ports that ovn-kubernetes is about to delete, so that picot can remove its
// rows from them early. ovn-kubernetes has its own Static_MAC_Binding rows on each router, for its masquerade
// addresses. It removes them just before it deletes the router. So a port counts as being deleted if it once
// had rows that are not picot's, and now has none.
func (s *staticReconciler) beingDeleted(rows []static.Row) map[string]bool {
	now := map[string]bool{}
	for _, r := range rows {
		if !r.Ours {
			now[r.Port] = true
		}
	}
	out := map[string]bool{}
	for p := range s.hadForeignRows {
		if !now[p] {
			out[p] = true
		}
	}
	maps.Copy(s.hadForeignRows, now)
	return out
}

const wakeDelay = 300 * time.Millisecond

// wake makes ovn-northd recompute shortly after picot has removed the Static_MAC_Binding rows of a
// deleted router. To do so, it inserts and deletes a row for a port that does not exist.
//
// The rows of a deleted router can make a transaction of ovn-northd fail. ovn-northd then retries only after
// the next database change, and it overlooks a removal that happens during the failing transaction.
func (s *staticReconciler) wake(ctx context.Context, sess *db.Session, ports []static.Port, wrote bool) error {
	if wrote && slices.ContainsFunc(ports, func(p static.Port) bool { return p.Role == static.Gone }) {
		s.wakeAt = time.Now().Add(wakeDelay)
		time.AfterFunc(wakeDelay, s.loop.kick)
		return nil
	}
	if s.wakeAt.IsZero() || time.Now().Before(s.wakeAt) {
		return nil
	}
	row := static.Op{Kind: static.Insert, Port: wakePort, IP: "0.0.0.0", MAC: "00:00:00:00:00:00"}
	res, err := sess.Transact(ctx, nbOperation(row))
	if err != nil {
		return err
	}
	row.Kind = static.Delete
	row.UUID = res[0].UUID.GoUUID
	if _, err := sess.Transact(ctx, nbOperation(row)); err != nil {
		return err
	}
	s.wakeAt = time.Time{}
	return nil
}

// ports returns the role of each router port. The role determines which rows of OVN's
// Static_MAC_Binding table the port gets. A router that has no patch port on a bridge is left out, so its
// rows stay unchanged.
func (s *staticReconciler) ports(g *groups, in *Inputs, rows []static.Row, live map[string]bool) []static.Port {
	gate, going := s.c.cfg.DisableUDNARPNDPFlood, s.beingDeleted(rows)
	var out []static.Port
	done := map[string]bool{}
	for _, r := range rows {
		role := static.Empty
		// Do not treat wakePort as a deleted router port. After picot removes the Static_MAC_Binding rows of
		// a deleted port, it makes northd recompute by briefly inserting a dummy row for wakePort. If other
		// nodes cleaned up that row in the same way, they would keep triggering each other forever.
		if !live[r.Port] && r.Port != wakePort {
			role = static.Gone
		}
		unwanted := (!gate && g != nil) || !live[r.Port]
		if r.Ours && !done[r.Port] && s.isLocalPort(r.Port) && unwanted {
			done[r.Port] = true
			out = append(out, static.Port{Name: r.Port, Role: role})
		}
	}
	if g == nil || !gate {
		return out
	}
	for _, t := range g.Groups {
		addresses := s.addresses(t, in, rows)
		add := func(m topology.Member, role static.Role) {
			if g.foreign[t.Bridge] && role == static.Follower {
				role = static.Source // this role adds no rows, and the method withhold drops its updates and deletions
			}
			if g.foreign[t.Bridge] && !t.Default {
				role = static.Empty // see adoptedPorts
			}
			if !g.useStatic || m.Deleting || going[m.Port] {
				role = static.Empty
			}
			if !in.Synced && role == static.Follower {
				role = static.Source // this role only removes the rows that ARP or NDP has contradicted
			}
			if live[m.Port] {
				out = append(out, static.Port{Name: m.Port, Role: role, Networks: m.Networks, Addresses: addresses})
			}
		}
		if t.Source != nil && t.Default {
			add(*t.Source, static.Empty)
		} else if t.Source != nil {
			add(*t.Source, static.Source)
		}
		for _, f := range t.Followers {
			add(f, static.Follower)
		}
	}
	return out
}

// staticRows returns all static bindings, and the node's record of them.
func staticRows(s *db.Session, node string) (rows []static.Row, record staticRecord) {
	var cached map[string]*db.StaticMACBinding
	s.Snapshot(func() {
		cached = db.Rows[db.StaticMACBinding](s, db.TableStaticMACBinding)
		record = readRecord(s, node)
	})
	rows = make([]static.Row, 0, len(cached))
	for _, r := range cached {
		row := static.Row{UUID: r.UUID, Port: r.LogicalPort, IP: r.IP, MAC: r.MAC, Override: r.Override}
		row.Ours = record.owns(row)
		rows = append(rows, row)
	}
	return rows, record
}

// obstacleFinding reports the rows that keep routers from another node, and that picot may not correct.
func obstacleFinding(rows []static.Row) finding.List {
	if len(rows) == 0 {
		return nil
	}
	r := rows[0]
	return finding.List{{
		Code: finding.GatewayBindingOutdated, Object: database(db.Northbound), Severity: finding.Problem,
		Cause:  fmt.Sprintf("picot does not own the static binding of %s on %s, whose MAC is not that of its node (%d in all)", r.IP, r.Port, len(rows)),
		Remedy: "run " + deleteCommand(r.Port, r.IP) + ", and picot writes the right one",
	}}
}

// deleteCommand returns the command with which an administrator deletes a static binding.
func deleteCommand(port, ip string) string {
	return "ovn-nbctl static-mac-binding-del " + usertext.Shell(port) + " " + usertext.Shell(ip)
}

// notify tells the mirror reconciler which addresses have a Static_MAC_Binding row. The mirror
// reconciler need not copy MAC_Binding rows for these addresses.
func (s *staticReconciler) notify(held map[string]map[netip.Addr]bool) {
	if old := s.c.staticAddrs.Swap(&held); old == nil || !reflect.DeepEqual(*old, held) {
		s.c.mirror.loop.kick()
	}
}

// write applies ops to the Static_MAC_Binding table of the northbound database, and records the successful
// ones in plan.Rows. The result "refused" holds the errors of the operations that the database rejected. The
// caller must retry those later.
func (s *staticReconciler) write(ctx context.Context, sess *db.Session, ops []static.Op, plan *static.Input) (refused, err error) {
	outcomes, err := sess.Batch(ctx, len(ops), batchSize, func(i int) (ovsdb.Operation, bool) { return nbOperation(ops[i]), true })
	var errs []error
	deleted := map[string]bool{}
	for i, o := range outcomes {
		switch {
		case o.Err != nil:
			s.c.counters.Refused.Add(1)
			errs = append(errs, o.Err)
		case o.Done:
			s.c.counters.StaticWrites[ops[i].Kind].Add(1)
			switch ops[i].Kind {
			case static.Delete:
				deleted[ops[i].UUID] = true
			case static.Insert:
				plan.Rows = append(plan.Rows, static.Row{Port: ops[i].Port, IP: ops[i].IP})
			}
		}
	}
	if len(deleted) > 0 {
		plan.Rows = slices.DeleteFunc(plan.Rows, func(r static.Row) bool { return deleted[r.UUID] })
	}
	return errors.Join(errs[:min(len(errs), 3)]...), err
}

func nbOperation(op static.Op) ovsdb.Operation {
	o := ovsdb.Operation{Table: db.TableStaticMACBinding}
	if op.Kind != static.Insert {
		o.Where = []ovsdb.Condition{db.ByUUID(op.UUID)}
	}
	switch op.Kind {
	case static.Delete:
		o.Op = ovsdb.OperationDelete
	case static.Update:
		o.Op = ovsdb.OperationUpdate
		o.Row = ovsdb.Row{"mac": op.MAC, "override_dynamic_mac": true}
	case static.Insert:
		o.Op = ovsdb.OperationInsert
		o.UUID = db.BindingUUID(op.Port, op.IP)
		o.Row = ovsdb.Row{"logical_port": op.Port, "ip": op.IP, "mac": op.MAC, "override_dynamic_mac": true}
	}
	return o
}
