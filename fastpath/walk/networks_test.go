// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// twin is one of many networks that use the same MACs and IP addresses. In each network, hosts A and B are on this
// node, and host D is on another node. All three hosts have the same label and the same segment ID (the number of an
// endpoint on its node). The isolation rules let these hosts reach only each other.
type twin struct {
	id, segment uint32
	a, b        table.PortID
	locator     srv6.Locator
	own         packet.MAC // the MAC to which D's IP addresses resolve in this network
}

// newTwins returns tables with more than 256 networks, ports and nodes. For each bit of a network ID, there are two
// networks whose IDs differ only in that bit.
func newTwins(t *testing.T) (*table.Snapshot, []twin) {
	n, all := NewNode(t), make([]twin, 5*table.Batch)
	for i := range all {
		x := &all[i]
		x.id = uint32(1000 + i)
		x.segment = uint32(table.MaxSegment) - 3 - 4*uint32(i)
		x.own = packet.MAC{2, 9, 4: byte(i >> 8), 5: byte(i)}
		if i <= 24 {
			x.id = srv6.MaxNetwork &^ (1 << i)
		}
		name := fmt.Sprint("twin", i)
		id := table.NetworkID(x.id)
		only := Apps(fmt.Sprint(i))
		x.locator = MustLocator(fmt.Sprintf("2001:db8:1:%x::/64", i))
		encap, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: UplinkMAC, DstMAC: RouterMAC, Source: SelfLocator, Dest: x.locator, Function: srv6.DefaultFunction})
		n.Must(err)
		n.Must(n.SetNode(table.Node{Name: name, Locator: x.locator, Alive: true, NextHops: []table.NextHop{{Encap: encap, MTU: 1500}}}))
		n.Must(n.SetNetwork(model.Network{
			ID: x.id, Name: name, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00:10::/64")},
			Isolation: model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{{From: only, To: only}}},
		}))
		segment := table.Segment(x.segment)
		member := Member(fmt.Sprint(i))
		n.Must(n.SetMember(id, name, segment, member))
		n.Must(n.SetMember(id, "node2", segment, member)) // the function Outer builds frames from node2, so node2 needs this member
		port := func(mac packet.MAC) table.PortID {
			p := n.AddEndpoint(name+mac.String(), id, mac)
			n.Must(n.SetPort(table.Port{ID: p, Name: name + mac.String(), Network: id, MAC: mac, Segment: segment, Member: member, MTU: 1500}))
			n.Must(n.SetFDB(id, table.FDBEntry{MAC: mac, Port: p, Segment: segment, Static: true}))
			return p
		}
		x.a, x.b = port(MACA), port(MACB)
		for mac, in := range map[packet.MAC]table.Segment{MACD: segment, x.own: segment, MACDenied: segment ^ 1<<(i%24)} {
			n.Must(n.SetFDB(id, table.FDBEntry{MAC: mac, Node: name, Segment: in, Static: true}))
		}
		for _, f := range Families {
			n.Must(n.SetNeighbor(id, table.NeighborEntry{IP: f.D, MAC: x.own, Static: true}))
		}
	}
	return n.Snapshot(), all
}

// isFor reports whether a frame's outer headers contain this network's ID and segment ID, and lead to the node of host
// D.
func (x *twin) isFor(f walk.Frame) bool {
	var o srv6.Outer
	return srv6.Decap(f.Bytes(), x.locator, srv6.DefaultFunction, &o) == srv6.OK && o.Network == x.id && o.Arg == x.segment
}

func TestFramesFromAPortStayInTheirNetworkAndSegment(t *testing.T) {
	s, twins := newTwins(t)
	w := walk.New(len(s.Ports), walk.DefaultLimits())
	group, solicited := Solicited(IP6D)
	for v6, request := range map[bool][]byte{false: ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPD), true: NSFrame(t, group, MACA, IP6A, solicited, IP6D)} {
		for _, x := range twins {
			run := func(frame []byte) walk.Frame { return Run(t, s, s.Ports[x.a.Index()], w, Case{Frame: frame}) }
			if f := run(UDPFrame(MACB, MACA, v6, 5, 30)); f.Verdict != walk.Local || int(f.Port) != x.b.Index() {
				t.Fatalf("%+v, to B: got %v %v, port %d; want this network's port B", x, f.Verdict, f.Reason, f.Port)
			}
			if f := run(UDPFrame(MACD, MACA, v6, 5, 30)); f.Verdict != walk.Remote || !x.isFor(f) {
				t.Fatalf("%+v, to D: got %v %v, want this network's outer headers: %x", x, f.Verdict, f.Reason, f.Bytes())
			}
			if f := run(UDPFrame(MACDenied, MACA, v6, 5, 30)); f.Reason != walk.ReasonSegment {
				t.Fatalf("%+v, to another segment: %v %v", x, f.Verdict, f.Reason)
			}
			if f := run(request); f.Verdict != walk.Answered || !bytes.Contains(f.Bytes(), x.own[:]) {
				t.Fatalf("%+v, request for D: got %v %v, want an answer with this network's MAC: %x", x, f.Verdict, f.Reason, f.Bytes())
			}
		}
	}
}

// Each frame of a batch belongs to a different network.
func TestFramesFromTheUnderlayStayInTheirNetworkAndSegment(t *testing.T) {
	s, twins := newTwins(t)
	w := walk.New(len(s.Ports), walk.DefaultLimits())
	for _, v6 := range []bool{false, true} {
		for some := range slices.Chunk(twins, table.Batch) {
			// Flipping any of the bits 0 to 23 makes the segment ID wrong. Bit 24 is outside the ID, so the last round
			// sends the correct ID.
			for bit := range 25 {
				var frames []walk.Frame
				for _, x := range some {
					outer := Outer(t, UDPFrame(MACA, MACD, v6, 5, 30), nil, x.id, (x.segment^1<<bit)&srv6.MaxSegment)
					frames = append(frames, walk.Frame{Buf: outer, Len: len(outer)})
				}
				w.FromUplink(s, 0, frames)
				for i, f := range frames {
					delivered := f.Verdict == walk.Local && int(f.Port) == some[i].a.Index()
					if (bit < 24 && f.Reason != walk.ReasonSegment) || (bit == 24 && !delivered) {
						t.Fatalf("%+v, bit %d of the segment is wrong: %v %v, port %d", some[i], bit, f.Verdict, f.Reason, f.Port)
					}
				}
			}
		}
	}
	tooLong := UDPFrame(MACA, MACD, true, 5, 1500)
	for _, x := range twins {
		w.Now += int64(time.Second)
		if f := Run(t, s, table.Port{}, w, Case{Uplink: true, Frame: Outer(t, tooLong, nil, x.id, x.segment)}); !f.SendsError() || !x.isFor(f) {
			t.Fatalf("%+v, error about a frame that is too long: %v %v: %x", x, f.Verdict, f.Reason, f.Bytes()[:srv6.BaseOverhead])
		}
	}
}
