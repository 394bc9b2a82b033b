// SPDX-License-Identifier: Apache-2.0

// Package rules compiles a network's isolation rules and policies into the form that the workers check, and
// explains their verdicts. It knows nothing about frames, flows or nodes.
//
//	selectors ─► terms: one bit for each distinct pair of selectors ─┐
//	members   ─► classes: one for each namespace and profile ────────┴─► Peer: the bits that a class matches
//	policies  ─► Port: for each service, a mask of such bits and a list of addresses
//
// Selectors are evaluated when a term or a class appears, and never for a frame. So the cost of a check hardly
// depends on the number of policies, and a pod's new labels cost one new class.
//
// A search through the rules would slow every frame, and a cache of verdicts would let a flood of new flows occupy the
// worker. With the bits, a check is one hash lookup, a binary search and a few ANDs. A filter looks up named ports for
// each frame, so that ports can share it.
//
// A policy is compiled only while it selects a port of this node, and ports with the same policies share their
// filters. [Tenants] limits the work for each namespace, over all networks.
//
// Only one goroutine may use a Tenants and its compilers. The results, [Network] and [Port], are immutable, and belong
// together only if no change lies between them. Their checks do not allocate.
package rules
