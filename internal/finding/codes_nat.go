// SPDX-License-Identifier: Apache-2.0

package finding

// These are the codes of the Deployment picot-nat. They appear as Events and in its log.
const (
	// NATBlocked means that picot-nat cannot create or update routers, because its PodTemplate is missing, it cannot list
	// the cluster's public addresses, or the API server refuses a request.
	NATBlocked Code = "NATBlocked"
	// NATStatusNotUpdated means that the API server does not accept the condition NATReady of a Network.
	NATStatusNotUpdated Code = "NATStatusNotUpdated"
	// NATWithoutAPI means that a replica cannot use its Lease, or cannot watch a kind of object.
	NATWithoutAPI Code = "NATWithoutAPI"
)
