// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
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

func TestPacketReachesAnotherNodeInItsSegmentsAndInOrder(t *testing.T) {
	for _, c := range []struct {
		length, size int
		v6           bool
	}{{3000, 1200, false}, {40001, 1200, false}, {65400, 1333, true}, {40000, 99, false}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			r := newRig(t, Config{Workers: 1, ChunksPerShard: 2432})
			node2 := useUDP(t, r.Engine, r.Node)
			r.Must(node2.conn.SetReadBuffer(1 << 20))
			a, _ := r.plugWhole(r.PortA)
			r.publishAndWait()
			before, _ := tcpTo(t, MACD, c.v6, 10)
			frame, payload := tcpTo(t, MACD, c.v6, c.length)
			frames := 1 + (c.length+c.size-1)/c.size
			r.paused(func() {
				a.Deliver(described(before, 0))
				a.Deliver(described(frame, c.size))
			})
			got := node2.receiveMany(frames)
			if !bytes.Equal(got[0], before) {
				t.Fatalf("the earlier frame was overtaken by %d bytes", len(got[0]))
			}
			wantSegments(t, got[1:], 0, frame, payload, c.size)
			marks := slices.Concat([]srv6.Batch{0}, slices.Repeat([]srv6.Batch{srv6.Batched | srv6.MoreSegments}, frames-2), []srv6.Batch{srv6.Batched})
			if !slices.Equal(node2.marks, marks) {
				t.Errorf("the frames have the marks %v, want %v", node2.marks, marks)
			}
			remote := r.accounted(r.PortA, uint64(frames)).Verdicts[walk.Remote]
			length := len(bytes.Join(got, nil)) + frames*srv6.BaseOverhead
			sent := r.UplinkCounters(r.UDPUplink())
			if remote != uint64(frames) || sent.TX != remote || sent.TXBytes != uint64(length) {
				t.Errorf("%d frames are remote, and %d were sent with %d bytes; want %d with %d", remote, sent.TX, sent.TXBytes, frames, length)
			}
		})
	}
}

func TestEachUnsentSegmentOfALongPacketIsCountedWithoutAllocation(t *testing.T) {
	const segments, rounds = 40, 10
	r := newStillRig(t, Config{Workers: 1})
	useUDP(t, r.Engine, r.Node)
	r.SetKeys(keyring())
	a, _ := r.plugWhole(r.PortA)
	r.publishAndWait()
	frame, _ := tcpTo(t, MACD, false, segments*1000)
	long := described(frame, 1000)
	w := r.workers[0]
	w.do(func() {
		allocs := testing.AllocsPerRun(rounds-1, func() {
			a.Deliver(long)
			w.activate(w.byPort[r.PortA.Index()])
			w.serve()
		})
		if allocs != 0 {
			t.Errorf("%v allocations for each packet", allocs)
		}
	})
	if n := r.accounted(r.PortA, segments*rounds).Drops[walk.ReasonUDPNoSession]; n != segments*rounds {
		t.Errorf("%d segments were dropped for lack of a session, want %d", n, segments*rounds)
	}
}

func TestUnsentUDPPacketsHaveTheirReasons(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	p.ns.IP(t, "link set lo mtu 1300")
	capture, err := r.StartCapture(ledger.CaptureOptions{})
	r.Must(err)
	defer r.EndCapture(capture)
	for i, c := range []struct {
		to     netip.AddrPort
		reason walk.DropReason
	}{
		{p.node.UDP, walk.ReasonTooBig}, {netip.MustParseAddrPort("192.0.2.1:4754"), walk.ReasonUDPSend},
		{netip.AddrPort{}, walk.ReasonNodeUnresolved}, {p.node.UDP, walk.ReasonUDPNoSession}, {p.node.UDP, walk.ReasonNoSocket},
	} {
		switch c.reason {
		case walk.ReasonUDPNoSession:
			r.SetKeys(keyring())
		case walk.ReasonNoSocket:
			r.Must(r.CloseUDP(ownPort))
		}
		p.node.UDP = c.to
		r.Must(r.SetNode(p.node))
		r.publishAndWait()
		r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 5, 1400))
		if n := r.accounted(r.PortA, uint64(i+1)).Drops[c.reason]; n != 1 {
			t.Errorf("%d drops for %v, want 1", n, c.reason)
		}
		if got := drained(t, capture, 1)[0]; got.Verdict != walk.Dropped || got.Reason != c.reason {
			t.Errorf("%v is captured as %v %v", c.reason, got.Verdict, got.Reason)
		}
	}
}

func TestEachNodeOfABatchGetsDatagramsOfItsOwnSize(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	wide := p.node
	wide.Name = "node3"
	wide.Locator = MustLocator("2001:db8:0:3::/64")
	wide.UDP = netip.MustParseAddrPort("127.0.0.1:5001")
	wide.UDPSize = 4 * datagramSize
	encap, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: srv6.UDPMAC, DstMAC: srv6.UDPMAC, Source: SelfLocator, Dest: wide.Locator, Function: srv6.DefaultFunction})
	r.Must(err)
	wide.NextHops = []table.NextHop{{Uplink: uint8(r.UDPUplink()), Encap: encap, MTU: table.AnyLength}}
	r.Must(r.SetNode(wide))
	r.Must(r.SetMember(Red, wide.Name, 7, Member("open")))
	r.Must(r.SetFDB(Red, table.FDBEntry{MAC: MACUnresolved, Node: wide.Name, Segment: 7}))
	session, _ := connect(t, r.Engine, wide.Name, 0x200)
	r.SetKeys(keyring(p.own, session))
	conn := p.listen(5001)
	r.publishAndWait()

	resume := r.pauseThen(func() {})
	r.deliver(r.kernels[r.PortA], UDPFrame(MACUnresolved, MACA, false, 5, 1400))
	r.deliver(r.kernels[r.PortA], UDPFrame(MACD, MACA, false, 5, 1400))
	resume()
	p.receive() // fails if a datagram is too long
	r.Must(conn.SetReadDeadline(time.Now().Add(time.Minute)))
	if n, err := conn.Read(make([]byte, 1<<16)); n <= esp.SealedLen(aggfrag.HeaderLen+datagramSize) {
		t.Errorf("node3 received %d bytes, want the whole frame: %v", n, err)
	}
}

func TestProbeSentAsDataIsCutIntoDatagrams(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	p := useUDP(t, r.Engine, r.Node)
	r.publishAndWait()
	probe := make([]byte, datagramSize+500)
	p.node.NextHops[0].Encap.Probe(probe, 1, 1)
	_, err := r.SendAsData(r.UDPUplink(), 1, probe)
	r.Must(err)
	p.receive() // fails if a datagram is too long
}
