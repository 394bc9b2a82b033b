// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"fmt"
	"os/exec"
	"path/filepath"
)

// Build compiles a program of picot's cmd folder, such as "picot", into dir, and returns the program's path.
//
// Linking picot takes about ten seconds. Unlike go build, go run keeps the linked program in Go's cache, so
// all tests share it. Build makes go run copy the program instead of running it.
func Build(dir, name string) (string, error) {
	out, err := exec.Command("go", "run", "-exec", "cp -t '"+dir+"'", "picot.dev/picot/cmd/"+name).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", name, err, out)
	}
	return filepath.Join(dir, name), nil
}
