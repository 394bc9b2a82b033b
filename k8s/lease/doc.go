// SPDX-License-Identifier: Apache-2.0

// Package lease holds the coordination.k8s.io Lease of each node. It also defines the [Times] of the election in
// which the replicas of a controller choose their leader.
//
// A node's own Lease shows that its agent is running and can reach the API server. If a node has several
// agent processes, as during an upgrade, only the holder of this Lease writes bindings, and the newer process
// waits until the older one releases it. The clocks of different processes are never compared. Renewals are sent
// directly to the API server and do not wait in any queue. They also carry the agent's [Notes] about other nodes,
// and a summary of its status.
package lease
