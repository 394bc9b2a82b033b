// SPDX-License-Identifier: Apache-2.0

// Package agent contains the configuration and the event loop of a node's agent, and connects the packages
// that do the work.
//
//	manifests, API ─ model.Delta ───┐           ┌─ node        the managers of ports, paths and tables
//	linkmon ──────── link events ───┤           ├─ learner     source addresses to bindings
//	routes ───────── route changes ─┼─ loop.go ─┼─ checkpoint  the desired state on disk
//	data path ────── socket events ─┤           ├─ upgrade     ownership of the node, takeover
//	pin watch, timers, control ─────┘           └─ dhcp        leases and Router Advertisements
//
// The agent changes nothing in the kernel until it has listed the links and either listed the objects or
// loaded a checkpoint. If it cannot close a port, it exits, so that the kernel closes the sockets.
// control.go, findings.go and metrics.go report the agent's state.
//
// The goroutine that calls [Agent.Run] runs the event loop and owns the agent's state. Other goroutines, such
// as the HTTP handlers, send it messages through channels.
package agent
