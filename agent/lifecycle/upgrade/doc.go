// SPDX-License-Identifier: Apache-2.0

// Package upgrade makes one process at a time the owner of a node's ports, and passes that ownership from an
// old agent to a new one.
//
// An upgrade loses no frame: the new agent takes over the old one's memory, its sockets, and the frames that
// are in its rings.
//
//	new agent                           old agent
//	 hello ───────────────────────────►  checks format, node name and memory layout
//	 ◄────────────────────────── offer   with the memory and the lock of the pins
//	 syncs its sources, builds tables,
//	 compares them with the old status,
//	 takes over the XDP programs
//	 prepare ─────────────────────────►  pauses its event loop; workers still forward
//	 ◄────────────────────────── ready   with the sockets, the sessions' keys and a shared state page
//	 maps the rings, starts its threads
//	 go ──────────────────────────────►  workers stop between two rounds
//	 ◄───────────────────────────────    and write their state to the page
//	 takes the token, starts its workers
//	 done ────────────────────────────►  exits
//
// Forwarding pauses only between go and done, and the kernel keeps receiving into the rings meanwhile. If
// anything fails before the new agent has taken the token, the old one continues. The new agent then exits, so
// that its next start tries again. It stops the old agent only if their formats or settings rule out a takeover,
// or if the old agent's pod is being stopped anyway.
//
// An [Owner] belongs to the goroutine of the agent's event loop.
//
// Tests: TestUpgradesUnderNumberedFrames, TestInterruptedTakeoverStopsNoAgent.
package upgrade
