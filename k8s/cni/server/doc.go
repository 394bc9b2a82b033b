// SPDX-License-Identifier: Apache-2.0

// Package server is the agent's side of the CNI plugin: it creates and deletes the NetworkEndpoints of this
// node's pods. The plugin (cmd/picot-cni) sends the requests of k8s/cni/api to the agent's control socket:
//
//	plan     checks the Pod, its Namespace and its networks, awaits their bindings, and writes nothing
//	attach   allocates addresses, creates the endpoints, and waits until they are ready
//	detach   deletes the endpoints that have the attachment's ID
//	gc       deletes the endpoints of attachments that the runtime no longer knows
//
// The requests of one ADD share one read of the Pod and its Namespace (read.go). Each endpoint has its
// attachment's ID as a label and its Pod as the owner, so a repeated DEL changes nothing. existing.go decides
// whether a pod may use an existing device of the node, and rights.go what else it may ask for.
//
// The MAC and addresses of some workloads outlive their pods, and reservation.go stores them. These are
// KubeVirt's VMs (vm.go), and StatefulSets that ask for it.
//
// [Server.Run] compares the node's Pods with the interfaces that they were given:
//
//	record.go    stores a file for each interface, with which the node keeps the endpoint
//	             while the pod has the device, even if the NetworkEndpoint is deleted
//	restore.go   recreates deleted NetworkEndpoints from these files
//	gc.go        deletes the endpoints whose device disappeared without a detach request
//	podcheck.go  reports pods that lack an interface; multus.go does so for Multus
//	status.go    writes a pod's addresses to its network-status annotation
//	replace.go   labels those of them that the controller should replace
//
// A [Server] is safe for concurrent use.
package server
