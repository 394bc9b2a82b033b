// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// Two senders with one number would share a stream of fragments, and repeat nonces.
func TestEachWorkerSealsUnderItsOwnNumber(t *testing.T) {
	r := newRig(t, Config{Workers: 2})
	p := useUDP(t, r.Engine, r.Node)
	r.publishAndWait()
	r.Must(p.conn.SetReadDeadline(time.Now().Add(time.Minute)))
	used := map[byte]bool{AgentSender: true}
	for id, mac := range map[table.PortID]packet.MAC{r.PortA: MACA, r.PortB: MACB} {
		r.deliver(r.kernels[id], UDPFrame(MACD, mac, false, 5, 30))
		datagram := make([]byte, 2048)
		_, err := p.conn.Read(datagram)
		r.Must(err)
		sender := datagram[esp.LaneOffset+1]
		if used[sender] {
			t.Errorf("two senders have the number %d", sender)
		}
		used[sender] = true
	}
}

func TestEachFrameOfABatchGoesToItsOwnNode(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	node3 := p.node
	node3.Name = "node3"
	node3.Locator = MustLocator("2001:db8:0:3::/64")
	node3.UDP = netip.MustParseAddrPort("127.0.0.1:5001")
	encap, err := srv6.NewEncap(srv6.EncapConfig{
		SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: SelfLocator, Dest: node3.Locator, Function: srv6.DefaultFunction,
	})
	r.Must(err)
	node3.NextHops = []table.NextHop{{Uplink: uint8(r.UDPUplink()), Encap: encap, MTU: table.AnyLength}}
	r.Must(r.SetNode(node3))
	r.Must(r.SetFDB(Red, table.FDBEntry{MAC: MACUnknown, Node: "node3"}))
	r.publishAndWait()
	r.paused(func() {
		r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 5, 30))
		r.deliver(r.kernels[r.PortA], UDPFrame(MACUnknown, MACA, false, 5, 30))
	})
	if c := r.accounted(r.PortA, 2); c.Drops[walk.ReasonUDPNoSession] != 1 {
		t.Errorf("got the verdicts %v, want one drop, because only node2 has a session", c.Verdicts)
	}
}

func TestClosingAUDPPortLeavesTheOtherOpen(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	r.Must(p.ns.Do(func() error { return r.OpenUDP(ownPort + 1) }))
	r.Must(r.CloseUDP(ownPort + 1))
	if open := r.UDPSockets(); len(open) != 1 || open[0].Port != ownPort {
		t.Error("the wrong port was closed")
	}
}
