// SPDX-License-Identifier: Apache-2.0

package mirror

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/retry"
)

// binding is a valid MAC_Binding row of a source.
type binding struct {
	ip        netip.Addr
	mac, uuid string
	timestamp int64
}

// maxRoutine limits the refreshes and deletions that one call of Plan returns, and the rows that one call of
// Expiring returns. The database handles that many in about 0.1 s, so a new MAC address does not wait long
// behind them.
const maxRoutine = 2500

// plan collects the result of one call of Plan.
type plan struct {
	*Mirror
	in      *Input
	now     int64 // in.Now in milliseconds since 1970
	ops     []Op
	routine int   // the number of refreshes and deletions in ops
	next    int64 // Totals.Next in milliseconds since 1970, or 0
}

// Plan returns the database writes that bring the copied MAC bindings up to date. They are ordered by group,
// address and router port, so that all copies of one binding are adjacent. Plan skips router ports for which
// Load has not been called. It may leave refreshes and deletions to the next call; Totals.Next is then in.Now.
func (m *Mirror) Plan(in Input) []Op {
	p := plan{Mirror: m, in: &in, now: max(in.Now.UnixMilli(), 1)}
	bySource := m.bindings(in)
	m.totals = Totals{Retrying: len(m.failed)}
	for _, g := range in.Groups {
		bs := bySource[g.Source]
		first := len(p.ops)
		for _, f := range g.Followers {
			if p.follower(f, bs) < len(m.rows[f]) {
				p.orphans(g.Source, f, bs)
			}
		}
		// The loop above produced the database writes router by router, which is faster because of the CPU
		// cache. Sort the writes by IP address, so that all copies of one MAC binding are written together.
		slices.SortStableFunc(p.ops[first:], func(a, b Op) int { return a.IP.Compare(b.IP) })
		for _, b := range bs {
			if at, _, ok := m.nextCheck(g, b); ok {
				p.wake(at)
			}
		}
	}
	if p.next != 0 {
		m.totals.Next = time.UnixMilli(p.next)
	}
	return p.ops
}

// wake notes that Plan has more to do at the given time, in milliseconds since 1970.
func (p *plan) wake(at int64) {
	at = max(at, p.now)
	if p.next == 0 || at < p.next {
		p.next = at
	}
}

// put adds a write to the plan, unless the write must wait for its retry or for the next call of Plan.
func (p *plan) put(op Op) {
	if f, ok := p.failed[Key{op.Port, op.IP}]; ok && p.in.Now.Before(f.again) {
		return
	}
	if op.Kind == Refresh || op.Kind == Delete {
		if p.routine == maxRoutine {
			p.wake(p.now)
			return
		}
		p.routine++
	}
	p.ops = append(p.ops, op)
}

// follower plans the writes that copy the bindings to one router port. It returns for how many of the
// bindings the port already has a row.
func (p *plan) follower(port string, bs []binding) (found int) {
	path, fixed := p.in.Datapath(port), p.in.static(port)
	mine, known := p.rows[port]
	if path == "" || !known {
		return 0
	}
	for _, b := range bs {
		have, exists := mine[b.ip]
		if exists {
			found++
		}
		if !fixed[b.ip] {
			p.totals.Desired++
		}
		switch {
		case fixed[b.ip] && exists && p.in.Ours(have.uuid):
			p.put(Op{Kind: Delete, Port: port, IP: b.ip, UUID: have.uuid})
			continue
		case fixed[b.ip] && (!exists || have.mac == b.mac):
			// A row that the router learned itself is corrected even under a static binding. The router uses it
			// if the static binding lacks override_dynamic_mac, or is removed.
			continue
		case exists && have.mac == b.mac && have.datapath == path:
			p.refresh(port, b, have)
			continue
		}
		op := Op{Kind: Insert, Port: port, IP: b.ip, MAC: b.mac, Datapath: path, Timestamp: b.timestamp}
		if exists {
			op.Kind = Change
			op.UUID = have.uuid
		}
		p.put(op)
	}
	return found
}

// refresh plans to give a follower's copy the timestamp of the binding b, if that is newer and the cooldown has passed.
func (p *plan) refresh(port string, b binding, have row) {
	if b.timestamp > have.timestamp && p.now-have.timestamp >= p.cooldown.Milliseconds() {
		p.put(Op{Kind: Refresh, Port: port, IP: b.ip, MAC: b.mac, UUID: have.uuid, Timestamp: b.timestamp, Previous: have.timestamp})
	}
}

// orphans plans the deletion of a follower's rows for addresses that the source has no row for. The source
// ignores announcements for such an address, so the follower would never get the neighbour's new MAC address.
// Without the row the follower asks for the address again, and the source learns it from the answer.
func (p *plan) orphans(source, port string, bs []binding) {
	if p.in.Datapath(source) == "" {
		// The source router was deleted together with its rows. One of the followers will take its place, and
		// needs its own rows for that.
		return
	}
	fixed, fixedAtSource := p.in.static(port), p.in.static(source)
	for ip, have := range p.rows[port] {
		_, copied := slices.BinarySearchFunc(bs, ip, func(b binding, ip netip.Addr) int { return b.ip.Compare(ip) })
		switch {
		case copied:
		case p.in.Skip(source, ip, have.mac):
			// picot does not manage this row. Remove it from the cache, so that later calls need not check it again.
			delete(p.rows[port], ip)
		case fixed[ip] && !p.in.Ours(have.uuid), fixedAtSource[ip] && !fixed[ip]:
			// Keep the row. A follower with a static binding needs no announcements, and a source with a static
			// binding accepts them.
		default:
			p.put(Op{Kind: Delete, Port: port, IP: ip, UUID: have.uuid})
		}
	}
}

// bindings returns the MAC bindings that must be copied. The map's key is the router port that learned them,
// and each list is sorted by IP address. It leaves out the rows that are invalid or that in.Skip excludes.
func (m *Mirror) bindings(in Input) map[string][]binding {
	out := make(map[string][]binding, len(in.Groups))
	for _, g := range in.Groups {
		out[g.Source] = nil
	}
	for _, r := range in.Sources {
		bs, ok := out[r.Port]
		if !ok {
			continue
		}
		ip, okIP := parseIP(r.IP)
		mac, err := packet.ParseMAC(r.MAC)
		// A multicast MAC address is valid here: clustered firewalls and load balancers answer ARP with one.
		if !okIP || err != nil || mac.IsZero() || in.Skip(r.Port, ip, mac.String()) {
			continue
		}
		out[r.Port] = append(bs, binding{ip, mac.String(), r.UUID, r.Timestamp})
	}
	for src, bs := range out {
		slices.SortFunc(bs, func(a, b binding) int {
			return cmp.Or(a.ip.Compare(b.ip), cmp.Compare(b.timestamp, a.timestamp))
		})
		// If a router has two MAC_Binding rows that spell the same IP address differently, keep the newer
		// row.
		out[src] = slices.CompactFunc(bs, func(a, b binding) bool { return a.ip == b.ip })
	}
	return out
}

// Done records the database's answer to a write that the last Plan returned. If a Change matched no row, the
// next Plan inserts the row instead. If a Refresh matched no row, the caller must read the row and pass it to
// Check. If the database rejected the write, Plan repeats it with backoff.
func (m *Mirror) Done(at time.Time, op Op, r Result) {
	k := Key{op.Port, op.IP}
	mine, known := m.rows[op.Port]
	switch {
	case !known:
		return
	case r.Err != nil:
		f := m.failed[k]
		f.count++
		f.again = at.Add(retry.Backoff{Min: retryMin, Max: retryMax}.Delay(f.count))
		m.failed[k] = f
		return
	case op.Kind == Insert:
		mine[op.IP] = row{uuid: r.UUID, mac: op.MAC, datapath: op.Datapath, timestamp: op.Timestamp, written: true}
	case r.Count == 0 && op.Kind == Refresh:
		// The row is gone, or ovn-controller has refreshed it. Only a read can tell.
	case r.Count == 0 || op.Kind == Delete:
		delete(mine, op.IP)
	default:
		have := mine[op.IP]
		have.mac = op.MAC
		have.timestamp = op.Timestamp
		have.written = true
		if op.Kind == Change {
			have.datapath = op.Datapath
		}
		mine[op.IP] = have
	}
	delete(m.failed, k)
}

// GroupTotals holds the statistics of the routers of one bridge.
type GroupTotals struct {
	Bindings int // the number of MAC bindings that are copied from one router of the bridge to the others
	Lacking  int // the number of copies of MAC bindings that are still missing or have the wrong MAC address
}

// GroupTotals returns statistics for each group of routers in in.Groups. The map's key is the group's Source
// port.
func (m *Mirror) GroupTotals(in Input) map[string]GroupTotals {
	bySource := m.bindings(in)
	out := make(map[string]GroupTotals, len(in.Groups))
	for _, g := range in.Groups {
		t := GroupTotals{Bindings: len(bySource[g.Source])}
		for _, f := range g.Followers {
			mine, fixed := m.rows[f], in.static(f)
			for _, b := range bySource[g.Source] {
				if have, ok := mine[b.ip]; !fixed[b.ip] && (!ok || have.mac != b.mac) {
					t.Lacking++
				}
			}
		}
		out[g.Source] = t
	}
	return out
}
