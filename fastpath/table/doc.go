// SPDX-License-Identifier: Apache-2.0

// Package table holds the tables that the data path reads: ports, networks, nodes, the FDB, neighbours,
// routes, and the members that isolation rules and policies name.
//
// A [Snapshot] is immutable, so any goroutine may read it for any length of time. A [Builder] keeps the state
// from which snapshots are made, and only one goroutine may use it. [Builder.Snapshot] shares all unchanged
// parts with the previous snapshot. Its few atomic values, such as [Router.Heard], are shared by all snapshots.
//
// An FDB entry refers to its port or node by a stable index, so a node's next hop or a port's state can
// change without rewriting the FDB. An entry may be added before or after its network, port or node. A
// snapshot depends only on the current state, not on the order of the changes.
//
// The Builder does not reuse a freed index until [Builder.Release] confirms that no reader uses a snapshot
// that refers to it.
package table
