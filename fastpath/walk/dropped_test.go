// SPDX-License-Identifier: Apache-2.0

package walk

import (
	"encoding/hex"
	"slices"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/packet"
)

// deniedFrame returns an IPv4 frame from 10.0.0.1 to 10.0.0.2 whose transport header has the given port and TCP flags.
func deniedFrame(proto, port, flags, fragment byte) *Frame {
	b, _ := hex.DecodeString("020000000002020000000001" + "0800450000280000000040000000" + "0a0000010a000002")
	b[21], b[23] = fragment, proto
	b = append(b, []byte{0xc0, 3: port, 12: 5 << 4, flags, 19: 0}...)
	return &Frame{Buf: b, Len: len(b), Reason: ReasonPolicyEgress}
}

func TestWhichDroppedFramesAreReported(t *testing.T) {
	p := &table.Port{ID: table.NewPortID(1, 1)}
	flow := func(peer uint32, service uint16, inbound, continued bool) []DroppedFlow {
		return []DroppedFlow{{
			Peer: packet.IPFrom4(peer), Port: p.ID, EtherType: packet.EtherTypeIPv4, Service: service, Reason: ReasonPolicyEgress,
			Proto: packet.ProtoTCP, IP: true, Inbound: inbound, Continued: continued,
		}}
	}
	for _, c := range []struct {
		name    string
		frame   *Frame
		inbound bool
		want    []DroppedFlow
	}{
		{"sent SYN", deniedFrame(packet.ProtoTCP, 22, 0x02, 0), false, flow(0x0a000002, 22, false, false)},
		{"received SYN", deniedFrame(packet.ProtoTCP, 22, 0x02, 0), true, flow(0x0a000001, 22, true, false)},
		{"data", deniedFrame(packet.ProtoTCP, 22, 0x10, 0), false, flow(0x0a000002, 0, false, true)},
		{"reset", deniedFrame(packet.ProtoTCP, 22, 0x14, 0), false, nil},
		{"later fragment", deniedFrame(packet.ProtoUDP, 22, 0, 9), false, nil},
	} {
		w := New(2, DefaultLimits())
		w.noteDropped(p, c.frame, DroppedFlow{Inbound: c.inbound})
		if got := w.DroppedFlows.Take(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestAFloodOfDeniedFramesHidesNoOtherFlow(t *testing.T) {
	w := New(2, DefaultLimits())
	p := &table.Port{ID: table.NewPortID(1, 1)}
	busy := deniedFrame(packet.ProtoUDP, 1, 0, 0)
	if n := testing.AllocsPerRun(1000, func() { w.noteDropped(p, busy, DroppedFlow{}) }); n != 0 {
		t.Errorf("%v allocations for a dropped frame", n)
	}
	for port := range byte(255) {
		w.noteDropped(p, deniedFrame(packet.ProtoUDP, port, 0, 0), DroppedFlow{Inbound: true})
	}
	w.noteDropped(p, deniedFrame(packet.ProtoUDP, 53, 0, 0), DroppedFlow{})
	if got := w.DroppedFlows.Take(); len(got) != droppedBurst+2 || got[len(got)-1].Service != 53 {
		t.Errorf("reported %+v, want the busy flow once, %d of the scan, and the flow to port 53", got, droppedBurst)
	}
}
