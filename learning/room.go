// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"cmp"
	"maps"
	"slices"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A guest that runs short-lived containers fills its port's limit of MACs, or a MAC's limit of addresses, with hosts that
// have left. A switch would forget its oldest entry, and flood. picot does not flood, so it forgets only a host that no
// longer answers:
//
//	a new host near the limit ─► checks of the hosts that were seen longest ago ─► some are silent
//	a new host at the limit ─► waits ─► a silent host is deleted ─► the new host is learned
//
// A check is one round of an inquiry (inquiry.go) that starts no search. Checks begin before the limit is reached, so
// that a new host need not wait for a round. But a silent host keeps its binding until a new one needs the room.
//
// Each deletion counts against the port's rate of changes, and the new host waits until it is stored. So a flood of new
// hosts exceeds neither that rate nor the limit. A port that exceeds its limit of observations loses no host at all,
// because the workers may have missed the answers.

const (
	// A new host waits for room for roomWait. A port has at most maxWaiting observations that wait.
	roomWait   = 5 * second
	maxWaiting = 256
	// maxReserve is the largest number of silent hosts that are found in advance for one limit.
	maxReserve = 64
	// recheckPause is the minimum time between two checks of one host.
	recheckPause = 3 * second
	// silenceLasts is how long the result of a check holds if its host stays silent.
	silenceLasts = 30 * second
	// A port has checks for 100 addresses per second, after a burst of maxChecked. That keeps the answers within the
	// workers' limits.
	checkCost  = second / 100
	maxChecked = 256
	// roomPause is the minimum time between two passes over the bindings of a port. Each binding adds bindingPause, so
	// that a port with raised limits takes no more of the agent's time.
	roomPause, bindingPause = second / 50, second / 50_000
)

// shortage is the state of a port that has new hosts near or at a limit.
type shortage struct {
	due     int64          // the time of the next pass
	near    map[quota]bool // the limits near which hosts have arrived since the last pass
	waiting []waiter       // the oldest first
}

// waiter is the last observation of a host that a limit has refused.
type waiter struct {
	snoop.Observation
	since int64 // the time of the first refusal
}

// demand describes the new hosts that wait because of one limit.
type demand struct {
	keys  map[model.Key]bool
	since int64 // the earliest of their refusals
}

// reserveOf returns how many silent hosts are found in advance for a limit.
func reserveOf(limit int) int { return min(limit/4, maxReserve) }

func (c *Core) shortageOf(p *port) *shortage {
	s := c.shortages[p]
	if s == nil {
		s = &shortage{due: max(c.now.Mono, p.nextPass), near: map[quota]bool{}}
		c.shortages[p] = s
	}
	return s
}

// noteArrival is called for each new claim of port p. It schedules checks if the quota is nearly used up.
func (c *Core) noteArrival(p *port, n *model.Network, q quota) {
	if count, limit := c.usage(p, n, q); count > limit-reserveOf(limit) {
		c.shortageOf(p).near[q] = true
	}
}

// waitForRoom keeps an observation that a limit has refused, because its host may not send again.
func (c *Core) waitForRoom(p *port, n *model.Network, o *snoop.Observation) {
	s := c.shortageOf(p)
	w := waiter{Observation: *o, since: c.now.Mono}
	i := slices.IndexFunc(s.waiting, func(earlier waiter) bool {
		earlier.Time = o.Time
		return earlier.Observation == *o
	})
	if i >= 0 {
		w.since = s.waiting[i].since
		s.waiting = slices.Delete(s.waiting, i, i+1)
	} else if len(s.waiting) >= maxWaiting {
		if q, _, full := c.obstacle(p, n, &s.waiting[0].Observation); full {
			c.reportLimit(p, n, q, s.waiting[0].MAC)
		}
		s.waiting = s.waiting[1:]
	}
	s.waiting = append(s.waiting, w)
}

// obstacle returns the quota that has no room for the host of o, and the key that needs the room. It returns false if
// there is none.
func (c *Core) obstacle(p *port, n *model.Network, o *snoop.Observation) (quota, model.Key, bool) {
	k := model.MACKey(n.Name, o.MAC)
	if _, static := c.staticHolder(k, c.entries[k]); !static && c.atMACLimit(p, n, c.entries[k]) {
		return allMACs(), k, true
	}
	k = model.IPKey(n.Name, o.IP)
	return quota(o.MAC), k, n.Contains(o.IP.Addr()) && c.atAddressLimit(p, n, c.entries[k], o.MAC)
}

// nextPass returns the time at which relieveShortages is due, or 0.
func (c *Core) nextPass() (at int64) {
	for _, s := range c.shortages {
		at = earliest(at, s.due)
	}
	return at
}

// relieveShortages runs the passes that are due.
func (c *Core) relieveShortages() {
	var due []*port
	for p, s := range c.shortages {
		if s.due <= c.now.Mono {
			due = append(due, p)
		}
	}
	slices.SortFunc(due, func(a, b *port) int { return cmp.Compare(a.ID, b.ID) })
	for _, p := range due {
		s := c.shortages[p]
		delete(c.shortages, p)
		p.nextPass = c.now.Mono + roomPause + int64(len(c.held[p.Endpoint]))*bindingPause
		if ep := c.endpoints[p.Endpoint]; p.Up && ep != nil && c.networks[ep.Network] != nil {
			c.relieve(p, c.networks[ep.Network], s)
		}
	}
}

// relieve learns the waiting hosts of port p that have room now, and makes room for the others.
func (c *Core) relieve(p *port, n *model.Network, s *shortage) {
	demands := c.admitWaiting(p, n, s.waiting)
	// The workers report their excess once a second.
	if !c.open || (p.rateExceeded != 0 && c.now.Mono-p.rateExceeded < 2*second) {
		return
	}
	holders := map[quota][]*entry{}
	for e := range c.held[p.Endpoint] {
		q := quota(e.chargedMAC)
		if (s.near[q] || demands[q].keys != nil) && e.charged == p.ID && e.want.class == arpnd.None && c.movable(e) {
			holders[q] = append(holders[q], e)
		}
	}
	byMAC := func(a, b quota) int { return slices.Compare(a[:], b[:]) }
	for _, q := range slices.SortedFunc(maps.Keys(holders), byMAC) {
		c.makeRoom(p, n, q, holders[q], demands[q])
	}
}

// admitWaiting learns from the waiting observations for which port p has room, the newest first. The others keep
// waiting until their time is over, and admitWaiting returns what they need.
func (c *Core) admitWaiting(p *port, n *model.Network, waiting []waiter) map[quota]demand {
	demands := map[quota]demand{}
	var rest []waiter
	admitted := false
	for _, w := range slices.Backward(waiting) {
		q, k, full := c.obstacle(p, n, &w.Observation)
		expired := c.now.Mono-w.Time >= roomWait
		if full && (expired || c.now.Mono-w.since >= roomWait) {
			c.reportLimit(p, n, q, w.MAC)
		}
		switch {
		case expired, c.overtaken(p, n, &w.Observation):
		case full:
			d := demands[q]
			if d.keys == nil {
				d = demand{keys: map[model.Key]bool{}, since: w.since}
			}
			d.keys[k] = true
			d.since = min(d.since, w.since)
			demands[q] = d
			rest = append(rest, w)
		case !c.hasChangesLeft(p, n):
			rest = append(rest, w)
		default:
			c.learnFrom(w.Observation)
			admitted = true
		}
	}
	if len(rest) > 0 {
		slices.Reverse(rest)
		s := c.shortageOf(p)
		s.waiting = append(rest, s.waiting...)
	} else if admitted {
		p.macsLimited = false
		p.limitedMAC = packet.MAC{}
	}
	return demands
}

// overtaken reports whether another host has claimed the MAC or the address of o since that frame. The latest claim wins.
func (c *Core) overtaken(p *port, n *model.Network, o *snoop.Observation) bool {
	lost := func(e *entry, mac packet.MAC) bool {
		return e != nil && (e.charged != p.ID || e.chargedMAC != mac) && max(e.since, e.want.at, e.seen) > o.Time
	}
	return lost(c.entries[model.MACKey(n.Name, o.MAC)], packet.MAC{}) ||
		(o.IP != packet.IP{} && lost(c.entries[model.IPKey(n.Name, o.IP)], o.MAC))
}

// makeRoom deletes as many silent holders of the quota q as the demand d needs, and checks further ones.
func (c *Core) makeRoom(p *port, n *model.Network, q quota, holders []*entry, d demand) {
	count, limit := c.usage(p, n, q)
	missing := 0
	if len(d.keys) > 0 {
		missing = count + len(d.keys) - limit
	}
	slices.SortFunc(holders, func(a, b *entry) int {
		if byAge := cmp.Compare(max(a.seen, a.checked), max(b.seen, b.checked)); byAge != 0 {
			return byAge
		}
		return compareEntries(a, b)
	})
	var silent, unchecked, withoutAddress []*entry
	checking := 0
	for _, e := range holders {
		switch {
		case e.yields || e.inFlight.Op == model.OpDelete:
			missing--
		case e.inquiry != nil && e.inquiry.forRoom:
			checking++
		case c.hasLeft(e, p) && c.addressesToCheck(e) == 0:
			withoutAddress = append(withoutAddress, e)
		case c.hasLeft(e, p):
			silent = append(silent, e)
		default:
			unchecked = append(unchecked, e)
		}
	}
	for _, e := range unchecked {
		if len(silent)+checking >= missing+reserveOf(limit) {
			break
		}
		if c.startCheck(e, p) {
			checking++
		}
	}
	// A MAC that cannot be probed may belong to a quiet host, so it is the last resort.
	if checking == 0 || c.now.Mono-d.since >= roomWait/2 {
		silent = append(silent, withoutAddress...)
	}
	for _, e := range silent[:min(max(missing, 0), len(silent))] {
		if !c.takeChanges(p, n, 1+len(c.bound[e.key])) {
			return
		}
		e.yields = true
		c.reconcile(e)
	}
}

// addressesToCheck returns the number of addresses for which a check probes the host of e.
func (c *Core) addressesToCheck(e *entry) int {
	if e.key.IsNeighbor() || (len(c.bound[e.key]) == 0 && e.lastIP != packet.IP{}) {
		return 1
	}
	return len(c.bound[e.key])
}

// startCheck begins a check of the host of e on port p, and reports whether it could.
func (c *Core) startCheck(e *entry, p *port) bool {
	addresses := c.addressesToCheck(e)
	inRound := e.inquiry != nil && (e.inquiry.probes > 0 || e.inquiry.doubt != 0)
	tooSoon := e.checked != 0 && c.now.Mono-e.checked < recheckPause
	if addresses == 0 || addresses > maxChecked || inRound || tooSoon {
		return false
	}
	if !p.checks.take(c.now.Mono, int64(addresses)*checkCost, maxChecked*checkCost) {
		return false
	}
	q := c.inquiryOf(e)
	q.forRoom = true
	q.doubt = doubtPause
	q.doubted = c.now.Mono
	e.checked = c.now.Mono
	c.reconcile(e)
	return true
}

// hasLeft reports whether the host of e, on port p, has been silent since a recent check began. A MAC that cannot be
// probed must have been silent for Options.ReReport. The workers may know of a later frame.
func (c *Core) hasLeft(e *entry, p *port) bool {
	since := c.now.Mono - c.opt.ReReport.Nanoseconds()
	if c.addressesToCheck(e) > 0 {
		if e.silentSince == 0 || c.now.Mono-e.silentSince > silenceLasts {
			return false
		}
		since = e.silentSince
	}
	return e.seen < since && p.rateExceeded < since
}

// deleteAddressesOf makes the addresses follow the MAC f, which has just been deleted to make room.
func (c *Core) deleteAddressesOf(f *entry) {
	for _, ip := range sortedIPs(c.bound[f.key]) {
		if e := c.entries[model.IPKey(f.key.Network, ip)]; e.b.Node == c.node && e.b.Endpoint == f.b.Endpoint {
			c.local(e).yields = true
			e.silentSince = f.silentSince
			c.reconcile(e)
		}
	}
}
