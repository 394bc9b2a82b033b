// SPDX-License-Identifier: Apache-2.0

package gro

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

const size = 1000

// fields holds the header fields of one TCP segment, which a test can change before gopacket serializes them.
type fields struct {
	ether   *layers.Ethernet
	ip4     *layers.IPv4
	ip6     *layers.IPv6
	tcp     *layers.TCP
	payload int
}

// segment returns segment i of a TCP stream whose IP identification and sequence numbers wrap around.
func segment(t testing.TB, v6 bool, i int, change func(*fields)) []byte {
	f := fields{Ether(MACB, MACA, layers.EthernetTypeIPv4), IP4(IPA, IPB, layers.IPProtocolTCP), IP6(IP6A, IP6B, layers.IPProtocolTCP),
		&layers.TCP{SrcPort: 80, DstPort: 9000, Seq: uint32(i*size - 500), ACK: true, Window: 500,
			Options: []layers.TCPOption{{OptionType: 8, OptionLength: 10, OptionData: make([]byte, 8)}}}, size}
	f.ip4.Id = uint16(i - 1)
	f.ip4.Flags = layers.IPv4DontFragment
	if change != nil {
		change(&f)
	}
	payload := make(gopacket.Payload, f.payload)
	for k := range payload {
		payload[k] = byte((i*size + k) % 251)
	}
	if v6 {
		f.ether.EthernetType = layers.EthernetTypeIPv6
		_ = f.tcp.SetNetworkLayerForChecksum(f.ip6)
		return Serialize(t, f.ether, f.ip6, f.tcp, payload)
	}
	_ = f.tcp.SetNetworkLayerForChecksum(f.ip4)
	return Serialize(t, f.ether, f.ip4, f.tcp, payload)
}

func TestOnlyTheNextSegmentIsMerged(t *testing.T) {
	const all = -1
	for _, c := range []struct {
		name string
		// at is the index of the changed segment among 70 segments. want is the expected number of merged segments.
		at, want int
		change   func(*fields)
	}{
		{"up to 64 KiB", 0, 65, nil},
		{"ECE on all", all, 65, func(f *fields) { f.tcp.ECE = true }},
		{"PSH ends the merge", 2, 3, func(f *fields) { f.tcp.PSH = true }},
		{"a shorter segment ends the merge", 2, 3, func(f *fields) { f.payload = 1 }},
		{"longer", 2, 2, func(f *fields) { f.payload++ }},
		{"no payload", 2, 2, func(f *fields) { f.payload = 0 }},
		{"gap", 2, 2, func(f *fields) { f.tcp.Seq++ }},
		{"acknowledgment", 2, 2, func(f *fields) { f.tcp.Ack++ }},
		{"window", 2, 2, func(f *fields) { f.tcp.Window++ }},
		{"timestamp", 2, 2, func(f *fields) { f.tcp.Options[0].OptionData[7]++ }},
		{"FIN", 2, 2, func(f *fields) { f.tcp.FIN = true }},
		{"port", 2, 2, func(f *fields) { f.tcp.SrcPort++ }},
		{"source MAC", 2, 2, func(f *fields) { f.ether.SrcMAC = MACD[:] }},
		{"congestion mark", 2, 2, func(f *fields) {
			f.ip4.TOS = 3
			f.ip6.TrafficClass = 3
		}},
		{"identification or flow label", 2, 2, func(f *fields) {
			f.ip4.Id++
			f.ip6.FlowLabel++
		}},
		{"CWR", all, 0, func(f *fields) { f.tcp.CWR = true }},
		{"URG", all, 0, func(f *fields) { f.tcp.URG = true }},
		{"short", all, 0, func(f *fields) { f.payload = 100 }},
		{"not TCP", all, 0, func(f *fields) {
			f.ip4.Protocol = 17
			f.ip6.NextHeader = 17
		}},
		{"fragment", all, 0, func(f *fields) {
			f.ip4.Flags = layers.IPv4MoreFragments
			f.ip6.NextHeader = 44
		}},
		{"IP version", all, 0, func(f *fields) {
			f.ip4.Version = 6
			f.ip6.Version = 4
		}},
	} {
		for v6, vnet := range map[bool][]uint16{false: {66, size, 34, 16}, true: {86, size, 54, 16}} {
			t.Run(fmt.Sprint(c.name, " IPv6 ", v6), func(t *testing.T) {
				var p Packet
				for i := range 70 {
					b := segment(t, v6, i, nil)
					if c.at == i || c.at == all {
						b = segment(t, v6, i, c.change)
					}
					p.Add(slices.Collect(slices.Chunk(b, 600)))
				}
				if p.Segments() != c.want {
					t.Fatalf("%d segments, want %d", p.Segments(), c.want)
				}
				if c.want == 0 {
					return
				}
				want, _ := binary.Append(map[bool][]byte{false: {1, 1}, true: {1, 4}}[v6], binary.NativeEndian, vnet)
				want = append(want, segment(t, v6, 0, func(f *fields) {
					if c.change != nil && c.at < c.want {
						c.change(f)
					}
					f.payload += (c.want - 1) * size
				})...)
				got := bytes.Join(p.Finish(), nil)
				tcp := got[vnetLen+vnet[2]:]
				binary.BigEndian.PutUint16(tcp[16:], ^packet.Fold(packet.Sum(tcp))) // complete the checksum, as a network device would
				if !bytes.Equal(got, want) {
					t.Errorf("%d bytes %x\nwant %d bytes %x", len(got), got[:100], len(want), want[:100])
				}
			})
		}
	}
}

func TestDamagedSegmentIsNotMerged(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		frames := [][]byte{segment(t, v6, 0, nil), segment(t, v6, 1, nil)}
		var p Packet
		for i, b := range frames {
			for bit := range 8 * len(b) {
				b[bit/8] ^= 1 << (bit % 8)
				p.Reset()
				if p.Add(frames[:1]) && p.Add(frames[1:]) {
					t.Errorf("IPv6 %t: merged with bit %d of segment %d changed", v6, bit, i)
				}
				b[bit/8] ^= 1 << (bit % 8)
			}
		}
		if n := testing.AllocsPerRun(10, func() {
			p = Packet{}
			p.Add(frames[:1])
			p.Add(frames[1:])
			p.Finish()
		}); n != 0 || p.Segments() != 2 {
			t.Errorf("undamaged: %v allocations, %d segments", n, p.Segments())
		}
	}
}

// FuzzMerge checks that gopacket decodes a merged packet as TCP, with the payloads of both frames.
func FuzzMerge(f *testing.F) {
	for _, v6 := range []bool{false, true} {
		f.Add(segment(f, v6, 0, nil), segment(f, v6, 1, nil))
	}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		payload := func(frame []byte) []byte {
			return gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Default).Layer(layers.LayerTypeTCP).LayerPayload()
		}
		var p Packet
		if p.Add([][]byte{a}) && p.Add([][]byte{b}) && !bytes.Equal(payload(bytes.Join(p.Finish(), nil)[vnetLen:]), slices.Concat(payload(a), payload(b))) {
			t.Error("the payload changed")
		}
	})
}
