// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/internal/wiretest"
)

// vectors holds the inputs of the test vectors.
type vectors struct {
	wiretest.Page
	t              *testing.T
	hash           uint64
	network, token uint32
}

func readVectors(t *testing.T) vectors {
	page := wiretest.Read(t)
	return vectors{
		Page: page, t: t, hash: page.Number("entropy")<<32 | page.Number("flow-label"),
		network: uint32(page.Number("network")), token: uint32(page.Number("token")),
	}
}

func (v vectors) addr(name string) netip.Addr { return netip.MustParseAddr(v.Text(name)) }

// encap returns the headers from A to B.
func (v vectors) encap(via ...netip.Addr) *Encap {
	e, err := NewEncap(EncapConfig{
		SrcMAC: uplinkMAC, DstMAC: nextHopMAC, Function: DefaultFunction, Via: via,
		Source: locator(v.t, v.Text("a-locator")), Dest: locator(v.t, v.Text("b-locator")),
	})
	testkit.Must(v.t, err)
	return e
}

func (v vectors) wantPacket(name string, frame []byte) {
	v.t.Helper()
	v.WantBytes(name, frame[packet.EthernetLen:])
}

// frame returns the named packet behind an Ethernet header.
func (v vectors) frame(name string) []byte {
	return slices.Concat(nextHopMAC[:], uplinkMAC[:], []byte{0x86, 0xdd}, v.Bytes(name))
}

// receive decapsulates the named packet at the node "a" or "b".
func (v vectors) receive(name, node string) ([]byte, *Outer) {
	v.t.Helper()
	frame, o := v.frame(name), &Outer{}
	if r := Decap(frame, locator(v.t, v.Text(node+"-locator")), DefaultFunction, o); r != OK {
		v.t.Fatalf("%s is refused: %v", name, r)
	}
	return frame, o
}

// receiveProbe is like receive, for a message in network 0 with the vectors' token.
func (v vectors) receiveProbe(name, node string, kind byte) ([]byte, *Outer) {
	v.t.Helper()
	frame, o := v.receive(name, node)
	if a, ok := ParseProbe(frame, o); !ok || a.Type != kind || a.Token != v.token {
		v.t.Fatalf("%s is read as %+v, %t", name, a, ok)
	}
	return frame, o
}

func TestWireNumbers(t *testing.T) {
	wiretest.Read(t).WantNumbers(map[string]uint64{
		"function":      DefaultFunction,
		"max-via":       MaxVia,
		"max-questions": MaxQuestions,
		"ask-next-hop":  uint64(AskNextHop),
		"ask-ticket":    uint64(AskTicket),
		"batched":       uint64(Batched),
		"more-segments": uint64(MoreSegments),
	})
}

func TestWireFrames(t *testing.T) {
	v := readVectors(t)
	inner := v.Bytes("frame")
	segment := uint32(v.Number("segment"))
	var l packet.Layout
	packet.Parse(inner, &l)
	tos := InnerTOS(inner, &l)
	v.wantPacket("packet", pushed(v.encap(), inner, v.network, segment, v.hash, tos))
	v.wantPacket("packet-via", pushed(v.encap(v.addr("via-1"), v.addr("via-2")), inner, v.network, segment, v.hash, tos))

	frame, o := v.receive("packet", "b")
	v.WantBytes("frame", frame[o.Inner:o.End])
	v.WantNumbers(map[string]uint64{"network": uint64(o.Network), "segment": uint64(o.Arg), "flow-label": uint64(o.FlowLabel)})
	if sid := NewSID(locator(t, v.Text("b-locator")), DefaultFunction, v.network, segment); sid != o.Dst {
		t.Errorf("the SID is %s, want %s", sid, o.Dst)
	}
}

func TestWireBatches(t *testing.T) {
	v := readVectors(t)
	for i, name := range []string{"batch-first", "batch-last"} {
		outer := v.Bytes("packet")
		MarkSegment(outer, i, 2)
		v.WantBytes(name, outer)

		frame, _ := v.receive(name, "b")
		outer = frame[packet.EthernetLen:]
		if mark := TakeBatch(outer); mark&Batched == 0 || (mark&MoreSegments != 0) != (i == 0) {
			t.Errorf("%s has the mark %#x", name, mark)
		}
		v.WantBytes("packet", outer)
	}
}

func TestWireProbes(t *testing.T) {
	v := readVectors(t)
	e := v.encap()
	for name, length := range map[string]int{"probe": e.ProbeLen(), "long-probe": packet.EthernetLen + 80} {
		frame := make([]byte, length)
		e.Probe(frame, v.hash, v.token)
		v.wantPacket(name, frame)

		frame, o := v.receiveProbe(name, "b", packet.ICMPv6Echo)
		n, _ := ProbeReply(frame, o, v.token)
		v.wantPacket("probe-reply", frame[:n])
	}
	v.receiveProbe("probe-reply", "a", packet.ICMPv6EchoReply)
}

func TestWireEchoes(t *testing.T) {
	v := readVectors(t)
	frame := make([]byte, v.encap().EchoLen())
	v.encap().EchoRequest(frame, v.hash, v.token)
	v.wantPacket("echo", frame)

	frame = v.frame("echo")
	EchoReply(frame)
	v.wantPacket("echo-reply", frame)
	if a, ok := ParseEchoAnswer(v.frame("echo-reply")); !ok || a.Token != v.token || a.EchoOnly {
		t.Errorf("the reply is read as %+v, %t", a, ok)
	}
}

func TestWireQueries(t *testing.T) {
	v := readVectors(t)
	questions := []Question{
		{AskNextHop, v.network, packet.IPFromAddr(v.addr("ipv4"))},
		{AskTicket, v.network, packet.IPFromAddr(v.addr("ipv6"))},
	}
	answers := Answers{uint32(v.Number("hop-alive") | v.Number("hop-active")), uint32(v.Number("ticket"))}
	v.wantPacket("query", v.encap().Query(v.hash, v.token, questions))

	frame, o := v.receiveProbe("query", "b", packet.ICMPv6Echo)
	if !IsQuery(frame, o) {
		t.Fatal("the query is read as a plain probe")
	}
	n, _ := QueryReply(frame, o, v.token, map[Question]uint32{questions[0]: answers[0], questions[1]: answers[1]})
	v.wantPacket("query-reply", frame[:n])
	if got := ParseAnswers(v.receiveProbe("query-reply", "a", packet.ICMPv6EchoReply)); got != answers {
		t.Errorf("got the answers %x, want %x", got, answers)
	}
}

func TestWireNotices(t *testing.T) {
	v := readVectors(t)
	tag := func(etherType uint64, vlan string) []byte {
		id := v.Number(vlan)
		return []byte{byte(etherType >> 8), byte(etherType), byte(id >> 8), byte(id)}
	}
	inner := v.Bytes("frame")
	tagged := slices.Concat(inner[:12], tag(0x88a8, "service-vlan"), tag(0x8100, "customer-vlan"), inner[12:])
	var l packet.Layout
	packet.Parse(tagged, &l)
	notice := Notice{
		Kind: uint8(v.Number("notice-unknown")), Network: v.network,
		IP: packet.IPFromAddr(v.addr("ipv4")), MAC: packet.MAC(v.Bytes("mac")), Tags: packet.TagsOf(tagged, &l),
	}
	v.wantPacket("notice", v.encap().Notice(v.hash, notice))
	if got, ok := ParseNotice(v.receive("notice", "b")); !ok || got != notice {
		t.Errorf("got %+v, %t, want %+v", got, ok, notice)
	}
	notice.Sender = packet.Host{MAC: notice.MAC, IP: packet.IPFromAddr(v.addr("sender-ipv4"))}
	v.wantPacket("notice-sender", v.encap().Notice(v.hash, notice))
	if got, ok := ParseNotice(v.receive("notice-sender", "b")); !ok || got != notice {
		t.Errorf("got %+v, %t, want %+v", got, ok, notice)
	}
	notice.Sender = packet.Host{}
	notice.Trail = notice.Trail.With(uint32(v.Number("other-network")))
	v.wantPacket("notice-trail", v.encap().Notice(v.hash, notice))
	if got, ok := ParseNotice(v.receive("notice-trail", "b")); !ok || got != notice {
		t.Errorf("got %+v, %t, want %+v", got, ok, notice)
	}
}

func TestWireTagsInNotices(t *testing.T) {
	v := readVectors(t)
	inner := v.Bytes("frame")
	for name, c := range map[string]struct{ tags, want []byte }{
		"none":          {nil, []byte{0, 0, 0, 0}},
		"priority only": {[]byte{0x81, 0, 0xf0, 0}, []byte{0, 0, 0x80, 0}},
		"one service":   {[]byte{0x88, 0xa8, 0x0f, 0xfe}, []byte{0, 0, 0xcf, 0xfe}},
		"inner service": {[]byte{0x81, 0, 0xf0, 1, 0x88, 0xa8, 0xff, 0xfe}, []byte{0xcf, 0xfe, 0x80, 1}},
	} {
		tagged := slices.Concat(inner[:12], c.tags, inner[12:])
		var l packet.Layout
		packet.Parse(tagged, &l)
		b := v.encap().Notice(v.hash, Notice{Tags: packet.TagsOf(tagged, &l)})
		if want := slices.Concat(make([]byte, 26), c.want); !bytes.HasSuffix(b, want) {
			t.Errorf("%s: the notice %x does not end in %x", name, b, want)
		}
	}
}

func TestWireAddressesHoldEveryBitOfTheirFields(t *testing.T) {
	v := readVectors(t)
	for bits := 32; bits <= 64; bits++ {
		prefix := netip.PrefixFrom(netip.MustParseAddr("fdff:ffff:ffff:ffff::"), bits).Masked()
		own, padded := locator(t, prefix.String()), prefix.Addr().AsSlice()[:8]
		e, err := NewEncap(EncapConfig{SrcMAC: uplinkMAC, DstMAC: nextHopMAC, Function: 0xffff, Source: own, Dest: own})
		testkit.Must(t, err)
		frame := pushed(e, v.Bytes("frame"), 0xffffff, 0xffffff, v.hash, 0)
		want := slices.Concat(padded, v.Bytes("packet")[16:24], padded, bytes.Repeat([]byte{0xff}, 8))
		if got := frame[packet.EthernetLen+8:][:32]; !slices.Equal(got, want) {
			t.Errorf("%s: got the addresses %x, want %x", prefix, got, want)
		}
		var o Outer
		if r := Decap(frame, own, 0xffff, &o); r != OK || o.Network != 0xffffff || o.Arg != 0xffffff {
			t.Errorf("%s: the packet is read as %+v: %v", prefix, o, r)
		}
	}
}

func TestWireRoutingHeadersOfEveryLength(t *testing.T) {
	v := readVectors(t)
	var via []netip.Addr
	for sid := v.addr("via-1"); len(via) < MaxVia; sid = sid.Next() {
		via = append(via, sid)
		n := byte(len(via))
		want := slices.Concat(via[0].AsSlice(), []byte{143, 2*n + 2, 4, n, n, 0, 0, 0}, v.Bytes("packet")[24:40])
		for _, hop := range slices.Backward(via) {
			want = append(want, hop.AsSlice()...)
		}
		frame := pushed(v.encap(via...), v.Bytes("frame"), v.network, uint32(v.Number("segment")), v.hash, 0)
		if got := frame[packet.EthernetLen+24:]; !bytes.HasPrefix(got, want) {
			t.Errorf("%d SIDs: got %x from the destination on, want %x", n, got, want)
		}
	}
}

func TestWireLongestQuery(t *testing.T) {
	v := readVectors(t)
	const countAt = packet.IPv6Len + 19
	q := Question{AskTicket, v.network, packet.IPFromAddr(v.addr("ipv6"))}
	want := func(name string, size int, got []byte) {
		b := v.Bytes(name)
		if !slices.Equal(got[packet.EthernetLen+countAt:], append([]byte{MaxQuestions}, bytes.Repeat(b[len(b)-size:], MaxQuestions)...)) {
			t.Errorf("the longest %s is %x", name, got)
		}
	}
	frame := v.encap().Query(v.hash, v.token, slices.Repeat([]Question{q}, MaxQuestions))
	want("query", 20, frame)
	var o Outer
	Decap(frame, locator(t, v.Text("b-locator")), DefaultFunction, &o)
	n, _ := QueryReply(frame, &o, v.token, map[Question]uint32{q: uint32(v.Number("ticket"))})
	want("query-reply", 4, frame[:n])
}
