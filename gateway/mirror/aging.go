// SPDX-License-Identifier: Apache-2.0

package mirror

// This file decides when timestamps are written. It relies on the following behaviour of OVN 25.03 and later
// (controller/mac-cache.c and northd/aging.c), where MaxAge is mac_binding_age_threshold:
//
//   - northd deletes a row whose timestamp is older than MaxAge.
//   - ovn-controller visits all rows once per period, which is 3/16 of MaxAge. It acts only on rows whose
//     timestamp is older than one period.
//   - It refreshes the timestamp if the router received an IP packet or an ARP reply from the neighbour within
//     MaxAge.
//   - Otherwise it broadcasts a probe if the router sent a packet to the neighbour within MaxAge, or if the row
//     was inserted within MaxAge.
//
// OVN 23.09 to 24.09 refreshes timestamps too. Older versions neither refresh nor probe.

const (
	// earlyRefreshes is how often in a row picot refreshes a copy before ovn-controller would probe it. Only
	// the source receives the answer to a probe, so without these refreshes a follower would repeat its probe
	// in every period. After the early refreshes picot pauses, and a follower that needs the row sends one
	// probe. Refreshes and pause take less than six periods together. Without picot, OVN probes every sixth or
	// seventh period, so picot finds a neighbour that silently changed its MAC address at least as soon.
	earlyRefreshes = 5

	// maxEarlyCopies is the largest number of copies on a bridge for which picot repeats the early refreshes
	// for ever. With the default MaxAge they cost 180 writes per second, or less than 1 % of the database
	// server's time. On a larger bridge a copy gets them only once, after it was inserted or changed.
	maxEarlyCopies = 10_000
)

// schedule determines when the copies of one group are refreshed. All times are in milliseconds.
type schedule struct {
	period int64 // the interval at which ovn-controller probes; 0 if it does not probe
	pause  int64 // the age at which a copy is refreshed if no early refresh is due
	large  bool  // true if ovn-controller probes and the group has more than maxEarlyCopies copies
}

func (m *Mirror) schedule(in *Input, g Group, bs []binding) schedule {
	s := schedule{pause: m.cooldown.Milliseconds()}
	if !g.Probes || g.MaxAge == 0 || len(g.Followers) == 0 {
		return s
	}
	// The followers have nearly the same static bindings, so one of them shows how many copies each needs.
	copies, fixed := 0, in.static(g.Followers[0])
	for _, b := range bs {
		if !fixed[b.ip] {
			copies++
		}
	}
	s.period, s.large = g.MaxAge.Milliseconds()*3/16, copies*len(g.Followers) > maxEarlyCopies
	// Pause for more than two periods, so that ovn-controller is certain to see a timestamp older than one period.
	if least := s.period * 17 / 8; !s.large || s.pause < least {
		s.pause = least
	}
	return s
}

// refresh returns when a follower's copy of the binding b is due for a refresh, and how many early refreshes
// follow that one. ok is false if the copy needs none until the source's row changes.
func (s schedule) refresh(now int64, b binding, have row) (at int64, early uint8, ok bool) {
	// ovn-controller refreshes the source's row at least every second period while the neighbour answers. If
	// that row is older, the followers must be free to probe and to refresh their own rows.
	if have.early > 0 && now-b.timestamp < s.period*5/2 {
		return have.timestamp + s.period*3/4, have.early - 1, s.period > 0
	}
	if !s.large {
		early = earlyRefreshes
	}
	return have.timestamp + s.pause, early, b.timestamp > have.timestamp
}

// check records that picot read the copies of a source's row. Both fields are milliseconds since 1970.
type check struct {
	at        int64
	timestamp int64 // the timestamp that the source's row had then
}

// nextCheck returns the next time, in milliseconds since 1970, at which picot reads the followers' copies of
// the binding b to see whether one of them is in use. The first check is cheap: it reads only the copies that
// were in use before. The later ones read all copies. ok is false if no check is left before b expires.
func (m *Mirror) nextCheck(g Group, b binding) (at int64, all, ok bool) {
	if g.MaxAge == 0 {
		return 0, false, false
	}
	last := m.checked[Key{g.Source, b.ip}]
	for i, sixteenths := range [...]int64{8, 12, 15} {
		if at := b.timestamp + g.MaxAge.Milliseconds()*sixteenths/16; at > last.at || last.timestamp != b.timestamp {
			return at, i > 0, true
		}
	}
	return 0, false, false
}

// Expiring returns the followers' rows for the addresses whose row at the source will soon expire. The caller
// must read these rows from the database, pass them to Check, and then call Renew with the same input.
func (m *Mirror) Expiring(in Input) []Key {
	now := in.Now.UnixMilli()
	bySource := m.bindings(in)
	checked := map[Key]check{}
	var keys []Key
	for _, g := range in.Groups {
		for _, b := range bySource[g.Source] {
			k := Key{g.Source, b.ip}
			checked[k] = m.checked[k]
			at, all, ok := m.nextCheck(g, b)
			if !ok || at > now || len(keys) >= maxRoutine {
				continue
			}
			// If the first check is so late that the second is due as well, read all copies now.
			all = all || now-at >= g.MaxAge.Milliseconds()/4
			checked[k] = check{at: now, timestamp: b.timestamp}
			for _, f := range g.Followers {
				if have, exists := m.rows[f][b.ip]; exists && (all || !have.written) {
					keys = append(keys, Key{f, b.ip})
				}
			}
		}
	}
	m.checked = checked
	return keys
}

// Renew returns the writes that keep a source's row from expiring while a follower uses its own row for the
// same address. Each write gives the source's row the newest timestamp that ovn-controller wrote at a
// follower. The row thus expires when that follower's row would expire without picot. Timestamps that this
// process wrote do not count, so rows cannot keep each other alive.
func (m *Mirror) Renew(in Input) []Op {
	bySource := m.bindings(in)
	var ops []Op
	for _, g := range in.Groups {
		for _, b := range bySource[g.Source] {
			if m.checked[Key{g.Source, b.ip}].at != in.Now.UnixMilli() {
				continue
			}
			var newest int64
			for _, f := range g.Followers {
				if have := m.rows[f][b.ip]; !have.written && have.mac == b.mac {
					newest = max(newest, have.timestamp)
				}
			}
			// Ignore a timestamp that is only slightly newer than the source's: it dates from when the row was copied.
			if newest > b.timestamp+g.MaxAge.Milliseconds()/16 {
				ops = append(ops, Op{Kind: Refresh, Port: g.Source, IP: b.ip, MAC: b.mac, UUID: b.uuid, Timestamp: newest, Previous: b.timestamp})
			}
		}
	}
	return ops
}
