// SPDX-License-Identifier: Apache-2.0

// Package election decides which node holds the external port of one network. Each node runs its own
// [Election], which reads no clock and does no I/O. It counts time in rounds, so that a pause of this agent does
// not make other nodes look silent.
//
// A node has two sources. The network's Lease orders all changes of the holder, because a node becomes the holder
// only by a conditional write that raises the term. Queries over the data path show whether the holder works,
// and spread the latest term to nodes without the API server. A node follows the highest term from either
// source. The Lease is not renewed, so a holder needs no API server to stay active.
//
// The holder changes in these ways:
//
//   - A holder that is no longer selected, or whose device is unusable, releases the Lease. A candidate takes a
//     free Lease.
//   - If the holder stops answering, a candidate marks the Lease as challenged. It takes the Lease unless the
//     holder removes the mark within two seconds. So a broken path between two nodes moves nothing.
//   - If the outside hosts answer a candidate but not the holder, that candidate takes the Lease; see [Check].
//   - A node is cut off if no third node answers it either. A candidate that is cut off does not challenge, and
//     a holder that is cut off does not remove the mark.
//
// A node that has lost both the API server and the underlay cannot learn that it was replaced, and stays active.
// That is safe, because every node accepts outside frames only from the one holder that it follows.
//
// Only one goroutine at a time may use an Election.
package election
