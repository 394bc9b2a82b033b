// SPDX-License-Identifier: Apache-2.0

package mirror

// This file renews the source's rows while followers use their copies. The package relies on the following
// behaviour of OVN 25.03 and later (controller/mac-cache.c and northd/aging.c), where MaxAge is
// mac_binding_age_threshold:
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
			if newest > b.timestamp {
				ops = append(ops, Op{Kind: Refresh, Port: g.Source, IP: b.ip, MAC: b.mac, UUID: b.uuid, Timestamp: newest, Previous: b.timestamp})
			}
		}
	}
	return ops
}
