// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

// picot sets the Router flag in a Neighbor Advertisement only if the address's owner is a known router (RFC 4861
// section 4.4).
func TestRouterFlagOfAnswers(t *testing.T) {
	group, sol := Solicited(IP6D)
	for _, router := range []bool{false, true} {
		n := NewNode(t)
		n.Must(n.SetNeighbor(Red, table.NeighborEntry{IP: IP6D, MAC: MACD, RouterKnown: true, Router: router}))
		s := n.Snapshot()
		frames := []walk.Frame{{Buf: make([]byte, 2048), Off: walk.Headroom}}
		f := &frames[0]
		f.Len = copy(f.Buf[walk.Headroom:], NSFrame(t, group, MACA, IP6A, sol, IP6D))
		walk.New(16, walk.DefaultLimits()).FromPort(s, &s.Ports[n.PortA.Index()], frames)
		if flags := f.Bytes()[58]; f.Verdict != walk.Answered || (flags&0x80 != 0) != router {
			t.Errorf("router %t: %v with the flags %#x", router, f.Verdict, flags)
		}
	}
}

// ipFrame returns a frame from host A with an IP packet of the given protocol and payload. It has no padding.
func ipFrame(t testing.TB, dst packet.MAC, to netip.Addr, proto byte, payload ...byte) []byte {
	if to.Is4() {
		return Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv4), IP4(IPA, to, layers.IPProtocol(proto)), gopacket.Payload(payload))[:34+len(payload)]
	}
	return Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv6), IP6(IP6A, to, layers.IPProtocol(proto)), gopacket.Payload(payload))[:54+len(payload)]
}

// picot has separate drop reasons for some multicast protocols. A dropped frame gets such a reason only if the frame
// has exactly that protocol's port, type or address.
func TestKindsOfMulticast(t *testing.T) {
	x := newScene(t)
	group := packet.Broadcast
	all4 := Addr("224.0.0.1")
	all6 := Addr("ff02::1")
	udp := func(to netip.Addr) func(int) []byte {
		return func(n int) []byte { return ipFrame(t, group, to, 17, 0, 0, byte(n>>8), byte(n)) }
	}
	plain := func(last, kind int) []byte {
		return slices.Concat([]byte{1, 0x80, 0xc2, 0, 0, byte(last)}, MACA[:], []byte{byte(kind >> 8), byte(kind)})
	}
	for name, c := range map[string]struct {
		frame func(int) []byte
		want  map[walk.DropReason][]int
	}{
		"UDP port": {udp(all4), map[walk.DropReason][]int{
			walk.ReasonGroupDHCP: {67, 68}, walk.ReasonGroupMDNS: {5353}, walk.ReasonGroupOther: {66, 69, 546, 5354}}},
		"UDP port of IPv6": {udp(all6), map[walk.DropReason][]int{
			walk.ReasonGroupDHCP: {546, 547}, walk.ReasonGroupMDNS: {5353}, walk.ReasonGroupOther: {67, 545, 548}}},
		"length of a cut UDP header": {func(n int) []byte { return ipFrame(t, group, all4, 17, make([]byte, n)...) },
			map[walk.DropReason][]int{walk.ReasonGroupOther: {0, 3}}},
		"length of a cut ICMPv6 header": {func(n int) []byte { return ipFrame(t, group, all6, 58, make([]byte, n)...) },
			map[walk.DropReason][]int{walk.ReasonGroupOther: {0, 1}}},
		"ICMPv6 type": {func(n int) []byte {
			body := map[int][]byte{134: make([]byte, 8), 136: IP6A.AsSlice(), 137: slices.Concat(IP6B.AsSlice(), IP6B.AsSlice())}[n]
			return ICMP6Frame(t, group, MACA, Addr("fe80::a"), all6, uint8(n), append(make([]byte, 4), body...))
		}, map[walk.DropReason][]int{
			walk.ReasonGroupMLD: {130, 131, 132, 143}, walk.ReasonGroupND: {133, 136, 137}, walk.ReasonGroupRA: {134}, walk.ReasonGroupOther: {129, 138, 144}}},
		"last byte of a bridge's group": {func(n int) []byte { return plain(n, 38) },
			map[walk.DropReason][]int{walk.ReasonGroupSTP: {0, 1, 15}, walk.ReasonGroupOther: {16}}},
		"length or EtherType": {func(n int) []byte { return plain(0, n) },
			map[walk.DropReason][]int{walk.ReasonGroupSTP: {0x5ff}, walk.ReasonGroupOther: {0x600}}},
	} {
		for want, numbers := range c.want {
			for _, n := range numbers {
				if f := x.fromPort(c.frame(n)); f.Reason != want {
					t.Errorf("%s %d: %v, want %v", name, n, f.Reason, want)
				}
			}
		}
	}
}

// A frame's verdict does not depend on earlier frames or on the other frames of its batch.
func TestVerdictsDoNotDependOnOtherFrames(t *testing.T) {
	x := newScene(t)
	s := x.Snapshot()
	p := s.Ports[x.PortA.Index()]
	cases, r := AllCases(t), rand.New(rand.NewPCG(1, 2))
	for round := range 40 {
		x.w.Now += int64(time.Minute)
		uplink := round%4 == 0
		var batch []Case
		var frames []walk.Frame
		for len(batch) < table.Batch {
			if c := cases[r.IntN(len(cases))]; c.Uplink == uplink && c.Change == nil {
				buf := slices.Concat(make([]byte, walk.Headroom), c.Frame, make([]byte, 200))
				batch = append(batch, c)
				frames = append(frames, walk.Frame{Buf: buf, Off: walk.Headroom, Len: len(c.Frame)})
			}
		}
		if uplink {
			x.w.FromUplink(s, 0, frames)
		} else {
			x.w.FromPort(s, &p, frames)
		}
		for i, c := range batch {
			if f := frames[i]; f.Verdict != c.Verdict || f.Reason != c.Reason || f.SendsError() != c.Reply {
				t.Fatalf("%s as frame %d: %v %v, want %v %v", c.Name, i, f.Verdict, f.Reason, c.Verdict, c.Reason)
			}
		}
	}
}
