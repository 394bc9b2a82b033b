// SPDX-License-Identifier: Apache-2.0

package xsktest

import (
	"testing"

	"picot.dev/picot/xsk"
)

// RequireHandover skips a test that calls [xsk.FromFD], if this kernel refuses that.
func RequireHandover(tb testing.TB) {
	tb.Helper()
	if !xsk.CanHandOver() {
		tb.Skip("needs Linux 6.4, which can hand over AF_XDP sockets")
	}
}

// RequireWholeUDP skips a test in which a tap or a packet socket passes UDP with segmentation offload. That needs Linux
// 6.2, so the check for 6.4 is close enough.
func RequireWholeUDP(tb testing.TB) {
	tb.Helper()
	if !xsk.CanHandOver() {
		tb.Skip("this test of UDP with segmentation offload runs only on Linux 6.4 or later")
	}
}

// RequireSafeKernel skips a test that needs a real AF_XDP socket on a veth, if [xsk.Open] refuses that on this kernel.
func RequireSafeKernel(tb testing.TB) {
	tb.Helper()
	if err := xsk.CheckKernel(); err != nil {
		tb.Skip(err)
	}
}
