// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// SRv6Node describes how to reach a node in the underlay. It has the same name as
// the Kubernetes Node. picot creates it, unless an administrator has written one.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=srv6nodes,scope=Cluster,shortName=srn,categories=picot
// +kubebuilder:metadata:annotations="helm.sh/resource-policy=keep"
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Locator",type=string,JSONPath=`.spec.locator`
// +kubebuilder:printcolumn:name="Addresses",type=string,JSONPath=`.spec.addresses`
// +kubebuilder:printcolumn:name="Accepted",type=string,JSONPath=`.status.conditions[?(@.type=="Accepted")].status`
// +kubebuilder:printcolumn:name="Alive",type=string,JSONPath=`.status.conditions[?(@.type=="Alive")].status`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Transport",type=string,JSONPath=`.status.receives.transport`,priority=1
// +kubebuilder:pruning:PreserveUnknownFields
type SRv6Node struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec describes how other nodes reach the node. If picot created the object, change it
	// with these annotations of the Node: picot.dev/locator, picot.dev/address,
	// picot.dev/uplink and picot.dev/next-hop.
	// +required
	Spec SRv6NodeSpec `json:"spec"`
	// status is the state of the node.
	// +optional
	Status SRv6NodeStatus `json:"status,omitempty"`
}

// SRv6NodeSpec describes how other nodes reach the node.
//
// +kubebuilder:pruning:PreserveUnknownFields
type SRv6NodeSpec struct {
	// locator is the node's SRv6 prefix: an IPv6 prefix of 32 to 64 bits. Only picot may use
	// it, and it must not overlap the locator of another node.
	// +kubebuilder:validation:MaxLength=43
	// +kubebuilder:validation:XValidation:rule="isCIDR(self) && cidr(self) == cidr(self).masked() && cidr(self).ip().family() == 6 && cidr(self).prefixLength() >= 32 && cidr(self).prefixLength() <= 64",message="want an IPv6 prefix of 32 to 64 bits, host bits zero"
	// +kubebuilder:validation:XValidation:rule="!isCIDR(self) || cidr(self).ip().isGlobalUnicast()",message="want a prefix that can be routed to one node: not unspecified, link-local or multicast"
	// +required
	Locator string `json:"locator"`

	// addresses lists the node's own addresses in the underlay, with the preferred
	// address first. Without an address, only native SRv6 can reach the node.
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:XValidation:rule="self.all(a, !isIP(a) || !ip(a).isLinkLocalUnicast())",message="want addresses that are not link-local; a link-local address belongs in nextHop"
	// +listType=atomic
	// +optional
	Addresses []IPAddress `json:"addresses,omitempty"`

	// publicKey is the output of "picot key" on the node. It is needed only with manifests, where
	// no agent can publish its key in the status. If it is set, the status's key is ignored.
	// +kubebuilder:validation:Pattern=`^([A-Za-z0-9+/]{43}=)?$`
	// +optional
	PublicKey string `json:"publicKey,omitempty"`

	// uplink overrides the agent's setting --uplink on this node. It is a list of
	// device names, name patterns or CIDRs, separated by commas.
	// +kubebuilder:validation:MaxLength=253
	// +optional
	Uplink string `json:"uplink,omitempty"`

	// nextHop is the underlay address through which the other nodes reach this node.
	// It may be link-local. If it is set, each agent installs the route to the locator.
	// Nodes on one link do not need it. Between other nodes, native SRv6 needs a route
	// from a routing daemon or a static route.
	// +optional
	NextHop IPAddress `json:"nextHop,omitempty"`

	// via lists the SRv6 segment identifiers (IPv6 addresses) that a packet visits, in this
	// order, before it reaches the node. By default packets go directly.
	// +kubebuilder:validation:MaxItems=8
	// +listType=atomic
	// +optional
	Via []IPv6Address `json:"via,omitempty"`
}

// ConditionAlive is false on an SRv6Node whose agent has stopped renewing its
// Lease.
const ConditionAlive = "Alive"

// SRv6NodeStatus is the state of the node.
type SRv6NodeStatus struct {
	// conditions describe the node's state. Accepted is false if the spec or an annotation of
	// the Node is invalid, or if the locator overlaps addresses that are in use. Alive is
	// false if the node's agent has stopped renewing its Lease. The controller writes them.
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=type
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// locator is the locator in use: the last spec.locator that covered no address
	// of a node, pod or Service. The controller writes it.
	// +kubebuilder:validation:MaxLength=43
	// +optional
	Locator string `json:"locator,omitempty"`

	// registeredUID is the metadata.uid of this SRv6Node, if the controller manages it and has
	// seen its Node. The controller writes it, and deletes such an SRv6Node when the Node is
	// missing. A copy from a backup has another UID, so it stays until its Node registers.
	// +kubebuilder:validation:MaxLength=128
	// +optional
	RegisteredUID string `json:"registeredUID,omitempty"`

	// receives describes how the node receives packets. The node's
	// agent writes it.
	// +optional
	Receives *ReceiveStatus `json:"receives,omitempty"`
}

// Transport is the way in which packets travel between nodes.
//
// +kubebuilder:validation:Enum=UDP;Native
type Transport string

const (
	// TransportUDP is SRv6 in encrypted UDP.
	TransportUDP Transport = "UDP"
	// TransportNative is plain SRv6.
	TransportNative Transport = "Native"
)

// ReceiveStatus describes how a node receives packets.
type ReceiveStatus struct {
	// transport is UDP or Native, after the setting --transport of the node's agent. A node
	// with the other transport does not reach this one. Writing the field changes no transport.
	// +optional
	Transport Transport `json:"transport,omitempty"`

	// addresses lists the addresses at which the other nodes reach this one, with the
	// preferred address first.
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	// +optional
	Addresses []string `json:"addresses,omitempty"`

	// udpPort is the port at which the node receives the packets of the transport UDP.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +optional
	UDPPort int32 `json:"udpPort,omitempty"`

	// linkLocal is the IPv6 link-local address of the node's uplink. Nodes on the same
	// link use it as the next hop for native SRv6.
	// +kubebuilder:validation:MaxLength=45
	// +optional
	LinkLocal string `json:"linkLocal,omitempty"`

	// publicKey is the node's X25519 public key in base64, by which the other nodes recognise
	// it in the handshakes of the UDP transport.
	// +kubebuilder:validation:MaxLength=44
	// +optional
	PublicKey string `json:"publicKey,omitempty"`
}

// SRv6NodeList is a list of nodes.
//
// +kubebuilder:object:root=true
type SRv6NodeList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []SRv6Node `json:"items"`
}
