// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// Listen creates a unix socket at path, unless a running agent uses it. Call release to close it.
func (a *Owner) Listen(path string) (l *net.UnixListener, release func(), err error) {
	// Check for another listener only if this agent did not take over from an old one. After a takeover the
	// old agent may still be listening on the path, but this agent already owns the ports and must not fail.
	if a.old == nil && inUse(path, holdTime) {
		return nil, nil, fmt.Errorf("%s is used by another agent: stop it, or give another --run-dir", path)
	}
	l, err = listen(path)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return l, func() { a.release(l, path) }, nil
}

// holdTime is how long the function inUse waits on its test connection to a unix socket. If the connection is
// still open after that time, the listening process counts as alive.
const holdTime = 2 * time.Second

// inUse reports whether a running process listens on the socket. A successful connect is not enough: the
// kernel accepts connections for a killed process until its descriptors are closed, and then resets them.
func inUse(path string, wait time.Duration) bool {
	for {
		conn, err := net.Dial("unix", path)
		if err != nil {
			return false
		}
		_ = conn.SetReadDeadline(time.Now().Add(wait))
		_, err = conn.Read(make([]byte, 1))
		_ = conn.Close()
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			return true
		}
	}
}

// listen creates a unix socket that only its owner may use. It replaces the file of an earlier socket.
func listen(path string) (*net.UnixListener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

// release closes l and removes its file. After a takeover the file belongs to the new agent, and stays.
func (a *Owner) release(l *net.UnixListener, path string) {
	if !a.takenOver {
		_ = os.Remove(path)
	}
	_ = l.Close()
}
