// SPDX-License-Identifier: Apache-2.0

// Package goruntime configures the Go runtime of picot's long-running programs. Its functions affect the whole
// process, so only the commands call them.
package goruntime

import (
	"os"
	"runtime"
	"runtime/debug"
	"time"
)

const (
	// maxProcs is the maximum number of threads that run Go code at once, without the agent's workers.
	maxProcs = 4
	// gcPercent is the GOGC value that a program uses once it has listed all objects. The heap then consists
	// mostly of long-lived bindings, and Go's default of 100 would let it grow to twice their size.
	gcPercent = 30
	// listsReleasedAfter is how long ReduceMemory waits after the first sync. By then nothing refers to the
	// API server's initial list responses any more, so their memory can be freed.
	listsReleasedAfter = 20 * time.Second
)

// LimitProcs lowers GOMAXPROCS on a server with many CPUs. The Go runtime would otherwise keep a memory cache and
// a garbage collector thread for each CPU. Call it before the agent raises GOMAXPROCS for its workers.
func LimitProcs() { runtime.GOMAXPROCS(min(runtime.GOMAXPROCS(0), maxProcs)) }

// ReduceMemory makes the garbage collector run more often, unless GOGC is set. It then sleeps until the first
// lists of objects from the API server are no longer in use, and returns their memory to the operating
// system.
func ReduceMemory() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	time.Sleep(listsReleasedAfter)
	debug.FreeOSMemory()
}
