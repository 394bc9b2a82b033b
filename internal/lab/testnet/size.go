// SPDX-License-Identifier: Apache-2.0

package testnet

import "os"

// Long reports whether the environment has PICOT_LONG=1, as in make test-all. Tests then use their
// full sizes and counts, which take too long for every change.
func Long() bool { return os.Getenv("PICOT_LONG") == "1" }

// Size returns long if Long reports true, and otherwise usual.
func Size[T any](usual, long T) T {
	if Long() {
		return long
	}
	return usual
}
