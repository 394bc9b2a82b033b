// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// MaxNATAddresses is the number of addresses that spec.nat can list.
const MaxNATAddresses = 8

// NAT describes the routers that masquerade a network's members.
//
// +kubebuilder:pruning:PreserveUnknownFields
type NAT struct {
	// addresses are free addresses inside spec.prefixes, for the routers. List three of each
	// family: for the active router, the standby, and the replacement of one whose node has failed.
	// If a family has only one address, there is no standby. A change restarts the routers.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=8
	// +listType=set
	// +required
	Addresses []IPAddress `json:"addresses"`
}
