// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/packet"
)

// Other nodes keep the MAC of an uplink that was replaced for some time, so for that time frames to any
// host are taken: a zero MAC.
func TestReplacedUplinkTakesFramesToItsOldMAC(t *testing.T) {
	const first, second = "02:00:00:00:00:01", "02:00:00:00:00:02"
	mac := func(s string) packet.MAC {
		m, err := packet.ParseMAC(s)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	f := &Finder{all: []*state{{Device: Device{Name: "up0"}}}}
	start := time.Unix(1000, 0)
	for _, c := range []struct {
		name  string
		after time.Duration
		link  string // its MAC; empty: the device is not there
		want  packet.MAC
		again time.Duration // when to ask again; 0: not
	}{
		{"at the start", 0, first, mac(first), 0},
		{"later", time.Hour, first, mac(first), 0},
		{"gone", time.Hour + time.Second, "", packet.MAC{}, 0},
		{"there again", time.Hour + 2*time.Second, first, mac(first), 0},
		{"gone once more", time.Hour + 3*time.Second, "", packet.MAC{}, 0},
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
