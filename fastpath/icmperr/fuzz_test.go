// SPDX-License-Identifier: Apache-2.0

package icmperr

import (
	"bytes"
	"testing"

	"picot.dev/picot/internal/packet"
)

// FuzzWrite writes each kind of ICMP error about an arbitrary frame, and checks the error with gopacket. An error must
// not depend on the buffer's bytes after the frame, and must never be able to cause another ICMP error.
func FuzzWrite(f *testing.F) {
	tagged := udp6(1400)
	tagged.tags = []uint16{100, 7}
	options := udp4(600)
	options.options = 40
	for _, o := range []offence{udp4(0), udp4(1400), udp6(0), udp6(1400), tagged, options} {
		f.Add(o.frame(f))
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		var l packet.Layout
		if len(frame) > 3800 || !packet.Parse(frame, &l) {
			return
		}
		src, kinds := from4, kinds4(from4)
		if l.IsIPv6() {
			src, kinds = from6, kinds6(from6)
		}
		allowed := Allowed(frame, &l)
		for name, k := range kinds {
			got := written(t, frame, 0x00, k.write)
			if (len(got) > 0) != allowed {
				t.Fatalf("%s: %d bytes, Allowed is %v", name, len(got), allowed)
			}
			if !allowed {
				continue
			}
			if again := written(t, frame, 0xff, k.write); !bytes.Equal(got, again) {
				t.Fatalf("%s depends on the buffer's bytes after the frame", name)
			}
			verify(t, frame, got, src, k)
			if el := layout(t, got); Allowed(got, &el) {
				t.Fatalf("%s may be answered with an error", name)
			}
		}
	})
}
