// SPDX-License-Identifier: Apache-2.0

// Package netns creates network namespaces and runs functions and commands in them. Any goroutine
// may call it.
package netns

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/vishvananda/netns"
)

// Do runs f on the calling goroutine with its thread in the given namespace, and returns f's error.
// Sockets that f makes stay in the namespace; goroutines that f starts do not run there. f may end
// the goroutine, as testing's FailNow does. A thread that cannot return to its own namespace stays
// locked, so that it ends with its goroutine and serves no other.
func Do(in netns.NsHandle, f func() error) (err error) {
	runtime.LockOSThread()
	home, err := netns.Get()
	if err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("open own network namespace: %w", err)
	}
	defer home.Close()
	if err := netns.Set(in); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter network namespace: %w", err)
	}
	defer func() {
		if back := netns.Set(home); back != nil {
			err = errors.Join(err, fmt.Errorf("leave network namespace: %w", back))
			return
		}
		runtime.UnlockOSThread()
	}()
	return f()
}

// DoAt is [Do] for the namespace that a file names, such as /run/netns/NAME.
func DoAt(path string, f func() error) error {
	in, err := netns.GetFromPath(path)
	if err != nil {
		return fmt.Errorf("open network namespace %s: %w", path, err)
	}
	defer in.Close()
	return Do(in, f)
}
