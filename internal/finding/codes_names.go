// SPDX-License-Identifier: Apache-2.0

package finding

// These are the codes of the Deployment picot-names. They appear as Events and in its log.
const (
	// ServiceInvalid means that a Service with picot's annotations gets no records, for example because it has
	// spec.selector or a cluster IP.
	ServiceInvalid Code = "ServiceInvalid"
	// ServiceWithoutAddresses means that a Service selects ready pods, but none has an address in its Network.
	ServiceWithoutAddresses Code = "ServiceWithoutAddresses"
	// ServiceHasOldAddresses means that a Service has lost its spec.selector, but its name still leads to eth0.
	ServiceHasOldAddresses Code = "ServiceHasOldAddresses"
	// ServiceNotUpdated means that the API server does not accept the EndpointSlices of a Service.
	ServiceNotUpdated Code = "ServiceNotUpdated"
	// NamesWithoutAPI means that a replica cannot use its Lease, or cannot watch a kind of object.
	NamesWithoutAPI Code = "NamesWithoutAPI"
)
