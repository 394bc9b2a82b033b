// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net"
	"os"
	"path/filepath"
)

// Marker is the path of a unix socket by which one process tells others that a state holds. Unlike a plain file, it
// stops counting when that process is killed.
type Marker string

// Leaving returns the marker that is set while the running agent's pod is being stopped, and waits for a successor.
func Leaving(runDir string) Marker { return Marker(filepath.Join(runDir, "leaving.sock")) }

// Set sets the marker until unset is called, or the process ends.
func (m Marker) Set() (unset func(), err error) {
	_ = os.Remove(string(m)) // if a killed process's socket stays, Listen reports that
	l, err := net.Listen("unix", string(m))
	if err != nil {
		return nil, err
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = conn.Close()
		}
	}()
	return func() { _ = l.Close() }, nil
}

// IsSet reports whether a running process has set the marker.
func (m Marker) IsSet() bool {
	conn, err := net.Dial("unix", string(m))
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}
