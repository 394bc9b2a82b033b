// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
)

func TestWalk(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, c := range AllCases(t) {
		t.Run(c.Name, func(t *testing.T) {
			f := Run(t, s, s.Ports[n.PortA.Index()], w, c)
			if f.Verdict != c.Verdict || f.Reason != c.Reason || f.SendsError() != c.Reply {
				t.Fatalf("got %v %v reply=%t, want %v %v reply=%t", f.Verdict, f.Reason, f.SendsError(), c.Verdict, c.Reason, c.Reply)
			}
		})
	}
}

// walkReasons returns the drop reasons that a Walk can return. The other reasons come from the sockets.
func walkReasons() map[walk.DropReason]bool {
	all := map[walk.DropReason]bool{}
	for _, r := range walk.Reasons() {
		if stage := r.Info().Stage; stage != walk.StageSend && stage != walk.StageSocket {
			all[r] = true
		}
	}
	return all
}

func TestEveryDropReasonOfTheWalkIsHit(t *testing.T) {
	missing := walkReasons()
	for _, c := range AllCases(t) {
		delete(missing, c.Reason)
	}
	delete(missing, walk.ReasonAnswerRate)   // covered by TestAnswerRateIsHeld
	delete(missing, walk.ReasonRequestRate)  // covered by TestAFloodOfRequestsDelaysNoOtherPort
	delete(missing, walk.ReasonOuterRate)    // covered in limits_test.go
	delete(missing, walk.ReasonNoServer)     // covered by TestRelayedFramesReachOnlyTheirRecipients
	delete(missing, walk.ReasonMACFlapping)  // covered by TestWhereAMACMayEnter
	delete(missing, walk.ReasonEgressLimit)  // covered by TestRateLimitsHold
	delete(missing, walk.ReasonIngressLimit) // covered by TestRateLimitsHold
	delete(missing, walk.ReasonPolicyEgress) // covered in policy_test.go
	delete(missing, walk.ReasonPolicyIngress)
	for r := walk.ReasonGroupNoMember; r <= walk.ReasonGroupRate; r++ {
		delete(missing, r) // covered in group_test.go
	}
	for r := walk.ReasonExternalForeign; r <= walk.ReasonExternalRate; r++ {
		delete(missing, r) // covered in external_test.go
	}
	for r := range missing {
		t.Errorf("no case is dropped as %q: add one to walktest/cases.go, or name the reason's own test above", r)
	}
}

func TestReasonsHaveDistinctNames(t *testing.T) {
	seen := map[string]walk.DropReason{}
	for r := range walk.NumReasons {
		name := r.String()
		if old, ok := seen[name]; ok || name == "" || name == "invalid" {
			t.Errorf("reason %d is named %q, like %d", r, name, old)
		}
		seen[name] = r
	}
}

func TestAnswerRateIsHeld(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	w := walk.New(16, optiontest.Override(walk.DefaultLimits(), walk.Limits{AnswerRate: 10, AnswerBurst: 3}))
	ask := Case{Frame: ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD)}
	count := func() (answered int) {
		for range 10 {
			if f := Run(t, s, s.Ports[n.PortA.Index()], w, ask); f.Verdict == walk.Answered {
				answered++
			} else if f.Reason != walk.ReasonAnswerRate {
				t.Fatalf("the request was dropped as %v, want the rate limit as the reason", f.Reason)
			}
		}
		return answered
	}
	if got := count(); got != 3 {
		t.Errorf("burst of %d answers, want 3", got)
	}
	w.Now += 200e6 // 200 ms add two tokens to the bucket
	if got := count(); got != 2 {
		t.Errorf("%d answers after 200 ms, want 2", got)
	}
	// Another port has its own rate limit, so its request is still answered.
	if f := Run(t, s, s.Ports[n.PortB.Index()], w, Case{Frame: ARPFrame(t, packet.Broadcast, MACB, 1, IPB, IPD)}); f.Verdict != walk.Answered {
		t.Errorf("port B: got %v %v, want an answer", f.Verdict, f.Reason)
	}
}

func TestIsolationBetweenNetworksWithTheSameMACs(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, family := range Families {
		c := Case{Frame: UDPTo(t, MACB, family.B, 9)}
		if f := Run(t, s, s.Ports[n.PortA.Index()], w, c); f.Verdict != walk.Local || int(f.Port) != n.PortB.Index() {
			t.Errorf("%s in red: %v %v port %d", family.Name, f.Verdict, f.Reason, f.Port)
		}
		// Host B exists only in network red, so its MAC is unknown in network blue.
		if f := Run(t, s, s.Ports[n.PortC.Index()], w, c); f.Reason != walk.ReasonUnknownUnicast {
			t.Errorf("%s in blue: got %v %v, want a drop as unknown unicast", family.Name, f.Verdict, f.Reason)
		}
	}
}

func TestRemoteFrameDecapsulatesToItself(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, frame := range [][]byte{UDPTo(t, MACD, IPD, 9), Tagged(UDPTo(t, MACD, IP6D, 9), 100, 7)} {
		f := Run(t, s, s.Ports[n.PortA.Index()], w, Case{Frame: frame})
		if f.Verdict != walk.Remote {
			t.Fatalf("got %v %v, want the frame forwarded to another node", f.Verdict, f.Reason)
		}
		var o srv6.Outer
		if r := srv6.Decap(f.Bytes(), OtherLocator, srv6.DefaultFunction, &o); r != srv6.OK {
			t.Fatal(r)
		}
		if got := f.Bytes()[o.Inner:o.End]; !bytes.Equal(got, frame) {
			t.Errorf("inner frame changed:\n got %x\nwant %x", got, frame)
		}
		if o.Network != uint32(Red) || o.Arg != 7 {
			t.Errorf("the SID has network %d and segment %d, want red and 7", o.Network, o.Arg)
		}
	}
}

func TestWalkDoesNotAllocate(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, c := range AllCases(t) {
		if c.Change != nil {
			continue
		}
		buf := make([]byte, 4096)
		fs := make([]walk.Frame, 1)
		p := &s.Ports[n.PortA.Index()]
		if got := testing.AllocsPerRun(20, func() {
			w.Now += 1e9
			copy(buf[walk.Headroom:], c.Frame)
			fs[0] = walk.Frame{Buf: buf, Off: walk.Headroom, Len: len(c.Frame)}
			if c.Uplink {
				w.FromUplink(s, 0, fs)
			} else {
				w.FromPort(s, p, fs)
			}
		}); got != 0 {
			t.Errorf("%s: %v allocations, want 0", c.Name, got)
		}
	}
}

// If a routed frame is too long, the ICMP error goes to the host that sent it, and not to the gateway's MAC.
func TestGatewayErrorsGoToTheSender(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	long := Serialize(t, Ether(GatewayMAC, MACA, layers.EthernetTypeIPv4), IP4(IPA, IPD, layers.IPProtocolUDP), gopacket.Payload(make([]byte, 1460)))
	f := Run(t, s, s.Ports[n.PortA.Index()], w, Case{Frame: DontFragment(long)})
	if f.Reason != walk.ReasonTooBig || !f.SendsError() {
		t.Fatalf("got %v %v, ICMP error %t; want too_big with an ICMP error", f.Verdict, f.Reason, f.SendsError())
	}
	b := f.Bytes()
	if dst, src := packet.MAC(b[0:6]), packet.MAC(b[6:12]); dst != MACA || src != GatewayMAC {
		t.Errorf("the ICMP error goes from %v to %v, want from the gateway to host A", src, dst)
	}
	if quoted := b[14+20+8:]; quoted[8] != long[14+8] {
		t.Errorf("quoted TTL %d, sent %d", quoted[8], long[14+8])
	}
}

func TestGatewayRewritesWhatItRoutes(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, to := range []packet.MAC{MACB, MACD} {
		ip := map[packet.MAC]string{MACB: "10.0.0.11", MACD: "10.0.0.13"}[to]
		frame := Serialize(t, Ether(GatewayMAC, MACA, layers.EthernetTypeIPv4), IP4(IPA, Addr(ip), layers.IPProtocolUDP), gopacket.Payload([]byte{0, 1, 0, 2, 0, 8, 0, 0}))
		f := Run(t, s, s.Ports[n.PortA.Index()], w, Case{Frame: frame})
		b := f.Bytes()
		if f.Verdict == walk.Remote {
			b = b[srv6.BaseOverhead:]
		}
		h := packet.IPv4(b[14:])
		if packet.MAC(b[0:6]) != to || packet.MAC(b[6:12]) != GatewayMAC || h.TTL() != 63 || packet.Fold(packet.Sum(h[:20])) != 0xffff {
			t.Errorf("%v: the routed frame has wrong headers: %x", f.Verdict, b[:34])
		}
	}
}

// Port security always lets an endpoint use the link-local address that is derived from its MAC (RFC 4291 appendix A).
func TestOwnLinkLocalIsFreeUnderPortSecurity(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	macip := func(p *table.Port) { p.Security = model.SecurityMACAndIP }
	mc, sol := Solicited(IP6B)
	for from, want := range map[string]walk.Verdict{"fe80::ff:fe00:a": walk.Answered, "fe80::ff:fe00:b": walk.Dropped, "::": walk.Answered} {
		f := Run(t, s, s.Ports[n.PortA.Index()], w, Case{Frame: NSFrame(t, mc, MACA, Addr(from), sol, IP6B), Change: macip})
		if f.Verdict != want {
			t.Errorf("from %s: got the wrong verdict %v %v", from, f.Verdict, f.Reason)
		}
	}
}

// A port's device accepts frames as long as the MTU plus the Ethernet header and one VLAN tag. A second tag counts
// against the MTU, for frames from a port and from an uplink.
func TestTagsAtTheMTUOfAPort(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	for _, c := range []struct {
		tags []uint16
		room int
	}{{nil, 1500}, {[]uint16{5}, 1500}, {[]uint16{5, 6}, 1496}} {
		for _, v6 := range []bool{false, true} {
			header := 28
			if v6 {
				header = 48
			}
			for over := range 2 {
				name := fmt.Sprintf("%d tags, v6=%t, %d over", len(c.tags), v6, over)
				payload := c.room + over - header
				want, reason := walk.Local, walk.ReasonNone
				if over != 0 {
					want, reason = walk.Dropped, walk.ReasonTooBig
				}
				f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), Case{Frame: Tagged(DontFragment(UDPFrame(MACB, MACA, v6, 1, payload)), c.tags...)})
				if f.Verdict != want || f.Reason != reason || f.SendsError() != (over != 0) {
					t.Errorf("%s, from a port: %v %v reply=%t", name, f.Verdict, f.Reason, f.SendsError())
				}
				if b := f.Bytes(); f.SendsError() {
					icmp := b[14+4*len(c.tags)+header-8:]
					if mtu := int(binary.BigEndian.Uint16(icmp[6:])); mtu != c.room {
						t.Errorf("%s: the ICMP error reports the MTU %d, want %d", name, mtu, c.room)
					}
				}
				inner := Tagged(DontFragment(UDPFrame(MACA, MACD, v6, 1, payload)), c.tags...)
				f = Run(t, s, table.Port{}, walk.New(16, walk.DefaultLimits()), Case{Uplink: true, Frame: Outer(t, inner, nil, uint32(Red), 7)})
				if f.Verdict != want || f.Reason != reason {
					t.Errorf("%s, from an uplink: %v %v", name, f.Verdict, f.Reason)
				}
			}
		}
	}
}

func batchOf(frames ...[]byte) (batch []walk.Frame) {
	for _, b := range frames {
		buf := make([]byte, 2048)
		batch = append(batch, walk.Frame{Buf: buf, Off: walk.Headroom, Len: copy(buf[walk.Headroom:], b)})
	}
	return batch
}

func TestEachFrameOfABatchKeepsItsSender(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	c.separate("e", "b")
	batch := batchOf(
		Outer(t, c.to(c.group, 'e', udp(1, 2)), nil, uint32(Red), 'e'),
		Outer(t, c.to(c.group, 'h', udp(1, 2)), fromNode3, uint32(Red), 'h'),
	)
	s := c.Snapshot()
	c.w.FromUplink(s, 0, batch)
	for i, want := range []string{"node2 a c", "node3 a b c"} {
		_, node, _ := c.w.SenderOf(i)
		got := s.Nodes[node].Name
		eachCopy(c.w, s, nil, i, &batch[i], func(f *walk.Frame) { got += " " + s.Ports[f.Port].Name })
		if got != want {
			t.Errorf("got the node and receivers %q, want %q", got, want)
		}
	}
}
