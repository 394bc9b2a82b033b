// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"strconv"
	"strings"
)

// Tags holds up to two VLAN tags of a frame (IEEE 802.1Q clause 9), without their priority. The outer tag is
// in the low 16 bits. Each tag consists of the VLAN ID, a flag for service tags, and a flag that the tag is
// present. The zero value means no tags.
type Tags uint32

const (
	tagPresent = 1 << 15
	tagService = 1 << 14
	tagVID     = 1<<12 - 1
)

// TagsOf returns the VLAN tags that Parse found in the frame.
func TagsOf(frame []byte, l *Layout) (t Tags) {
	for i := range min(int(l.Tags), 2) {
		at := EthernetLen - 2 + i*VLANLen
		if len(frame) < at+VLANLen {
			break
		}
		one := Tags(tagPresent | binary.BigEndian.Uint16(frame[at+2:])&tagVID)
		if binary.BigEndian.Uint16(frame[at:]) == EtherTypeQinQ {
			one |= tagService
		}
		t |= one << (16 * i)
	}
	return t
}

// Len returns the number of bytes that the tags occupy in a frame.
func (t Tags) Len() (n int) {
	for ; t != 0; t >>= 16 {
		n += VLANLen
	}
	return n
}

// Put writes the tags as they appear between the source MAC and the EtherType. b must have at least t.Len()
// bytes.
func (t Tags) Put(b []byte) {
	for ; t != 0; t >>= 16 {
		typ := uint16(EtherTypeVLAN)
		if t&tagService != 0 {
			typ = EtherTypeQinQ
		}
		binary.BigEndian.PutUint16(b, typ)
		binary.BigEndian.PutUint16(b[2:], uint16(t&tagVID))
		b = b[VLANLen:]
	}
}

// String returns the VLAN IDs, the outer one first, such as "100" or "s10.20". An "s" marks a service tag.
func (t Tags) String() string {
	var ids []string
	for ; t != 0; t >>= 16 {
		id := strconv.Itoa(int(t & tagVID))
		if t&tagService != 0 {
			id = "s" + id
		}
		ids = append(ids, id)
	}
	return strings.Join(ids, ".")
}

// ParseTags is the reverse of [Tags.String].
func ParseTags(text string) (t Tags, ok bool) {
	if text == "" {
		return 0, true
	}
	for i, id := range strings.SplitN(text, ".", 2) {
		digits, service := strings.CutPrefix(id, "s")
		n, err := strconv.ParseUint(digits, 10, 12)
		if err != nil {
			return 0, false
		}
		if service {
			n |= tagService
		}
		t |= Tags(tagPresent|n) << (16 * i)
	}
	return t, true
}
