// SPDX-License-Identifier: Apache-2.0

// Package podcheck compares the node's running Pods with the interfaces that they were given (k8s/cni/records):
//
//	interfaces.go        reports pods that lack an interface
//	ignored_requests.go  reports requests that have no effect
//	routes.go            reports pods that lack a route of their Network
//	history.go           remembers across a reboot which interfaces picot gave to pods through Multus
//	replace.go           labels the pods that the controller should replace
//	restore.go           recreates deleted NetworkEndpoints from the records
//	network_status.go    writes a pod's addresses to its network-status annotation
//	vm_restart.go        reports a VM that would not start again
//
// The package has no rules of its own for admitting a pod. It predicts a VM's next start with k8s/cni/request, and a
// pod's replacement with a rehearsal of the CNI [Server], which calls the same function.
package podcheck
