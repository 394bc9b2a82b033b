// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
)

// ipv6 returns an IPv6 packet of n bytes, whose other bytes are random.
func ipv6(random *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	b[0] = 0x60
	binary.BigEndian.PutUint16(b[4:], uint16(n-ipv6HeaderLen))
	return b
}

// packetsOf returns a packet for each length.
func packetsOf(lengths ...int) (packets [][]byte) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, n := range lengths {
		packets = append(packets, ipv6(random, n))
	}
	return packets
}

type datagram struct {
	Origin
	payload []byte
}

// stream is the sending end of a series of sequence numbers.
type stream struct{ last Origin }

// pack returns the datagrams for one batch of packets.
func (s *stream) pack(size int, packets ...[]byte) (list []datagram) {
	var p Packer
	for _, b := range packets {
		p.Add([][]byte{b[:len(b)/3], b[len(b)/3:]})
	}
	for p.More() {
		parts, _, _ := p.Next(size)
		s.last.Seq++
		list = append(list, datagram{s.last, slices.Concat(parts...)})
	}
	return list
}

// unpack returns copies of the packets that the datagrams complete.
func unpack(t testing.TB, r *Reassembler, list ...datagram) (packets [][]byte) {
	t.Helper()
	for _, d := range list {
		if !r.Unpack(d.Origin, d.payload, func(p *Packet) { packets = append(packets, slices.Concat(p.Pieces...)) }) {
			t.Fatalf("the payload with the sequence number %d is refused", d.Seq)
		}
	}
	return packets
}

// expire lets all fragments expire, and returns the number of lost packets. It fails the test if memory stays in use.
func expire(t testing.TB, r *Reassembler) int {
	t.Helper()
	for range MaxAge {
		r.Age()
	}
	if r.free != blocks || r.buckets != [buckets]index{} || r.accounts != [accounts]account{} {
		t.Fatalf("after all fragments have expired, %d of %d blocks are free, or a list is not empty", r.free, blocks)
	}
	return r.TakeLost()
}

func equal(a, b [][]byte) bool { return slices.EqualFunc(a, b, bytes.Equal) }

// The lengths and offsets are those of the example in RFC 9347 appendix A.
func TestPayloadsMatchTheExampleOfTheRFC(t *testing.T) {
	packets := packetsOf(750, 750, 60, 240, 3000)
	var p Packer
	for _, b := range packets {
		p.Add([][]byte{b})
	}
	var data []byte
	for i, want := range []struct{ offset, length, first, end int }{
		{0, 1400, 0, 2},
		{100, 1400, 1, 5},
		{2000, 1400, 4, 5},
		{600, 600, 4, 5},
	} {
		parts, first, end := p.Next(1400)
		b := slices.Concat(parts...)
		if header := []byte{0, 0, byte(want.offset >> 8), byte(want.offset)}; !bytes.HasPrefix(b, header) {
			t.Errorf("payload %d has the header %x, want %x", i, b[:HeaderLen], header)
		}
		if len(b) != HeaderLen+want.length || first != want.first || end != want.end {
			t.Errorf("payload %d has %d bytes of the packets from %d to before %d, want %+v", i, len(b)-HeaderLen, first, end, want)
		}
		data = append(data, b[HeaderLen:]...)
	}
	if p.More() || !bytes.Equal(data, slices.Concat(packets...)) {
		t.Error("the payloads together differ from the packets")
	}
}

// One of the sizes cuts the second packet within its length field.
func TestPacketsArriveInOrderWhereverTheyAreCut(t *testing.T) {
	r := NewReassembler()
	var s stream
	packets := packetsOf(1200, 40, 1554, 9054, 41, MaxPacket, 104)
	for size := 1190; size < 1250; size++ {
		if got := unpack(t, r, s.pack(size, packets...)...); !equal(got, packets) {
			t.Errorf("size %d: %d packets arrived, which differ from the %d that were sent", size, len(got), len(packets))
		}
	}
	if lost := expire(t, r); lost != 0 {
		t.Errorf("%d packets count as lost, want 0", lost)
	}
}

func TestLostDatagramCostsOnlyItsOwnPackets(t *testing.T) {
	// The datagrams carry:  0: a b c   1: c d e   2: e   3: e   4: e f
	packets := packetsOf(400, 400, 400, 400, 3000, 100)
	for lost, want := range []struct {
		arrive  []int
		counted int
	}{
		{[]int{3, 4, 5}, 1},
		{[]int{0, 1, 5}, 2},
		{[]int{0, 1, 2, 3, 5}, 1},
		{[]int{0, 1, 2, 3, 5}, 1},
		{[]int{0, 1, 2, 3}, 1},
	} {
		r := NewReassembler()
		got := unpack(t, r, slices.Delete(new(stream).pack(1000, packets...), lost, lost+1)...)
		var arrived []int
		for _, b := range got {
			arrived = append(arrived, slices.IndexFunc(packets, func(p []byte) bool { return bytes.Equal(p, b) }))
		}
		if counted := expire(t, r); !slices.Equal(arrived, want.arrive) || counted != want.counted {
			t.Errorf("without datagram %d, the packets %v arrive and %d count as lost; want %+v", lost, arrived, counted, want)
		}
	}
}

func TestFragmentWaitsUntilMaxAge(t *testing.T) {
	for age, want := range map[int]int{MaxAge - 1: 1, MaxAge: 0} {
		r := NewReassembler()
		list := new(stream).pack(1400, packetsOf(1554)...)
		unpack(t, r, list[0])
		for range age {
			r.Age()
		}
		if got := unpack(t, r, list[1]); len(got) != want {
			t.Errorf("at the age %d, %d packets arrive, want %d", age, len(got), want)
		}
	}
}

func TestMarkOnAnyDatagramReachesThePacket(t *testing.T) {
	const ect0 = 2
	for marked := range 4 {
		r := NewReassembler()
		s := stream{Origin{ECN: ect0}}
		list := s.pack(1000, packetsOf(2500, 1000, 100)...)
		list[marked].ECN = congestionExperienced
		var got []byte
		for _, d := range list {
			r.Unpack(d.Origin, d.payload, func(p *Packet) { got = append(got, p.ECN) })
		}
		want := [][]byte{{3, 2, 2}, {3, 2, 2}, {3, 3, 2}, {2, 3, 3}}[marked]
		if !bytes.Equal(got, want) {
			t.Errorf("with a mark on datagram %d, the packets have the ECN fields %v, want %v", marked, got, want)
		}
	}
}

func TestPeersThatNeverFinishAPacketDisplaceNoOtherFragments(t *testing.T) {
	r := NewReassembler()
	packets := packetsOf(9054)
	honest := (&stream{Origin{Peer: 100}}).pack(1400, packets...)
	unpack(t, r, honest[0])
	const hostilePeers, each = 4, 500
	for peer := range uint64(hostilePeers) {
		s := stream{Origin{Peer: peer}}
		for range each {
			unpack(t, r, s.pack(8900, packets...)[0])
		}
		if held := r.accountOf(peer).blocks; held > blocks/2+blocksFor(8900) {
			t.Fatalf("peer %d holds %d of %d blocks", peer, held, blocks)
		}
	}
	if got := unpack(t, r, honest[1:]...); !equal(got, packets) {
		t.Error("the packet of the honest peer is lost")
	}
	if lost := expire(t, r); lost != hostilePeers*each {
		t.Errorf("%d packets count as lost, want %d", lost, hostilePeers*each)
	}
}

func TestLongPacketsArriveAfterHundredsOfPeersHaveLostDatagrams(t *testing.T) {
	r := NewReassembler()
	packets := packetsOf(9054)
	streams := make([]stream, 500)
	for i := range streams {
		streams[i].last.Peer = uint64(i)
		streams[i].last.Stream = uint64(i)
	}
	for range 3 {
		for i := range streams {
			unpack(t, r, streams[i].pack(1194, packets...)[1:]...)
		}
	}
	for i := range streams {
		if got := unpack(t, r, streams[i].pack(1194, packets...)...); !equal(got, packets) {
			t.Fatalf("the packet of peer %d is lost, although all its datagrams have arrived", i)
		}
	}
	expire(t, r)
}

// The peer finds its sequence numbers with a Reassembler of its own.
func TestPeerCannotPutItsFragmentsIntoOneBucket(t *testing.T) {
	const fragments = 200
	own, attacked := NewReassembler(), NewReassembler()
	used := map[*index]bool{}
	var k key
	for found := 0; found < fragments; k.seq++ {
		if own.bucketOf(k) == own.bucketOf(key{}) {
			used[attacked.bucketOf(k)] = true
			found++
		}
	}
	if len(used) < fragments/20 {
		t.Errorf("%d fragments share %d buckets", fragments, len(used))
	}
}

func TestMalformedPayloadsAreRefused(t *testing.T) {
	packet := packetsOf(40)[0]
	for name, c := range map[string]struct {
		payload []byte
		ok      bool
		packets int
	}{
		"no header":           {[]byte{0, 0, 0}, false, 0},
		"another sub-type":    {slices.Concat([]byte{1, 0, 0, 0}, packet), false, 0},
		"an IPv4 packet":      {slices.Concat([]byte{0, 0, 0, 0}, packet, []byte{0x45}), false, 1},
		"a packet over 64 KB": {[]byte{0, 0, 0, 0, 0x60, 0, 0, 0, 0xff, 0xff}, false, 0},
		"padding":             {slices.Concat([]byte{0, 0, 0, 0}, packet, []byte{0}, packet), true, 1},
	} {
		packets := 0
		ok := NewReassembler().Unpack(Origin{}, c.payload, func(*Packet) { packets++ })
		if ok != c.ok || packets != c.packets {
			t.Errorf("%s: Unpack returns %v after %d packets, want %v after %d", name, ok, packets, c.ok, c.packets)
		}
	}
}

func TestFragmentsThatDisagreeAboutTheLengthGiveNoPacket(t *testing.T) {
	r := NewReassembler()
	first := new(stream).pack(1000, packetsOf(1500)...)[0]
	other := new(stream).pack(1000, packetsOf(1600)...)[1]
	if got := unpack(t, r, first, other); len(got) != 0 {
		t.Errorf("a packet of %d bytes was joined from two", len(got[0]))
	}
	if lost := expire(t, r); lost != 1 {
		t.Errorf("%d packets count as lost, want 1", lost)
	}
}

func TestSaveKeepsTheNewestFragments(t *testing.T) {
	r := NewReassembler()
	packets := packetsOf(1554)
	lossy := stream{Origin{Peer: 1}}
	for range blocks {
		unpack(t, r, lossy.pack(1400, packets...)[0])
	}
	r.Age()
	list := (&stream{Origin{Peer: 2}}).pack(1400, packets...)
	unpack(t, r, list[0])
	state := make([]byte, StateLen)
	r.Save(state)

	heir := NewReassembler()
	heir.Restore(state)
	if got := unpack(t, heir, list[1]); !equal(got, packets) {
		t.Error("the packet that was half received before Save is lost")
	}
	if lost := expire(t, heir); lost != blocks {
		t.Errorf("the next process counts %d lost packets, want %d", lost, blocks)
	}
}

// exchange returns a function that packs and unpacks one batch of packets. Every hundredth datagram is lost if lossy
// is true.
func exchange(packets [][]byte, lossy bool) func() {
	r := NewReassembler()
	var p Packer
	var o Origin
	buffer := make([]byte, 0, 2000)
	return func() {
		p.Reset()
		for i := range packets {
			p.Add(packets[i : i+1])
		}
		for p.More() {
			parts, _, _ := p.Next(1434)
			payload := buffer
			for _, part := range parts {
				payload = append(payload, part...)
			}
			o.Seq++
			if !lossy || o.Seq%100 != 0 {
				r.Unpack(o, payload, func(*Packet) {})
				r.Release()
			}
		}
		r.Age()
	}
}

func TestNoPacketAllocates(t *testing.T) {
	if n := testing.AllocsPerRun(100, exchange(packetsOf(104, 1554, 1554, 9054, 104), true)); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}

// BenchmarkPackAndUnpack measures a batch of 64 packets.
func BenchmarkPackAndUnpack(b *testing.B) {
	for name, length := range map[string]int{"short": 104, "long": 1554} {
		b.Run(name, func(b *testing.B) {
			batch := exchange(packetsOf(slices.Repeat([]int{length}, 64)...), false)
			for b.Loop() {
				batch()
			}
		})
	}
}

// The next read overwrites the payloads, also in the middle of a packet.
func TestReleasedPayloadsMayChange(t *testing.T) {
	packets := packetsOf(3000, 50, 700, 9054)
	r := NewReassembler()
	var got [][]byte
	for _, d := range new(stream).pack(600, packets...) {
		got = append(got, unpack(t, r, d)...)
		r.Release()
		clear(d.payload)
	}
	if !equal(got, packets) {
		t.Error("the packets have changed")
	}
}

func TestPacketsInOrderAreNotCopied(t *testing.T) {
	list := new(stream).pack(600, packetsOf(2997, 53, 700)...) // the second packet is cut inside its length field
	r := NewReassembler()
	var pieces [][]byte
	for _, d := range list {
		r.Unpack(d.Origin, d.payload, func(p *Packet) { pieces = append(pieces, p.Pieces...) })
	}
	for _, d := range list {
		clear(d.payload)
	}
	if got := slices.Concat(pieces...); !bytes.Equal(got, make([]byte, 3750)) {
		t.Errorf("the pieces hold %d bytes, of which some are not in the payloads", len(got))
	}
}

func TestEndOfAnotherSendersPacketCompletesNothing(t *testing.T) {
	for _, other := range []Origin{{Peer: 1}, {Stream: 1}} {
		for _, order := range [][2]int{{0, 1}, {1, 0}} {
			packets := packetsOf(1000, 1000)
			a := new(stream).pack(600, packets[0])
			b := (&stream{other}).pack(600, packets[1])
			r := NewReassembler()
			if got := unpack(t, r, a[order[0]], b[order[1]]); len(got) != 0 {
				t.Errorf("%+v: joined the halves %v of two packets", other, order)
			}
			if got := unpack(t, r, a[order[1]], b[order[0]]); !equal(got, packets) {
				t.Errorf("%+v: the other halves do not complete both packets", other)
			}
		}
	}
}
