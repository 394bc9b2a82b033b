// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"

	"picot.dev/picot/internal/packet"
)

// inBothRoles runs a test twice. First port A is a server, and its policy allows only incoming connections to the given
// ports. Then A is a client, and its policy allows only outgoing connections to these ports. "up" returns a frame from
// the client, and "down" returns a frame from the server.
func inBothRoles(t *testing.T, ports []uint16, test func(x *talk, up, down func(message) []byte)) {
	t.Run("server", func(t *testing.T) {
		inAllTalks(t, func(_ *testing.T, x *talk) {
			x.allow(x.onPorts(ports...), nothing)
			test(x, x.in, x.out)
		})
	})
	t.Run("client", func(t *testing.T) {
		inAllTalks(t, func(_ *testing.T, x *talk) {
			x.allow(nothing, x.onPorts(ports...))
			test(x, x.out, x.in)
		})
	})
}

func TestOnlyRepliesPassTheOtherDirection(t *testing.T) {
	inBothRoles(t, []uint16{80}, func(x *talk, up, down func(message) []byte) {
		x.denied("before the request", down(tcp(80, 999, flagSYN|flagACK)), down(tcp(80, 999, flagACK)), down(udp(80, 999)), down(sctp(80, 999, 0)))
		x.passes("TCP", up(tcp(999, 80, flagSYN)), down(tcp(80, 999, flagSYN|flagACK)), up(tcp(999, 80, flagACK)), down(tcp(80, 999, flagACK|flagFIN)))
		x.denied("another protocol", down(udp(80, 999)))
		x.passes("UDP and SCTP", up(udp(999, 80)), down(udp(80, 999)), up(sctp(999, 80, 1)), down(sctp(80, 999, 2)), down(sctp(80, 999, 0)))
		x.denied("other ports", up(tcp(999, 81, flagSYN)), up(tcp(80, 999, flagACK)), down(udp(80, 998)), down(udp(81, 999)), up(x.ping(1)))
		x.denied("a new connection in the other direction", down(tcp(80, 999, flagSYN)), down(tcp(80, 999, flagSYN|flagFIN)), down(sctp(80, 999, 1)))
		x.passes("a reset", up(tcp(7, 80, flagRST)))
		x.denied("after a reset alone", down(tcp(80, 7, flagACK)))
		x.w.Now += int64(5 * time.Minute)
		x.denied("a late reply", down(udp(80, 999)))
		x.passes("an idle connection", down(tcp(80, 999, flagACK)))
	})
}

func TestTheServerMaySpeakFirstAfterIdleHours(t *testing.T) {
	inBothRoles(t, []uint16{80}, func(x *talk, up, down func(message) []byte) {
		for _, port := range []uint16{996, 997, 998, 999} {
			x.passes("open", up(tcp(port, 80, flagSYN)), down(tcp(80, port, flagSYN|flagACK)), up(tcp(port, 80, flagACK)))
		}
		x.passes("half close", up(tcp(998, 80, flagACK|flagFIN)))
		x.passes("close", up(tcp(997, 80, flagACK|flagFIN)), down(tcp(80, 997, flagACK|flagFIN)), up(tcp(997, 80, flagACK)))
		x.passes("UDP and SCTP", up(udp(999, 80)), down(udp(80, 999)), up(sctp(999, 80, 1)), down(sctp(80, 999, 2)), up(sctp(999, 80, 0)))
		x.w.Now += int64(4 * time.Hour)
		x.denied("no open connection", down(tcp(80, 997, flagACK)), down(tcp(80, 995, flagACK)), down(udp(80, 999)))
		x.denied("a new connection in the other direction", down(tcp(80, 999, flagSYN)), down(sctp(80, 999, 1)))
		x.passes("open connections", down(tcp(80, 999, flagACK)), down(tcp(80, 998, flagACK)), down(sctp(80, 999, 0)))
		x.allow(nothing, nothing)
		x.denied("the rule is gone", down(tcp(80, 996, flagACK)))
	})
}

func TestFlowsWithoutPortsHaveRepliesToo(t *testing.T) {
	inBothRoles(t, nil, func(x *talk, up, down func(message) []byte) {
		gre := message{protocol: packet.ProtoGRE, data: make([]byte, 8)}
		x.denied("before the request", down(x.pong(0)), down(gre))
		x.passes("echo and GRE", up(x.ping(0)), down(x.pong(0)), up(gre), down(gre))
		x.denied("no replies", down(x.ping(0)), down(x.pong(1)))
		if other := func(b []byte) []byte { return append(b[:12], 0x88, 0xb6, 1, 2) }; x.mac != macX {
			x.denied("another EtherType", other(down(gre)))
			x.passes("another EtherType", other(up(gre)), other(down(gre)))
		}
	})
}

func TestARemovedRuleStopsItsFlowsInBothDirections(t *testing.T) {
	inAllTalks(t, func(_ *testing.T, x *talk) {
		x.allow(x.onPorts(80, 81), notIsolated)
		x.passes("first", x.in(tcp(999, 80, flagSYN)), x.in(udp(999, 80)), x.in(tcp(999, 81, flagSYN)), x.out(udp(999, 53)))
		x.allow(x.onPorts(81), notIsolated)
		x.denied("removed", x.out(tcp(80, 999, flagACK)), x.in(tcp(999, 80, flagACK)), x.out(udp(80, 999)), x.in(udp(999, 80)))
		x.passes("kept", x.out(tcp(81, 999, flagACK)), x.in(tcp(999, 81, flagACK)), x.in(udp(53, 999)))
		x.passes("a new connection with the same ports", x.out(tcp(80, 999, flagSYN)), x.in(tcp(999, 80, flagSYN|flagACK)))
	})
}

func TestConnectionsArePickedUp(t *testing.T) {
	inBothRoles(t, []uint16{80}, func(x *talk, up, down func(message) []byte) {
		x.flows.PickUp()
		x.passes("the server sends first", down(tcp(80, 999, flagACK)), down(sctp(80, 999, 0)))
		x.denied("no part of an allowed connection", down(tcp(80, 998, flagSYN)), down(tcp(80, 998, flagSYN|flagACK)), down(tcp(81, 998, flagACK)),
			down(udp(80, 998)), down(sctp(80, 998, 1)))
		x.w.Now += int64(conntrack.PickUpFor - time.Minute)
		x.passes("late", down(tcp(80, 997, flagACK)), up(tcp(997, 80, flagACK)))
		x.w.Now += int64(time.Hour)
		x.denied("too late", down(tcp(80, 996, flagACK)))
		x.passes("picked up in time", down(tcp(80, 997, flagACK)))
	})
}

// NFS clients use ports below the server's, so the ports do not show who has opened a flow.
func TestAFirstIngressPolicyLeavesAllOutgoingFlows(t *testing.T) {
	for _, c := range []struct{ own, peer uint16 }{{800, 2049}, {800, 50051}, {40001, 50000}, {40000, 80}} {
		inAllTalks(t, func(_ *testing.T, x *talk) {
			x.allow(nothing, notIsolated)
			x.flows.PickUp()
			x.passes("the client sends first", x.out(tcp(c.own, c.peer, flagACK)), x.in(tcp(c.peer, c.own, flagACK)))
			x.passes("the server sends first", x.in(tcp(c.peer, c.own+2, flagACK)), x.out(tcp(c.own+2, c.peer, flagACK)))
			x.passes("UDP", x.out(udp(c.own, c.peer)), x.in(udp(c.peer, c.own)))
			x.passes("SCTP", x.out(sctp(c.own, c.peer, 0)), x.in(sctp(c.peer, c.own, 0)))
			x.denied("a new incoming connection", x.in(tcp(c.peer, c.own, flagSYN)))
		})
	}
}

func TestAnOlderFlowLastsWhileEitherDirectionAllowsIt(t *testing.T) {
	inAllTalks(t, func(_ *testing.T, x *talk) {
		older := [][]byte{
			x.out(tcp(800, 2049, flagACK)), x.in(tcp(2049, 800, flagACK)),
			x.in(tcp(2049, 801, flagACK)), x.out(tcp(801, 2049, flagACK)),
			x.out(tcp(2049, 802, flagACK)), x.in(tcp(802, 2049, flagACK)),
			x.out(udp(800, 2049)), x.in(udp(2049, 800)),
		}
		x.allow(everything, notIsolated)
		x.flows.PickUp()
		x.passes("both directions", older...)
		x.passes("a connection that is seen to begin", x.in(tcp(999, 80, flagACK)), x.in(tcp(999, 80, flagSYN)))
		x.allow(nothing, notIsolated)
		x.passes("only egress", older...)
		x.denied("the connection that was seen to begin", x.in(tcp(999, 80, flagACK)), x.out(tcp(80, 999, flagACK)))
		x.allow(everything, nothing)
		x.passes("only ingress", older...)
		x.allow(nothing, nothing)
		x.denied("neither direction", older...)
	})
}

func TestErrorsAboutAllowedFlowsPassFromAnyAddress(t *testing.T) {
	inAllTalks(t, func(_ *testing.T, x *talk) {
		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACVM, Node: "node2", Segment: 8}))
		x.Must(x.SetMember(Red, "node2", 8, Member("router")))
		router := x.with(MACVM, Addr("192.0.2.1"))
		if x.own.Is6() {
			router.address = Addr("2001:db8:77::1")
		}
		x.allow(x.onPorts(80), x.onPorts(53))
		query := x.out(udp(999, 53))
		request := x.in(tcp(999, 80, flagSYN))
		answer := x.out(tcp(80, 999, flagACK))
		about := [][]byte{x.in(x.errorAbout(query)), router.in(x.errorAbout(query)), router.in(x.errorAbout(answer)), x.out(x.errorAbout(request))}
		x.denied("without a flow", about...)
		x.passes("the flows", query, request)
		x.passes("errors", about...)
		x.denied("to a third host", router.out(x.errorAbout(request)))
		x.denied("a quote of the wrong direction", x.in(x.errorAbout(request)))
		x.allow(nothing, nothing)
		x.denied("without the rules", about...)
	})
}

func TestFragmentsPassInAnyOrder(t *testing.T) {
	inBothRoles(t, []uint16{53}, func(x *talk, up, down func(message) []byte) {
		later := udp(0, 0).part(24, false)
		x.denied("without a flow", down(later))
		x.passes("request", up(later), up(udp(999, 53).part(0, true)))
		x.passes("reply", down(later), down(udp(53, 999).part(0, true)))
		x.denied("first fragments", up(udp(999, 54).part(0, true)), down(udp(54, 999).part(0, true)))
		x.allow(nothing, nothing)
		x.denied("without a rule", up(later), down(later))
	})
	inAllTalks(t, func(_ *testing.T, x *talk) {
		x.allow(nothing, notIsolated)
		x.denied("from a host to which the port only may send", x.in(udp(0, 0).part(24, false)))
	})
}

func TestUnreadableFramesPassNoIsolatedDirection(t *testing.T) {
	for _, f := range Families {
		for mac, address := range map[packet.MAC]netip.Addr{MACB: f.B, MACD: f.D} {
			x := newTalk(t, mac, f.A, address)
			frames := func(to func(message) []byte) [][]byte {
				cut := func(m message, n int) message {
					m.data = m.data[:n]
					return m
				}
				plain := to(udp(1, 2))
				list := [][]byte{
					Tagged(plain, 0, 0, 0), slices.Concat(plain[:12], []byte{0x91, 0, 0, 0}, plain[12:]),
					slices.Concat(plain[:12], []byte{0, 60, 0xaa, 0xaa, 3, 0, 0, 0}, plain[12:]),
					to(cut(tcp(1, 2, flagSYN), 8).part(0, true)), to(cut(udp(1, 2), 4)), to(cut(sctp(1, 2, 1), 12)), to(cut(x.ping(1), 4)),
				}
				if f.A.Is4() {
					routed := to(message{protocol: packet.ProtoUDP, data: append([]byte{1, 131, 7, 4, 10, 0, 0, 9}, udpOf(1, 2)...)})
					routed[packet.EthernetLen] += 2
					return append(list, routed, to(tcp(1, 2, flagSYN).part(8, false)))
				}
				mapped := slices.Clone(plain)
				copy(mapped[packet.EthernetLen+8:], Addr("::ffff:10.0.0.99").AsSlice())
				routing := slices.Concat([]byte{packet.ProtoRouting, 0, 1, 4, 0, 0, 0, 0}, []byte{packet.ProtoUDP, 2, 4, 1}, make([]byte, 20), udpOf(1, 2))
				return append(list, mapped, to(message{protocol: packet.ProtoDestOpts, data: routing}))
			}
			x.allow(everything, notIsolated)
			x.denied("ingress", frames(x.in)...)
			x.passes("egress", frames(x.out)...)
			x.allow(notIsolated, everything)
			x.passes("ingress", frames(x.in)...)
			x.denied("egress", frames(x.out)...)
		}
	}
}

func TestPortsAreFoundBehindExtensionHeaders(t *testing.T) {
	x := newTalk(t, MACD, IP6A, IP6D)
	x.allow(x.onPorts(80), nothing)
	behind := func(m message) []byte {
		return x.in(message{protocol: packet.ProtoDestOpts, data: append([]byte{m.protocol, 0, 1, 4, 0, 80, 0, 80}, m.data...)})
	}
	x.passes("allowed", behind(tcp(9, 80, flagSYN)), x.out(tcp(80, 9, flagSYN|flagACK)))
	x.denied("denied", behind(tcp(9, 22, flagSYN)))
}

func TestOnlyTheHostOfAnAddressRepliesInItsFlows(t *testing.T) {
	for i, f := range Families {
		far := []netip.Addr{Addr("192.168.7.7"), Addr("2001:db8:7::7")}[i]
		x := newTalk(t, MACD, f.A, f.D)
		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACVM, Node: "node2", Segment: 8}))
		x.Must(x.SetMember(Red, "node2", 8, Member("open")))
		x.SetRoutes(x.red(), Route(netip.PrefixFrom(far, 24+24*i).Masked().String(), f.B, f.D))
		x.allow(nothing, notIsolated)
		query, answer := udp(999, 53), udp(53, 999)
		x.passes("queries", x.out(query), x.with(GatewayMAC, far).out(query))
		x.denied("forged", x.with(MACVM, f.D).in(answer), x.with(MACB, f.D).in(answer), x.with(MACVM, far).in(answer))
		x.passes("either next hop", x.with(MACB, far).in(answer), x.with(MACD, far).in(answer))
		routed := Outer(t, x.with(GatewayMAC, f.D).in(answer), nil, uint32(Red), 7)
		x.expect(Run(t, x.Snapshot(), table.Port{}, x.w, Case{Uplink: true, Frame: routed}), "a")

		x.Must(x.SetFDB(Red, table.FDBEntry{MAC: MACD, Node: "node2", Segment: 9, Static: true}))
		x.Must(x.SetMember(Red, "node2", 9, Member("open")))
		x.passes("after a migration", x.in(answer))
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: f.D, MAC: MACVM, Static: true}))
		x.denied("a later pod with the address", x.with(MACVM, f.D).in(answer))
	}
}

func TestTheGatewayLeadsAroundNoPolicy(t *testing.T) {
	inAllTalks(t, func(t *testing.T, x *talk) {
		if x.mac == macX {
			return // the gateway does not lead outside
		}
		x.allow(x.onPorts(80), x.onPorts(53))
		out := x.with(GatewayMAC, x.address).out
		x.passes("egress", out(udp(9, 53)), x.in(udp(53, 9)))
		x.denied("egress", out(udp(9, 54)))
		if x.mac != MACD {
			x.passes("ingress", udp(9, 80).frame(t, GatewayMAC, x.mac, x.address, x.own), out(udp(80, 9)))
			x.denied("ingress", udp(9, 81).frame(t, GatewayMAC, x.mac, x.address, x.own))
		}
	})
}

func TestARPAndNDAndDHCPPassEveryPolicy(t *testing.T) {
	for _, mac := range []packet.MAC{MACB, MACD} {
		x := newTalk(t, mac, IPA, IPB)
		ip := IPB
		ip6 := IP6B
		if mac == MACD {
			ip, ip6 = IPD, IP6D
		}
		x.allow(nothing, nothing)
		advertise := func(dst, src packet.MAC, from, to netip.Addr) []byte {
			return ICMP6Frame(t, dst, src, from, to, packet.ICMPv6NeighAdvert, append(make([]byte, 4), from.AsSlice()...))
		}
		x.passes("ARP and ND", ARPFrame(t, MACA, mac, 2, ip, IPA), ARPFrame(t, mac, MACA, 2, IPA, ip), advertise(MACA, mac, ip6, IP6A), advertise(mac, MACA, IP6A, ip6))
		x.denied("ND that a router would forward", advertise(mac, MACA, IP6A, Addr("2001:db8:77::1")))

		dhcp := [][]byte{
			DHCPFrame(t, mac, MACA, MACA, IPA, ip, 67), DHCPFrame(t, MACA, mac, MACA, ip, IPA, 68),
			udp(546, 547).frame(t, mac, MACA, IP6A, ip6), udp(547, 546).frame(t, MACA, mac, ip6, IP6A),
		}
		x.denied("DHCP while picot is the server", dhcp...)
		x.leaveToEndpoints()
		x.denied("DHCP with a host that is no server", dhcp...)
		x.passes("a request to the outside", DHCPFrame(t, packet.Broadcast, MACA, MACA, Addr("0.0.0.0"), AllHosts, 67))
		serves := [][]byte{DHCPFrame(t, MACA, mac, mac, ip, IPA, 67), DHCPFrame(t, mac, MACA, mac, IPA, ip, 68)}
		x.denied("DHCP of a port that is no server", serves...)
		x.addServers()
		x.passes("DHCP", slices.Concat(dhcp, serves)...)
		x.denied("not DHCP", udp(68, 67).frame(t, mac, MACA, IPA, ip), udp(67, 68).frame(t, MACA, mac, ip, IPA), udp(67, 53).frame(t, MACA, mac, ip, IPA),
			DHCPFrame(t, mac, MACA, MACA, IPA, Addr("192.0.2.1"), 67))
	}
}

func TestEachFrameOfABatchHasItsOwnVerdict(t *testing.T) {
	x := newTalk(t, MACD, IPA, IPD)
	x.Must(x.SetMember(Red, "node2", 8, Member("other")))
	x.Must(x.SetMember(Red, "node2", 9, Member("open")))
	x.allow(x.onPorts(80), x.onPorts(53))
	x.passes("the query", x.out(udp(9, 53)))
	request := x.in(udp(9, 80))
	reply := x.with(GatewayMAC, IPD).in(udp(53, 9))
	var frames []walk.Frame
	var want []bool
	for _, c := range []struct {
		frame   []byte
		segment uint32
		passes  bool
	}{
		{request, 7, true}, {request, 7, true}, {request, 8, false}, {request, 7, true}, {x.in(udp(9, 81)), 7, false},
		{reply, 7, true}, {reply, 9, false}, {slices.Concat(MACB[:], reply[6:]), 9, true}, {reply, 9, false},
	} {
		b := Outer(t, c.frame, nil, uint32(Red), c.segment)
		frames = append(frames, walk.Frame{Buf: b, Len: len(b)})
		want = append(want, c.passes)
	}
	x.changePort(x.PortB, func(p *table.Port) { p.Member = Member("b") })
	x.Must(x.SetPolicy(Red, &model.Policy{Namespace: "default", Name: "b", Pods: Apps("b")[0].Pods, Ingress: everything}))
	x.w.FromUplink(x.Snapshot(), 0, frames)
	for i, f := range frames {
		if f.Verdict.Forwards() != want[i] {
			t.Errorf("frame %d got the wrong verdict %v (%v)", i, f.Verdict, f.Reason)
		}
	}
}

func TestATraceOpensNoFlow(t *testing.T) {
	x := newTalk(t, MACB, IPA, IPB)
	x.allow(nothing, notIsolated)
	trace := func(from table.PortID, frame []byte) walk.DropReason {
		s := x.Snapshot()
		got, err := walk.TracePort(s, s.PortByID(from), walk.DefaultLimits(), frame)
		x.Must(err)
		return got.Reason
	}
	trace(x.PortA, x.out(udp(9, 53)))
	x.denied("after a trace", x.in(udp(53, 9)))
	x.passes("the query", x.out(udp(9, 53)))
	if r := trace(x.PortB, x.in(udp(53, 9))); r != walk.ReasonNone {
		t.Errorf("a trace does not see the flow: %v", r)
	}
}

// withPolicies returns a snapshot in which a policy selects port A.
func withPolicies(t testing.TB) *table.Snapshot {
	x := newTalk(t, MACB, IPA, IPB)
	x.allow(x.onPorts(80), x.onPorts(53))
	return x.Snapshot()
}

// FuzzPolicies sends frames to an endpoint that has opened no connection, and whose policy allows only TCP to port 80.
// gopacket decodes each frame that passes, to check that the policy allows that frame.
func FuzzPolicies(f *testing.F) {
	for _, family := range Families {
		x := newTalk(f, MACD, family.A, family.D)
		for _, m := range []message{tcp(9, 80, flagSYN), tcp(9, 80, flagACK).part(0, true), udp(9, 80).part(24, false), sctp(9, 80, 1), x.errorAbout(x.out(udp(9, 80)))} {
			f.Add(x.in(m), Tagged(x.in(m), 0))
		}
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		x := newTalk(t, MACD, IPA, IPD)
		only := x.onPorts(80)
		only.Rules[0].Ports = only.Rules[0].Ports[:1]
		x.allow(only, nothing)
		for _, b := range [][]byte{first, second} {
			if len(b) < packet.EthernetLen || len(b) > 1400 {
				continue
			}
			b = slices.Concat(MACA[:], MACD[:], b[12:])
			if x.send(b).Verdict != walk.Local {
				continue
			}
			for _, layer := range gopacket.NewPacket(b, layers.LayerTypeEthernet, gopacket.Default).Layers() {
				if tcp, ok := layer.(*layers.TCP); ok && tcp.DstPort == 80 {
					break
				}
				if kind := layer.LayerType(); layers.LayerClassIPTransport.Contains(kind) || kind == layers.LayerTypeLLC {
					t.Fatalf("the policy passed a forbidden %v layer in %x", kind, b)
				} else if kind == layers.LayerTypeICMPv4 || kind == layers.LayerTypeICMPv6 {
					break // ignore the packet that an ICMP error quotes
				}
			}
		}
	})
}
