// SPDX-License-Identifier: Apache-2.0

// Package release tells which version of picot a program is.
package release

import "runtime/debug"

// version is set by the linker if make gets a VERSION.
var version string

// Version returns the release, such as v0.1.0. For other builds it returns the Go module's version: a tag, a
// pseudo-version or "(devel)".
func Version() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Version
	}
	return "(devel)"
}
