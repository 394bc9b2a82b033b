// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// offMainThread runs f on any thread but the main thread, whose name ps shows as that of the process.
func offMainThread(f func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if unix.Gettid() != unix.Getpid() {
		f()
		return
	}
	var other sync.WaitGroup
	other.Go(f)
	other.Wait()
}
