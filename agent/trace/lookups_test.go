// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestTraceUsesNoAddressOfAnotherNetwork(t *testing.T) {
	x := &run{snap: testNode(t).Snapshot}
	for id, want := range map[table.NetworkID]int{100: 2, 200: 0} {
		network, _ := x.snap.NetworkByID(id)
		if got := x.addresses(network, packet.MAC{2, 0, 0, 0, 0, 0xa}); len(got) != want {
			t.Errorf("network %d: got %v, want %d addresses", id, got, want)
		}
	}
}

func TestTraceShowsNothingOfAnotherPort(t *testing.T) {
	n := testNode(t)
	n.LastMinute = []status.Recent{{Device: "vc", Forwarded: 1}, {Device: "va", Forwarded: 2}}
	n.Ports = append(n.Ports, Port{Device: "earlier", ID: table.NewPortID(1, 0)})
	r, err := Run(n, Request{In: "va", DstMAC: "02:00:00:00:00:0b", Dst: "10.0.0.11"})
	testkit.Must(t, err)
	if len(r.LastMinute) != 2 || r.LastMinute[0].Forwarded != 2 {
		t.Errorf("got the counters %+v, want those of va first", r.LastMinute)
	}
	if _, err := Run(n, Request{In: "earlier", DstMAC: "02:00:00:00:00:0b", Dst: "10.0.0.11"}); err == nil {
		t.Error("traced va in place of an earlier port at its index")
	}
}
