// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"picot.dev/picot/internal/release"
)

// Version describes the build of a binary and the platform that it runs on.
type Version struct {
	Version string `json:"version"`         // the release, a pseudo-version or "(devel)"
	Commit  string `json:"commit"`          // the git commit of the source; empty if the binary was built without git
	Dirty   bool   `json:"dirty"`           // true if the binary was built from source with uncommitted changes
	Go      string `json:"go"`              // the Go version that built the binary
	Arch    string `json:"arch"`            // the operating system and architecture, such as linux/amd64
	Kernel  string `json:"kernel,omitzero"` // the release of the running Linux kernel
}

// ReadVersion returns the Version of the running binary. It leaves the Kernel field empty.
func ReadVersion() Version {
	v := Version{Version: release.Version(), Go: runtime.Version(), Arch: runtime.GOOS + "/" + runtime.GOARCH}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			switch s.Key {
			case "vcs.revision":
				v.Commit = s.Value
			case "vcs.modified":
				v.Dirty = s.Value == "true"
			}
		}
	}
	return v
}

// String returns the line that --version prints.
func (v Version) String() string {
	line := v.Version
	if v.Commit != "" {
		line += " commit " + v.Commit
		if v.Dirty {
			line += "+dirty"
		}
	}
	line += fmt.Sprintf(" %s %s", v.Go, v.Arch)
	if v.Kernel != "" {
		line += " kernel " + v.Kernel
	}
	return line
}
