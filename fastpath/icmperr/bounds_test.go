// SPDX-License-Identifier: Apache-2.0

package icmperr

import (
	"testing"
)

// An ICMP error is written only if the MTU fits into the error's MTU field. The buffer must also have room to quote the
// IP header and 8 more bytes.
func TestBoundsOfMTUAndRoom(t *testing.T) {
	for _, x := range []struct {
		offence           offence
		from              string
		least, most, room int
	}{
		{udp4(28), "10.0.0.1", 68, 1<<16 - 1, 14 + 28 + 28},
		{udp4(50), "10.0.0.1", 68, 1<<16 - 1, 14 + 28 + 28},
		{udp6(90), "fd00::1", 1280, 1<<32 - 1, 14 + 48 + 48},
	} {
		frame := x.offence.frame(t)
		l := layout(t, frame)
		for given, want := range map[[2]int]int{
			{x.least, x.room}: x.room, {x.most, x.room}: x.room, {x.least - 1, x.room}: 0, {x.most + 1, x.room}: 0, {x.least, x.room - 1}: 0,
		} {
			chunk := make([]byte, given[1])
			n := copy(chunk, frame)
			if got := TooBig(chunk[:n], n, &l, Source{MAC: from4.MAC, IP: addr(x.from)}, given[0]); got != want {
				t.Errorf("from %s, MTU and room %v: %d bytes, want %d", x.from, given, got, want)
			}
		}
	}
}
