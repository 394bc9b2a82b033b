// SPDX-License-Identifier: Apache-2.0

// Package reconcile makes the kernel and the data path match the desired state.
//
//	OnDesired ──┐           ┌─ ports.go     devices, XDP programs, sockets
//	OnLinks ────┤           ├─ uplinks.go   the uplinks' programs and sockets
//	OnRoutes ───┼── Apply ──┼─ nodes.go     next hops to other nodes, picot's routes and rules
//	OnSocket ───┤           ├─ tables.go    table.Builder -> one snapshot
//	Refresh ────┘           └─ announce.go  announcements of addresses that have a new MAC
//
// The event methods (events.go) only update memory and mark the affected parts as dirty. Apply then changes
// the kernel, builds the tables, publishes them as one snapshot, and waits until no worker uses the previous
// snapshot. A failed step does not stop the other steps: Apply retries it with backoff, and NotReady or
// Problems reports it.
//
// The event loop also calls these methods when they are due:
//
//	Probe   checks the programs of all devices, and probes the other nodes (probe.go, peers.go)
//	Choose  chooses native SRv6 or UDP for each other node (transport.go, choice.go)
//	Query   repeats questions to other nodes, and checks the next hops of routes (query.go, nexthops*.go)
//	Elect   runs the elections of external ports; Apply opens those that this node holds (external*.go)
//
// Pins and device settings that an earlier agent left behind are removed once it is certain that no endpoint
// needs them (sweep.go).
//
// Only the agent's event loop may call a Reconciler, unless a method's comment states otherwise.
package reconcile
