// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
)

// dropsEvery is the interval between two readings of the frame counters.
const dropsEvery = 5 * time.Second

// maxSamples is the number of readings that the history keeps.
const maxSamples = int(5 * time.Minute / dropsEvery)

// counts holds the frame counts of one device. Dropped frames are counted under their drop reason, and other
// frames under one of the constants below. Counts of zero are omitted.
type counts map[int]uint64

// These keys of the counts map are negative so that they differ from all drop reasons.
const (
	forwarded = -1 - iota
	delivered
	lostToSlowness // the frames for a port that receives too slowly; their senders count them as dropped too
)

// reading holds the values of the frame counters of all devices.
type reading map[ledger.Device]counts

func (r reading) add(device ledger.Device, key int, n uint64) {
	if n == 0 {
		return
	}
	if r[device] == nil {
		r[device] = counts{}
	}
	r[device][key] += n
}

// since returns how much each counter has grown since an earlier reading. A counter that has shrunk is
// assumed to have been reset, so its whole value counts as growth.
func (r reading) since(before reading) reading {
	grown := reading{}
	for device, c := range r {
		for key, n := range c {
			if was := before[device][key]; n >= was {
				n -= was
			} else if key == delivered {
				// The count of delivered frames is computed from several counters that are not read at the
				// same moment. So it can decrease slightly although no counter was reset. Treat such a
				// decrease as zero new frames.
				n = 0
			}
			grown.add(device, key, n)
		}
	}
	return grown
}

// recentDrops computes the frame counts of the last minute from cumulative counters.
type recentDrops struct {
	totals reading // the latest values of the cumulative frame counters; nil until they are first read
	added  map[time.Time]reading
	next   time.Time
	// history holds the sums of all devices for each of the last maxSamples intervals.
	history []status.Sample
}

// read samples the frame counters, unless the next sample is not due yet. The first sample serves
// only as a baseline. The counters survive an upgrade, so that sample may include frames that an earlier
// agent counted long ago.
func (d *recentDrops) read(now time.Time, counters func() reading) {
	if now.Before(d.next) {
		return
	}
	totals := counters()
	if d.totals == nil {
		d.totals = totals
		d.added = map[time.Time]reading{}
	}
	d.added[now] = totals.since(d.totals)
	if !d.next.IsZero() {
		d.remember(now, d.added[now])
	}
	maps.DeleteFunc(d.added, func(at time.Time, _ reading) bool { return now.Sub(at) >= time.Minute })
	d.totals = totals
	d.next = now.Add(dropsEvery)
}

// remember adds the interval that ends now to the history. The caller has not advanced d.next yet.
func (d *recentDrops) remember(now time.Time, grown reading) {
	s := status.Sample{Time: now, Seconds: (now.Sub(d.next) + dropsEvery).Round(time.Millisecond).Seconds()}
	for _, c := range grown {
		s.Forwarded += c[forwarded]
		for key, n := range c {
			if key >= 0 {
				s.Dropped += n
			}
		}
	}
	if len(d.history) == maxSamples {
		d.history = slices.Delete(d.history, 0, 1)
	}
	d.history = append(d.history, s)
}

// lastMinute returns how much each counter has grown during the last minute, up to the values in current.
func (d *recentDrops) lastMinute(current reading) reading {
	if d.totals == nil {
		return nil
	}
	sum := current.since(d.totals)
	for _, r := range d.added {
		for device, c := range r {
			for key, n := range c {
				sum.add(device, key, n)
			}
		}
	}
	return sum
}

func (m *Manager) dropCounters() reading {
	all := reading{}
	for p := range m.ports.Attached() {
		if p.ID != 0 {
			all.count(ledger.PortDevice(p.ID), m.engine.Counters(p.ID.Index()))
			all.add(ledger.PortDevice(p.ID), lostToSlowness, m.engine.LostToSlowness(p.ID.Index()))
		}
	}
	for i := range m.engine.UDPUplink() + 1 {
		all.count(ledger.UplinkDevice(i), m.engine.UplinkCounters(i))
	}
	return all
}

func (r reading) count(device ledger.Device, c ledger.Counters) {
	r.add(device, forwarded, c.Verdicts[walk.Local]+c.Verdicts[walk.Remote])
	r.add(device, delivered, c.TX-min(c.TX, c.Verdicts[walk.Answered]+c.Errors))
	for reason, n := range c.Drops {
		if walk.DropReason(reason).Verdict() == walk.Dropped {
			r.add(device, reason, n)
		}
	}
}

// LastMinute returns the frame counts of the last minute for each active port and uplink, sorted by device
// name. It also returns the total of the drops, including drops on ports that no longer exist.
func (m *Manager) LastMinute() (list []status.Recent, dropped uint64) {
	names := map[ledger.Device]status.Recent{}
	for p := range m.ports.Attached() {
		if p.ID != 0 {
			names[ledger.PortDevice(p.ID)] = status.Recent{Device: p.Device, Endpoint: p.Endpoint.String()}
		}
	}
	for i, name := range m.tables.Uplinks() {
		names[ledger.UplinkDevice(i)] = status.Recent{Device: name}
	}
	names[ledger.UplinkDevice(m.engine.UDPUplink())] = status.Recent{Device: status.UDPUplink}
	for device, c := range m.recent.lastMinute(m.dropCounters()) {
		x, known := names[device]
		x.Forwarded = c[forwarded]
		x.Delivered = c[delivered]
		x.Dropped = map[string]uint64{}
		for key, n := range c {
			if key >= 0 {
				x.Dropped[walk.DropReason(key).String()] = n
				dropped += n
			}
		}
		if known {
			list = append(list, x)
		}
	}
	slices.SortFunc(list, func(a, b status.Recent) int { return cmp.Compare(a.Device, b.Device) })
	return list, dropped
}
