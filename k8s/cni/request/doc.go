// SPDX-License-Identifier: Apache-2.0

// Package request decides which interfaces a pod gets. [Decide] takes the Pod, its VM, the Networks and the
// reservations, and returns the interfaces or a [Refusal].
//
// The package does no I/O. The CNI server (k8s/cni/server) reads the objects for a real ADD. The pod checks
// (k8s/podcheck) call the same function for a pod that does not exist yet, so a prediction cannot differ from an ADD.
//
// Only the API server can tell whether another workload has a MAC or an address, so that is not decided here.
//
// The MAC and addresses of KubeVirt's VMs, and of StatefulSets that ask for it, outlive their pods (reservation.go).
// An interface can be a trunk, which has a further endpoint for each of its VLANs (trunk.go).
package request
