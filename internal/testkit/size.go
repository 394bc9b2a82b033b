// SPDX-License-Identifier: Apache-2.0

package testkit

import "os"

// Long reports whether the environment has PICOT_LONG=1, as in make test-all. Tests then use their
// large sizes and counts, which take too long for CI.
func Long() bool { return os.Getenv("PICOT_LONG") == "1" }

// Size selects a test's size: the argument "long" with PICOT_LONG=1, and otherwise the argument "usual".
func Size[T any](usual, long T) T {
	if Long() {
		return long
	}
	return usual
}

// CoreSize selects the size of a slow test: the argument "core" in make test, and otherwise the argument "full".
// make test-rest runs the tests of a package that calls CoreSize again, so no size is lost. It does not repeat the tests
// of scripts/core-tests, which therefore must not call it.
func CoreSize[T any](core, full T) T {
	if inCore() {
		return core
	}
	return full
}

// inCore reports whether make test runs the tests.
func inCore() bool { return os.Getenv("PICOT_CORE") == "1" }
