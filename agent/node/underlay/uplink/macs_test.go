// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/packet"
)

// After an uplink is replaced, other nodes keep sending to the old uplink's MAC for some time. During that time the new
// uplink accepts frames for any MAC. The zero MAC means "any MAC" here.
func TestReplacedUplinkTakesFramesToItsOldMAC(t *testing.T) {
	const first, second = "02:00:00:00:00:01", "02:00:00:00:00:02"
	mac := func(s string) packet.MAC {
		m, err := packet.ParseMAC(s)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	f := &Finder{all: []*state{{Name: "up0"}}}
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		name  string
		after time.Duration
		link  string // the uplink's MAC; empty if the device is missing
		want  packet.MAC
		again time.Duration // when the agent must check again; 0 if it need not
	}{
		{"at the start", 0, first, mac(first), 0},
		{"later", time.Hour, first, mac(first), 0},
		{"the device is removed", time.Hour + time.Second, "", packet.MAC{}, 0},
		{"the device returns", time.Hour + 2*time.Second, first, mac(first), 0},
		{"the device is removed again", time.Hour + 3*time.Second, "", packet.MAC{}, 0},
		{"another device", time.Hour + 4*time.Second, second, packet.MAC{}, time.Hour + 4*time.Second + staleMACTime},
		{"just before other nodes forget", time.Hour + 3*time.Second + staleMACTime, second, packet.MAC{}, time.Hour + 4*time.Second + staleMACTime},
		{"other nodes have forgotten", time.Hour + 4*time.Second + staleMACTime, second, mac(second), 0},
	} {
		links := linkmon.List{}
		if c.link != "" {
			links["up0"] = linkmon.Link{MAC: c.link}
		}
		f.links = links
		got, again := f.MACs(start.Add(c.after))
		want := time.Time{}
		if c.again != 0 {
			want = start.Add(c.again)
		}
		if got[0] != c.want || !again.Equal(want) {
			t.Errorf("%s: %v, again at %v, want %v, %v", c.name, got[0], again, c.want, want)
		}
	}
}
