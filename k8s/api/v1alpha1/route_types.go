// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// MaxRoutes is the number of routes that a Network can have, and MaxNextHops the number of
// next hops of one route.
const (
	MaxRoutes   = 10000
	MaxNextHops = 16
)

// NetworkRoute is a route of a network's gateway.
//
// +kubebuilder:validation:XValidation:rule="self.via.all(a, a.contains(':') == self.to.contains(':'))",message="give next hops of the same address family as the destination",fieldPath=".via"
// +kubebuilder:pruning:PreserveUnknownFields
type NetworkRoute struct {
	// to is the destination, such as 192.168.0.0/16. 0.0.0.0/0 and ::/0 are the default
	// routes.
	// +required
	To Prefix `json:"to"`
	// via lists the next hops: addresses of hosts in the network. One of them gets all packets
	// until it fails, and the others stand by. Their order does not matter.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=set
	// +required
	Via []IPAddress `json:"via"`
	// spread shares the flows among all next hops that are alive. Set it only for next hops that
	// keep no state: behind NAT or a stateful firewall, a flow breaks when it moves. The default
	// is false.
	// +optional
	Spread bool `json:"spread,omitempty"`
}
