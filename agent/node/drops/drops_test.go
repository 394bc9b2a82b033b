// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"testing"
	"time"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
)

func TestDropsCountForOneMinute(t *testing.T) {
	a := ledger.UplinkDevice(0)
	b := ledger.PortDevice(table.NewPortID(1, 1))
	type counters = map[ledger.Device]uint64
	var d recentDrops
	for _, c := range []struct {
		name     string
		second   int64
		counters counters
		want     uint64
	}{
		{"the old agent's drops", 0, counters{a: 1000}, 0},
		{"before the next reading", 4, counters{a: 1005}, 5},
		{"new drops", 5, counters{a: 1007}, 7},
		{"a new port", 10, counters{a: 1007, b: 20}, 27},
		{"the new port's counter is reset", 15, counters{a: 1007, b: 1}, 28},
		{"the new port is removed", 60, counters{a: 1007}, 28},
		{"a minute after the first drops", 65, counters{a: 1007}, 21},
		{"after all drops have expired", 75, counters{a: 1007}, 0},
	} {
		current, reason := reading{}, int(walk.ReasonSpoofedIP)
		for device, n := range c.counters {
			current.add(device, reason, n)
		}
		d.read(time.Unix(c.second, 0), func() reading { return current })
		sum := d.lastMinute(current)
		if got := sum[a][reason] + sum[b][reason]; got != c.want {
			t.Errorf("%s: %d drops in the last minute, want %d", c.name, got, c.want)
		}
	}
}

func TestExpectedDropsAreLeftOut(t *testing.T) {
	for _, r := range walk.Reasons() {
		var c ledger.Counters
		c.Drops[r] = 1
		got := reading{}
		got.count(ledger.UplinkDevice(0), c)
		if counted := len(got) > 0; counted == (r.Info().Severity == walk.Expected) {
			t.Errorf("the drop reason %v is counted: %t, want the opposite", r, counted)
		}
	}
}

func TestHistoryHasTheLastFiveMinutes(t *testing.T) {
	var d recentDrops
	read := func(second uint64) {
		totals := reading{}
		totals.add(ledger.UplinkDevice(0), forwarded, 1000+10*second)
		totals.add(ledger.UplinkDevice(1), forwarded, second)
		totals.add(ledger.UplinkDevice(1), delivered, 7*second)
		totals.add(ledger.UplinkDevice(1), int(walk.ReasonSpoofedIP), 2*second)
		d.read(time.Unix(int64(second), 0), func() reading { return totals })
	}
	read(1)
	if len(d.history) > 0 {
		t.Errorf("the frames of an earlier agent count: %+v", d.history)
	}
	for second := range uint64(3597) {
		read(second + 1)
	}
	read(3604) // the event loop is late
	want := status.Sample{Time: time.Unix(3604, 0), Seconds: 8, Forwarded: 88, Dropped: 16}
	if len(d.history) != 60 || d.history[59] != want {
		t.Errorf("got %+v, want 60 samples that end with %+v", d.history, want)
	}
}
