// SPDX-License-Identifier: Apache-2.0

package show

import (
	"bytes"
	"encoding/json"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// "picot show moves" prints one line for each move of a MAC or an address, with the old and the new owner.
func TestShowMoves(t *testing.T) {
	at := time.Date(2026, 3, 1, 12, 0, 0, 250e6, time.UTC)
	body, err := json.Marshal([]status.Move{
		{Time: at, Network: "red", Key: "10.0.0.5", MAC: "02:00:00:00:00:05", FromNode: "node1", FromEndpoint: "default/vm1",
			Node: "node2", Endpoint: "default/vm2", Moves: 6},
		{Time: at.Add(-time.Second), Network: "red", Key: "02:00:00:00:00:05", FromNode: "node2", Node: "node1", Moves: 1},
	})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	o := Options{Output: cli.Wide}
	if err := o.table(&out, Named("moves"), body); err != nil {
		t.Fatal(err)
	}
	want := `TIME                      NETWORK  KEY                FROM   TO     MOVES  FROM ENDPOINT  TO ENDPOINT
2026-03-01T12:00:00.250Z  red      10.0.0.5           node1  node2  6      default/vm1    default/vm2
2026-03-01T11:59:59.250Z  red      02:00:00:00:00:05  node2  node1  1      -              -
`
	if out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", out.String(), want)
	}
	if err := o.table(&out, Named("moves"), []byte(`{"no": "list"}`)); err == nil {
		t.Error("printMoves accepted JSON that is not a list of moves")
	}
}

// If a frame arrives while the fill ring is empty, the kernel counts the frame in two counters. The table of drops must
// show that frame only once.
func TestFullRingIsCountedOnce(t *testing.T) {
	socket := status.SocketStats{RXDropped: 105, FillEmpty: 100, RingFull: 7}
	got := drops(&status.Status{Ports: []status.Port{{Device: "v-a", Socket: socket}}})
	frames := map[string]uint64{}
	for _, d := range got {
		frames[d.Reason] = d.Frames
	}
	if want := map[string]uint64{"kernel: fill ring empty": 100, "kernel: rx_dropped": 5, "kernel: rx ring full": 7}; !maps.Equal(frames, want) {
		t.Errorf("%v, want %v", frames, want)
	}
}

func TestRatesPerSecond(t *testing.T) {
	counters := func(n uint64) status.Status {
		return status.Status{
			Ports: []status.Port{
				{Device: "v-a", RX: 2 * n},
				{Device: "v-b", RX: 30 * n, Drops: map[string]uint64{"spoofed_ip": 15 * n}},
			},
			Uplinks: []status.Uplink{{Device: "up0", RX: 4 * n}},
		}
	}
	before, now := counters(100), counters(300)
	now.Ports[0].Traffic = status.Traffic{RX: 50} // this port's counter has restarted from zero
	r := perSecond(&now, &before, 2*time.Second)
	if r.Ports[0].RX != 25 || r.Ports[1].RX != 3000 || r.Ports[1].Drops["spoofed_ip"] != 1500 || r.Uplinks[0].RX != 400 {
		t.Errorf("wrong rates: %+v", r)
	}
	if now.Ports[1].RX != 9000 {
		t.Error("perSecond modified its input")
	}
}

func TestOnlyNativePathsShowAnMTU(t *testing.T) {
	for transport, c := range map[model.Transport]struct {
		mtu  int
		want string
	}{
		model.Native: {1446, "NEXT HOPS\tMTU\tRTT\tLOSS\nn2\t\tfalse\tfalse\thop\t1446\t-\t-\n"},
		model.UDP:    {0, "NEXT HOPS\tRTT\tLOSS\nn2\t\tfalse\tfalse\thop\t-\t-\n"},
	} {
		var out sheet
		printNodes(&out, status.Status{Transport: string(transport), Nodes: []status.Node{{Node: "n2", NextHops: []string{"hop"}, MTU: c.mtu}}})
		if !strings.HasSuffix(out.String(), c.want) {
			t.Errorf("%s: got %q, want the end %q", transport, &out, c.want)
		}
	}
}

func TestTransportAndEncryptionAreShown(t *testing.T) {
	s := status.Status{Transport: "udp", Nodes: []status.Node{
		{Node: "n2", Encrypted: true, NextHops: []string{"udp 192.0.2.2:4754"}},
		{Node: "n3", Error: "node n3 does not answer"},
	}}
	var out sheet
	printNodes(&out, s)
	printStatus(&out, s)
	for _, want := range []string{
		"\ttrue\tudp 192.0.2.2:4754\t-\t-\n", "\tfalse\t\t-\t-\n",
		"transport\tudp\n", "encrypted\tto 1 of 2 nodes\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in\n%s", want, &out)
		}
	}
}

func TestSortComparesDurationsAndPercentages(t *testing.T) {
	body, err := json.Marshal(status.Status{Nodes: []status.Node{
		{Node: "unknown"},
		{Node: "good", RTT: 0.0009, Answered: 1, RecentLoss: 0.05},
		{Node: "bad", RTT: 0.01, Answered: 1, RecentLoss: 0.1},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, column := range []string{"rtt", "loss"} {
		var out bytes.Buffer
		err := Named("nodes").Write(&out, Options{Sort: column}, body)
		if !regexp.MustCompile(`(?s)bad.*good.*unknown`).Match(out.Bytes()) {
			t.Errorf("--sort %s: want the largest first (error: %v):\n%s", column, err, &out)
		}
	}
}
