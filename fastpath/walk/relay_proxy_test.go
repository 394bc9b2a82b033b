// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"slices"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// vpnClient is a MAC that appears only inside DHCP messages.
var vpnClient = packet.MAC{0x7a, 0xa7, 0, 0, 0, 1}

// dhcpFor returns a broadcast DHCP message to the UDP port, with a client MAC and a transaction ID.
func dhcpFor(t testing.TB, port uint16, src, client packet.MAC, xid byte) []byte {
	frame := DHCPFrame(t, packet.Broadcast, src, client, noAddress, AllHosts, port)
	datagram := UDPOf(frame)
	clear(datagram[6:8]) // the checksum
	datagram[8+4] = xid
	return frame
}

// relayed returns the sorted destinations of a frame from the given port, and of its copies.
func (x wire) relayed(port table.PortID, frame []byte) (to []string) {
	s := x.Snapshot()
	for b := frame; b != nil; _, b = x.w.NextCopy(s) {
		if f := Run(x.T, s, *s.PortByID(port), x.w, Case{Frame: b}); f.Reason == walk.ReasonNone {
			to = append(to, x.where(f))
		}
	}
	slices.Sort(to)
	return to
}

func (x wire) wantRelayed(port table.PortID, frame []byte, want ...string) {
	x.T.Helper()
	if got := x.relayed(port, frame); !slices.Equal(got, want) {
		x.T.Errorf("the frame goes to %q, want %q", got, want)
	}
}

func TestABroadcastAnswerReachesTheHostsThatAskedForAnotherMAC(t *testing.T) {
	x := wire{scene: newScene(t)}
	x.serveAll(model.SecurityNone, "")
	answer := dhcpFor(t, 68, MACB, vpnClient, 1)
	x.wantRelayed(x.PortB, answer)
	for range 2 {
		x.wantRelayed(x.PortA, dhcpFor(t, 67, MACA, vpnClient, 1), "b")
		x.wantRelayed(x.PortB, answer, "a")
	}
	x.wantRelayed(x.PortB, dhcpFor(t, 68, MACB, vpnClient, 2))
	x.wantRelayed(x.PortB, dhcpFor(t, 68, MACB, MACUnknown, 1))

	// A host on another node sends the same request, and takes nothing from the first.
	x.fromNode2(dhcpFor(t, 67, MACD, vpnClient, 1), MACB)
	x.wantRelayed(x.PortB, answer, "a", "node")
}

func TestAnAnswerForAMemberGoesOnlyToThatMember(t *testing.T) {
	x := newWire(t)
	x.serveAll(model.SecurityNone, "")
	x.wantRelayed(x.PortA, dhcpFor(t, 67, MACA, MACD, 1), "b", "eth1")
	x.wantRelayed(x.PortB, dhcpFor(t, 68, MACB, MACD, 1), "node")
	x.wantRelayed(x.port, dhcpFor(t, 68, macX, MACD, 1))
}

func TestARequestForAnotherMACWorksOnALAN(t *testing.T) {
	x := newWire(t)
	x.serveAll(model.SecurityNone, "")
	x.wantRelayed(x.PortA, dhcpFor(t, 67, MACA, vpnClient, 1), "b", "eth1")
	x.wantRelayed(x.port, dhcpFor(t, 68, macX, vpnClient, 1), "a")
	x.wantRelayed(x.port, dhcpFor(t, 68, macX, vpnClient, 2))
	// The client MAC could be that of an outside host, which must still get its answer.
	x.wantRelayed(x.PortB, dhcpFor(t, 68, MACB, vpnClient, 1), "a", "eth1")
}

func TestABurstOfRequestsForOtherMACsIsAnsweredWithoutAllocations(t *testing.T) {
	const burst = 50
	x := wire{scene: newScene(t)}
	x.serveAll(model.SecurityNone, "")
	for xid := range byte(burst) {
		x.wantRelayed(x.PortA, dhcpFor(t, 67, MACA, vpnClient, xid), "b")
	}
	for xid := range byte(burst) {
		x.wantRelayed(x.PortB, dhcpFor(t, 68, MACB, vpnClient, xid), "a")
	}
	s, answer := x.Snapshot(), dhcpFor(t, 68, MACB, vpnClient, 0)
	buf, frames := make([]byte, 4096), make([]walk.Frame, 1)
	allocs := testing.AllocsPerRun(10, func() {
		frames[0] = walk.Frame{Buf: buf, Off: walk.Headroom, Len: copy(buf[walk.Headroom:], answer)}
		x.w.FromPort(s, s.PortByID(x.PortB), frames)
	})
	if allocs != 0 || frames[0].Verdict != walk.Local {
		t.Errorf("%v allocations, and the verdict %v", allocs, frames[0].Verdict)
	}
}
