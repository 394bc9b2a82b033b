// SPDX-License-Identifier: Apache-2.0

package udp_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/model"
)

const secret, otherSecret = 0x0123456789abcdef, 0xfedcba9876543210

// srv6Packet returns an IPv6 packet of n bytes with the given traffic class and flow label, filled with id.
func srv6Packet(n int, tos, flow, id byte) []byte {
	b := bytes.Repeat([]byte{id}, n)
	copy(b, []byte{0x60 | tos>>4, tos << 4, 0, flow})
	return b
}

func framed(secret uint64, srv6 []byte) []byte {
	h := udp.Header(secret)
	return append(h[:], srv6...)
}

func TestHeaderIsGREWithKeyAndSequenceNumber(t *testing.T) {
	var gre layers.GRE
	if err := gre.DecodeFromBytes(framed(secret, nil), gopacket.NilDecodeFeedback); err != nil {
		t.Fatal(err)
	}
	if gre.Key != secret>>32 || gre.Seq != secret&0xffffffff || gre.Protocol != layers.EthernetTypeIPv6 || gre.ChecksumPresent || gre.Version != 0 {
		t.Errorf("%+v", gre)
	}
	if 20+8+len(gre.Contents) != model.UDPOverhead4 {
		t.Errorf("a GRE header of %d bytes contradicts model.UDPOverhead4", len(gre.Contents))
	}
}

func TestParseAcceptsOnlyTheSecrets(t *testing.T) {
	srv6 := srv6Packet(40, 0, 1, 7)
	for name, c := range map[string]struct {
		payload []byte
		secrets [2]uint64
		ok      bool
	}{
		"first secret":         {framed(secret, srv6), [2]uint64{secret, 0}, true},
		"second secret":        {framed(secret, srv6), [2]uint64{otherSecret, secret}, true},
		"other secret":         {framed(otherSecret, srv6), [2]uint64{secret, 0}, false},
		"zero with one secret": {framed(0, srv6), [2]uint64{secret, 0}, false},
		"zero with no secret":  {framed(0, srv6), [2]uint64{}, false},
		"short IPv6 header":    {framed(secret, srv6[:39]), [2]uint64{secret, 0}, false},
		"empty":                {nil, [2]uint64{secret, 0}, false},
	} {
		if got, ok := udp.Parse(c.payload, c.secrets); ok != c.ok || ok && !bytes.Equal(got, srv6) {
			t.Errorf("%s: %x, %t", name, got, ok)
		}
	}
	for bit := range 8 * udp.HeaderLen {
		b := framed(secret, srv6)
		b[bit/8] ^= 1 << (bit % 8)
		if _, ok := udp.Parse(b, [2]uint64{secret, otherSecret}); ok {
			t.Errorf("a header with a wrong bit %d is accepted", bit)
		}
	}
}

func TestFrameGetsECNButNotDSCPOfTheUDPPacket(t *testing.T) {
	for _, c := range []struct{ inner, outer, want byte }{{0xba, 0x03, 0xbb}, {0xba, 0x00, 0xba}, {0x00, 0xff, 0x03}, {0x02, 0x01, 0x01}} {
		frame := make([]byte, 14+60)
		udp.PutFrame(frame, srv6Packet(60, c.inner, 1, 7), c.outer)
		if want := slices.Concat(srv6.UDPMAC[:], srv6.UDPMAC[:], []byte{0x86, 0xdd}, srv6Packet(60, c.want, 1, 7)); !bytes.Equal(frame, want) {
			t.Errorf("%+v: %x", c, frame)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(framed(secret, srv6Packet(60, 2, 1, 7)), uint64(secret), uint64(0), byte(3))
	f.Add(framed(0, srv6Packet(40, 0, 1, 7)), uint64(secret), uint64(0), byte(0))
	f.Fuzz(func(t *testing.T, payload []byte, first, second uint64, tos byte) {
		want := len(payload) >= udp.HeaderLen+40 && slices.ContainsFunc([]uint64{first, second}, func(s uint64) bool {
			return s != 0 && bytes.HasPrefix(payload, framed(s, nil))
		})
		srv6, ok := udp.Parse(payload, [2]uint64{first, second})
		if ok != want || ok && !bytes.Equal(srv6, payload[udp.HeaderLen:]) {
			t.Fatalf("%x, %t", srv6, ok)
		}
		if ok {
			udp.PutFrame(make([]byte, 14+len(srv6)), srv6, tos)
		}
	})
}
