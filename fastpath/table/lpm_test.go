// SPDX-License-Identifier: Apache-2.0

package table

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/internal/packet"
)

// longestMatch is the reference implementation of a prefixTable's lookup. It tries every prefix.
func longestMatch(prefixes []netip.Prefix, a netip.Addr) int32 {
	best := int32(noMatch)
	for i, p := range prefixes {
		if p.Contains(a) && (best == noMatch || p.Bits() > prefixes[best].Bits()) {
			best = int32(i)
		}
	}
	return best
}

func tableOf(prefixes []netip.Prefix) prefixTable {
	list := make([]prefixValue, len(prefixes))
	for i, p := range prefixes {
		list[i] = prefixValue{p, int32(i)}
	}
	return newPrefixTable(list)
}

// compareWithModel compares a prefixTable with longestMatch. It looks up the first and the last address of each prefix,
// and the addresses just before and after them. The longest match can change only at these addresses.
func compareWithModel(t *testing.T, prefixes []netip.Prefix) {
	t.Helper()
	table := tableOf(prefixes)
	if len(table.starts) > 2*len(prefixes)+1 {
		t.Fatalf("%d prefixes have %d ranges", len(prefixes), len(table.starts))
	}
	for _, p := range prefixes {
		b := p.Addr().AsSlice()
		for bit := p.Bits(); bit < 8*len(b); bit++ {
			b[bit/8] |= 0x80 >> (bit % 8)
		}
		last, _ := netip.AddrFromSlice(b)
		for _, a := range []netip.Addr{p.Addr().Prev(), p.Addr(), last, last.Next()} {
			if got, want := table.lookup(packet.IPFromAddr(a)), longestMatch(prefixes, a); a.IsValid() && got != want {
				t.Fatalf("%s matches prefix %d, want %d of %v", a, got, want, prefixes)
			}
		}
	}
}

// prefixesOf makes one prefix from every three bytes of data. The first byte is the prefix length, and the other two
// bytes are repeated to fill the address. There are few such addresses, so many prefixes are nested or adjacent.
func prefixesOf(data []byte, addressLen int) (prefixes []netip.Prefix) {
	for ; len(data) >= 3; data = data[3:] {
		b := slices.Repeat(data[1:2], addressLen)
		b[addressLen/2] = data[2]
		b[addressLen-1] = data[2]
		a, _ := netip.AddrFromSlice(b)
		if p := netip.PrefixFrom(a, int(data[0])%(a.BitLen()+1)).Masked(); !slices.Contains(prefixes, p) {
			prefixes = append(prefixes, p)
		}
	}
	return prefixes
}

func TestLongestPrefixMatchesTheModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	edges := []byte{0, 1, 0x7f, 0x80, 0xfe, 0xff}
	for range 500 {
		var data []byte
		for range r.IntN(60) {
			data = append(data, byte(r.Uint32()), edges[r.IntN(len(edges))], edges[r.IntN(len(edges))])
		}
		compareWithModel(t, prefixesOf(data, 4))
		compareWithModel(t, prefixesOf(data, 16))
	}
	if empty := tableOf(nil); empty.lookup(packet.IP{Lo: 1}) != noMatch {
		t.Error("an empty table has a match")
	}
}

func FuzzLongestPrefix(f *testing.F) {
	f.Add([]byte{0, 0, 0, 32, 0xff, 0xff, 128, 0xff, 0xff, 128, 0, 0, 64, 0, 0, 65, 0, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		data = data[:min(len(data), 600)]
		compareWithModel(t, prefixesOf(data, 4))
		compareWithModel(t, prefixesOf(data, 16))
	})
}

// BenchmarkLongestPrefix measures building a table of 10,000 random prefixes, and looking up addresses in it.
func BenchmarkLongestPrefix(b *testing.B) {
	for _, addressLen := range []int{4, 16} {
		r := rand.New(rand.NewPCG(1, 2))
		prefixes := make([]netip.Prefix, 10_000)
		ips := make([]packet.IP, 10_000)
		for i := range prefixes {
			a, _ := netip.AddrFromSlice(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.Uint64()), r.Uint64())[:addressLen])
			prefixes[i] = netip.PrefixFrom(a, 16+r.IntN(a.BitLen()-15)).Masked()
			ips[i] = packet.IPFromAddr(a)
		}
		table := tableOf(prefixes)
		b.Run(fmt.Sprintf("bits=%d/lookup", 8*addressLen), func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				table.lookup(ips[i%len(ips)])
			}
		})
		b.Run(fmt.Sprintf("bits=%d/build", 8*addressLen), func(b *testing.B) {
			for b.Loop() {
				tableOf(prefixes)
			}
		})
	}
}
