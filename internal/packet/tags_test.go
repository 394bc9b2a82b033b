// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// The VLAN tags that are read from a frame are written back unchanged, except that their priority becomes 0.
func TestTags(t *testing.T) {
	for _, tt := range []struct{ name, tags, want string }{
		{"none", "", ""},
		{"one", "81000064", "81000064"},
		{"priority", "8100e064", "81000064"},
		{"a tag with only a priority", "8100e000", "81000000"},
		{"largest", "81000fff", "81000fff"},
		{"service", "88a80064", "88a80064"},
		{"two", "88a800c881000064", "88a800c881000064"},
		{"two 802.1Q tags", "8100000181000002", "8100000181000002"},
		{"three", "810000018100000281000003", "8100000181000002"},
	} {
		tags, _ := hex.DecodeString(tt.tags)
		want, _ := hex.DecodeString(tt.want)
		frame := append(append(make([]byte, 12), tags...), 0x12, 0x34)
		var l Layout
		if !Parse(frame, &l) {
			t.Fatalf("%s: the frame does not parse", tt.name)
		}
		got := TagsOf(frame, &l)
		b := make([]byte, got.Len())
		got.Put(b)
		if !bytes.Equal(b, want) {
			t.Errorf("%s: got the tags %x, want %x", tt.name, b, want)
		}
	}
	if n := TagsOf([]byte{1}, &Layout{Tags: 2}).Len(); n != 0 {
		t.Errorf("got %d bytes of tags from a frame that is too short to have any, want 0", n)
	}
}
