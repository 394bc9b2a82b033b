// SPDX-License-Identifier: Apache-2.0

// Package attach is the agent's side of the CNI plugin: it makes and deletes the
// NetworkEndpoints of this node's pods. The plugin (cmd/picot-cni) asks for it over the
// agent's control socket with the messages of internal/cni.
//
//	plan     reads the pod, its namespace and the network; writes nothing
//	attach   allocates addresses, creates the endpoints, waits until they are ready
//	detach   deletes the endpoints that carry the ID of the attachment
//	check    reads them
//	gc       deletes those whose attachment the runtime does not know any more
//
// [Server.Run] deletes the endpoints whose device is gone: the runtime removed the pod's
// network namespace, or the node was started again, and no detach came.
//
// A pod may ask for a device that the node has already: existing.go has the rules.
//
// Nothing is kept in memory: an endpoint's label names the attachment it belongs to,
// and its owner is the Pod. So an agent that restarts, or a DEL that comes twice,
// changes nothing. A [Server] is safe for concurrent use.
package attach
