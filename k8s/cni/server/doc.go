// SPDX-License-Identifier: Apache-2.0

// Package server is the agent's side of the CNI plugin: it creates and deletes the NetworkEndpoints of this
// node's pods. The plugin (cmd/picot-cni) sends the requests of k8s/cni/api to the agent's control socket:
//
//	plan     reads the Pod, its VM and its reservations, and lets k8s/cni/request decide; it writes nothing
//	attach   allocates addresses, creates the endpoints, and waits until they are ready
//	detach   deletes the endpoints that have the attachment's ID
//	gc       deletes the endpoints of attachments that the runtime no longer knows
//
// The requests of one ADD share one read of the Pod and its Namespace (read.go). Each endpoint has its
// attachment's ID as a label and its Pod as the owner, so a repeated DEL changes nothing. existing.go decides
// whether a pod may use an existing device of the node.
//
// reservation.go stores the MAC and addresses of workloads that keep them across pods. Each interface gets a record
// (k8s/cni/records). gc.go also deletes the endpoints whose device disappeared without a request. rehearsal.go runs an
// ADD without its writes, for k8s/podcheck.
//
// A [Server] is safe for concurrent use.
package server
