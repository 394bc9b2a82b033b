// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// FindPicot returns the absolute path of the given picot program. By default it takes the one next to the
// running program, or else the one in PATH.
func FindPicot(given string) (string, error) {
	if given == "" {
		given = "picot"
		if self, err := os.Executable(); err == nil {
			if next := filepath.Join(filepath.Dir(self), "picot"); executable(next) {
				given = next
			}
		}
	}
	path, err := exec.LookPath(given)
	if err != nil {
		return "", fmt.Errorf("find the picot program: %w; build it with make build, or name it with --picot", err)
	}
	return filepath.Abs(path)
}

func executable(path string) bool {
	_, err := exec.LookPath(path)
	return err == nil
}
