// SPDX-License-Identifier: Apache-2.0

// Package linkmon watches the network devices of one network namespace.
//
// The kernel's link messages can be late or merged, and are lost when the socket buffer overflows. The
// monitor therefore stores the kernel's current state and the state that it last reported, and passes only
// the difference to the handler:
//
//	subscribe -> dump -> Tracker.Update/Delete/Replace -> Tracker.Flush -> handler
//
// The monitor subscribes before it dumps the links, and does both again after an overflow. It also dumps the
// links periodically, to find deletions whose message was lost.
//
// Call [Monitor.Run] once; it calls the handler from the same goroutine. A [Tracker] does no I/O, reads no
// clock, and is not safe for concurrent use.
package linkmon
