// SPDX-License-Identifier: Apache-2.0

// Package lease holds picot's coordination.k8s.io Leases: one for each node, and one that elects the active
// replica of the controller.
//
// Two processes never lead at the same time. A leader that cannot renew stops before others may take the
// Lease (see [Times]). The clocks of different nodes are never compared.
//
// A node's own Lease shows that its agent is running and can reach the API server. If a node has several
// agent processes, as during an upgrade, only the holder of this Lease writes bindings, and the newer process
// waits until the older one releases it. Renewals are sent directly to the API server and do not wait in any
// queue. They also carry the agent's [Notes] about other nodes, and a summary of its status.
package lease
