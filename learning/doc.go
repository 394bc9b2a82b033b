// SPDX-License-Identifier: Apache-2.0

// Package learning decides which node and endpoint own a learned binding. It discovers hosts from their
// traffic, follows them when they move, and deletes their bindings when they fall silent.
//
// The package is deterministic. It does no I/O, starts no goroutine and receives the time as an argument, so
// the same inputs produce the same [Intents] in the same order. A [Core] belongs to one goroutine. Package
// learning/learner runs it, and its package comment shows the whole path of a learned address.
//
// # The state table
//
// A claim is a frame's evidence that a MAC or an address is at a port. For every key, a [Core] keeps the
// binding that the cluster stores, and the claim that is not stored yet. Each input changes one of the two,
// and the table then determines the action. "Here" means this node and the port of the claim.
//
//	stored binding                   | strong claim                  | weak claim        | no claim
//	---------------------------------+-------------------------------+-------------------+----------
//	none                             | create                        | create (FDB only) | -
//	learned, here                    | mark as seen                  | mark as seen      | see below
//	learned, other port of this node | take over                     | -                 | see below
//	learned, other node              | take over                     | -                 | -
//	static, or claimed by a local    | -                             | -                 | -
//	 endpoint                        |                               |                   |
//
// Only k8s/bindings writes static bindings.
//
// For a learned binding of this node without a competing claim, the first matching row applies:
//
//	its endpoint was deleted or recreated, its port is down, | delete at once
//	 or its network no longer learns or contains it          |
//	the labels or the router flag have changed               | update
//	the host is silent, and a new one needs its room         | delete, if the data path confirms that (room.go)
//	the host was not seen for Expiry                         | delete, if the data path confirms that
//	a Neighbor was not seen for Probe                        | probe the host, again every ProbeEvery
//	the host was seen, and the last write is Refresh ago     | refresh, within the budget (refresh.go)
//
// The source address of a data packet (arpnd.Packet) counts as a strong claim, unless a live node binds the
// address to another MAC. Such a claim and any request for a learned or
// virtual address begin an inquiry: the owner's node probes the owner, and a candidate gets the binding only if the
// owner is silent (inquiry.go, candidates.go). A request for an unknown address begins a search, which probes the
// ports that may have it (search.go).
//
// # Further rules
//
//   - An address is learned only on the port that has its MAC. It must belong to the network and
//     must not be the gateway's.
//   - A port cannot take over a binding from a host that the isolation rules keep from it, and may cause
//     only a limited number of changes per second (fairness.go).
//   - When a MAC moves to this node, its learned Neighbors move with it.
//   - All that a VM's port has learned follows the VM in a migration (migration.go).
//   - A claim ends when it is stored or is no longer allowed. One that is older than ReReport also
//     ends if the owner was seen after it, or answers an inquiry. A later claim replaces an earlier one.
//   - The next agent takes over the claims (unstored.go).
//   - An address that changes to another MAC on the same port is updated, which is not a move.
//   - A host that checked an address by DAD or ARP probes is later probed for that address.
//   - A binding that moves too often waits for its rate limit, and is reported as a duplicate (conflict.go).
//   - A node that loses a host to another node probes the old port once. If the host still answers
//     there, the binding returns. If the port loses the host again, it returns only from a silent owner.
//   - The EUI-64 link-local address of a static MAC is never learned. Its other link-local addresses
//     are written once and never refreshed. With port security they are learned even if the
//     network does not learn (linklocal.go).
//   - Nothing is learned at an external port.
//
// At most one write per key is in flight, except that any other write may replace a refresh. Each write has
// the UID and resourceVersion on which it was decided as its precondition, and after a conflict the core
// decides again from the current state. The core ignores watch events that are older than its own last write.
package learning
