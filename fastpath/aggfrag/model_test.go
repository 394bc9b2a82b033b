// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

// model is a slow and obvious receiver. It knows which datagrams carry each packet, and expects the packet as soon as
// the last of them has arrived.
type model struct {
	packets []modelPacket
	arrived map[Origin]bool
}

type modelPacket struct {
	data      []byte
	datagrams []Origin
}

// send packs a batch. It computes the datagrams of each packet from the packet's position in the batch.
func (m *model) send(s *stream, size int, packets [][]byte) []datagram {
	list := s.pack(size, packets...)
	at := 0
	for _, b := range packets {
		p := modelPacket{data: b}
		for _, d := range list[at/size : (at+len(b)-1)/size+1] {
			p.datagrams = append(p.datagrams, d.Origin)
		}
		m.packets = append(m.packets, p)
		at += len(b)
	}
	return list
}

// receive returns the packets that a datagram completes.
func (m *model) receive(o Origin) (packets [][]byte) {
	m.arrived[o] = true
	for _, p := range m.packets {
		if slices.Contains(p.datagrams, o) && m.arrivedOf(p) == len(p.datagrams) {
			packets = append(packets, p.data)
		}
	}
	return packets
}

func (m *model) arrivedOf(p modelPacket) (n int) {
	for _, o := range p.datagrams {
		if m.arrived[o] {
			n++
		}
	}
	return n
}

// incomplete returns the number of packets of which some datagrams have arrived, but not all.
func (m *model) incomplete() (n int) {
	for _, p := range m.packets {
		if arrived := m.arrivedOf(p); arrived > 0 && arrived < len(p.datagrams) {
			n++
		}
	}
	return n
}

// randomBatch returns packets of few different lengths, so that the fragments of different packets often seem to fit.
func randomBatch(random *rand.Rand) (packets [][]byte) {
	lengths := []int{40, 104, 699, 700, 1397, 1400, 1554, 2800, 9054}
	for range 1 + random.IntN(6) {
		packets = append(packets, ipv6(random, lengths[random.IntN(len(lengths))]))
	}
	return packets
}

// damage loses a tenth of the datagrams, duplicates a tenth, and exchanges a third with a later one.
func damage(random *rand.Rand, sent []datagram) (list []datagram) {
	for _, d := range sent {
		switch random.IntN(10) {
		case 0:
		case 1:
			list = append(list, d, d)
		default:
			list = append(list, d)
		}
	}
	for i := range list {
		if random.IntN(3) == 0 {
			j := min(i+random.IntN(30), len(list)-1)
			list[i], list[j] = list[j], list[i]
		}
	}
	return list
}

// The streams have the same sequence numbers, and two of them differ only in their peer. Halfway through, another
// Reassembler takes over, as in an upgrade.
func checkAgainstModel(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	m := model{arrived: map[Origin]bool{}}
	streams := []stream{{Origin{Peer: 1, Stream: 1}}, {Origin{Peer: 1, Stream: 2}}, {Origin{Peer: 2, Stream: 1}}}
	var sent []datagram
	for range 30 {
		size := []int{700, 1400, 1434, 8934}[random.IntN(4)]
		sent = append(sent, m.send(&streams[random.IntN(len(streams))], size, randomBatch(random))...)
	}
	r := NewReassembler()
	list := damage(random, sent)
	for i, d := range list {
		if i == len(list)/2 {
			state := make([]byte, StateLen)
			r.Save(state)
			r = NewReassembler()
			r.Restore(state)
		}
		if m.arrived[d.Origin] {
			continue // the replay check of package esp ends a duplicate
		}
		if got, want := unpack(t, r, d), m.receive(d.Origin); !equal(got, want) {
			t.Fatalf("seed %d, datagram %+v: %d packets arrive, which differ from the model's %d", seed, d.Origin, len(got), len(want))
		}
	}
	// A packet counts twice only if its fragments on both sides of a gap cannot be related.
	if got, want := expire(t, r), m.incomplete(); got < want || got > 2*want {
		t.Errorf("seed %d: %d packets count as lost, but the model has %d incomplete ones", seed, got, want)
	}
}

func TestReassemblerAgreesWithASlowModel(t *testing.T) {
	for seed := range uint64(100) {
		checkAgainstModel(t, seed)
	}
}

func FuzzAgainstModel(f *testing.F) {
	f.Add(uint64(0))
	f.Fuzz(checkAgainstModel)
}

// A peer that has the keys can send any payloads. They are separated by the byte 0xff in the input.
func FuzzUnpack(f *testing.F) {
	var payloads [][]byte
	for _, d := range new(stream).pack(43, packetsOf(40, 100, 41)...) {
		payloads = append(payloads, d.payload)
	}
	f.Add(bytes.Join(payloads, []byte{0xff}), byte(0))
	f.Add(bytes.Join(payloads, []byte{0xff}), byte(3))
	f.Fuzz(func(t *testing.T, input []byte, shuffle byte) {
		r := NewReassembler()
		delivered := 0
		for i, payload := range bytes.Split(input, []byte{0xff}) {
			r.Unpack(Origin{Seq: uint32(i) ^ uint32(shuffle)}, payload, func(p *Packet) {
				b := slices.Concat(p.Pieces...)
				delivered += len(b)
				if b[0]>>4 != blockIPv6 || packetLen(b) != len(b) || p.Len != len(b) {
					t.Errorf("delivered %x, which is no IPv6 packet", b)
				}
			})
		}
		if delivered > len(input) {
			t.Errorf("delivered %d bytes from an input of %d", delivered, len(input))
		}
		expire(t, r)
		r.Restore(input)
		expire(t, r)
	})
}
