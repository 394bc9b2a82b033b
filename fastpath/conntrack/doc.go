// SPDX-License-Identifier: Apache-2.0

// Package conntrack makes the policies of a port stateful: it remembers who opened each flow, so that replies pass.
//
//	packet.go  reads the flow of a frame, and refuses what could hide it
//	check.go   decides a packet from the table and the port's rules
//	table.go   stores the flows of one port, in words that all workers share
//	room.go    chooses the flow that a full table forgets
//
// The table holds no verdict. Each packet is checked against the current rules for the direction in which its flow
// was opened, so a change of the rules needs no change of the table.
//
// Flows are also tracked in a direction, ingress or egress, that no policy restricts. Otherwise, after a rule is
// removed, a server's next packet would open a flow of its own, and keep the forbidden connection alive.
//
// Any worker may decide either direction of a flow, so all workers share the table. An entry is one atomic word with
// keyed hashes, so the table needs no lock and no garbage collection. The hash includes the MAC of a static address's
// owner, so a later pod with that address cannot reply in an old flow.
//
// A check does not allocate, lock or log.
package conntrack
