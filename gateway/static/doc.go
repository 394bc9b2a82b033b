// SPDX-License-Identifier: Apache-2.0

// Package static decides which Static_MAC_Binding rows the gateway routers of this node need: one for each
// on-link address of another node, on every router that does not receive external ARP and NDP itself.
//
// A [NodeCache] converts Nodes to addresses and keeps the last valid state of each Node; only one goroutine
// may use it. [Plan] compares the desired rows with the existing rows. A [Verifier] finds the addresses
// for which ARP or NDP contradicts the Kubernetes objects. The package does no I/O.
//
//	follower                   gets all on-link addresses of other nodes, with override_dynamic_mac
//	source of an uplink bridge existing rows are corrected or removed; it learns new addresses itself
//	default network's router   gets no rows; it learns all addresses itself
//	deleted router             its rows are removed first: northd before 25.03 commits nothing while one is left
//
// Plan changes or removes only rows that picot inserted. It adds no row for an address that already has a row
// of another program. A [Record] recognises picot's rows after a restore of the database.
package static
