// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"testing"

	"golang.org/x/sys/unix"
)

func FuzzQuotedDestination(f *testing.F) {
	for _, n := range []int{0, 51, 52} {
		b := make([]byte, 52)
		b[21] = 4
		b[14] = unix.IPPROTO_UDP
		b[37] = unix.IPPROTO_UDP
		f.Add(b[:n])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
			if to, ok := quotedDestination(family, b); ok && (!to.IsValid() || to.Addr().Is4() != (family == unix.AF_INET)) {
				t.Errorf("family %d: the destination %s is invalid or of the other family", family, to)
			}
		}
	})
}
