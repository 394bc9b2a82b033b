// SPDX-License-Identifier: Apache-2.0

// Package keys keeps a session of the UDP transport with each node that has an address and a public key.
//
//	initiator                       responder
//	 initiation ──────────────────►  accepts packets under the new session
//	 accepts them too ◄── response
//	 dummy packet ────────────────►  sends under the new session
//	 sends under it ◄─ dummy packet
//
// A node sends under a session only after a packet has authenticated under it, and accepts its older sessions for a
// while. So a change of keys loses no packet, and a replayed initiation changes nothing. The initiator repeats its
// last message until it gets the answer. Either node may initiate, and both may do so at once: each session has a
// rank, and both nodes use the highest.
//
// A session is replaced early if its node answers no probes, or repeats sequence numbers. Both happen when a node
// returns to a snapshot of its memory.
//
// Session keys come from ephemeral keys and are never stored. After a crash the node has no session, refuses all
// earlier packets, and makes new handshakes. In an upgrade the sessions pass to the new agent.
//
// Only the agent's event loop may call a [Manager].
//
// The dummy packets cost a second round trip, but make a replay harmless without any trust in clocks. An upgrade passes
// the sessions on, because new ones would need a round trip during its pause. Only one agent may forward at a time, so
// the two never use the same nonce (TestFailedTakeoverLeavesTheNewAgentNoSession).
package keys
