// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Network is an L2 network that spans all nodes. A pod joins it with the annotation
// picot.dev/networks. Its name is a DNS label.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=networks,scope=Cluster,shortName=pnet,categories=picot
// +kubebuilder:metadata:annotations="helm.sh/resource-policy=keep"
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="ID",type=integer,JSONPath=`.status.id`
// +kubebuilder:printcolumn:name="Prefixes",type=string,JSONPath=`.spec.prefixes`
// +kubebuilder:printcolumn:name="Allocated",type=integer,JSONPath=`.status.pools[0].allocated`
// +kubebuilder:printcolumn:name="Free",type=integer,JSONPath=`.status.pools[0].free`
// +kubebuilder:printcolumn:name="MTU",type=integer,JSONPath=`.spec.mtu`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`,priority=1
// +kubebuilder:printcolumn:name="In-Use",type=string,JSONPath=`.status.conditions[?(@.type=="InUse")].status`,priority=1
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')",message="a network's name is a DNS label: at most 63 of a-z, 0-9 and -"
// +kubebuilder:validation:XValidation:rule="has(self.status) && has(self.status.id) ? !has(self.spec.id) || self.spec.id == self.status.id : has(self.spec.id) == has(oldSelf.spec.id) && (!has(self.spec.id) || self.spec.id == oldSelf.spec.id)",message="id is immutable: make a new network",fieldPath=".spec.id"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.status) || !has(oldSelf.status.id) || has(self.status) && has(self.status.id) && self.status.id == oldSelf.status.id",message="id is immutable: make a new network",fieldPath=".status.id"
// +kubebuilder:pruning:PreserveUnknownFields
type Network struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec is the configuration of the network.
	// +required
	Spec NetworkSpec `json:"spec"`
	// status is the state of the network. The controller writes it.
	// +optional
	Status NetworkStatus `json:"status,omitempty"`
}

// NetworkSpec describes a network.
//
// +kubebuilder:validation:XValidation:rule="!has(self.mtu) || self.mtu >= 1280 || !has(self.prefixes) || !self.prefixes.exists(p, p.contains(':'))",message="a network with IPv6 prefixes needs an mtu of at least 1280 (RFC 8200 section 5)"
// +kubebuilder:validation:XValidation:rule="!has(self.allocation) || !has(self.allocation.ranges) || self.allocation.ranges.all(r, !isCIDR(r) || has(self.prefixes) && self.prefixes.exists(p, !isCIDR(p) || cidr(p).containsIP(cidr(r).ip()) && cidr(p).prefixLength() <= cidr(r).prefixLength()))",message="each range of allocation must be inside one of the network's prefixes"
// +kubebuilder:validation:XValidation:rule="!has(self.gateway) || self.gateway.addresses.all(a, !isIP(a) || has(self.prefixes) && self.prefixes.exists(p, !isCIDR(p) || cidr(p).containsIP(a) || p.contains(':') && cidr('fe80::/10').containsIP(a)))",message="each address must be inside one of the network's prefixes, or IPv6 link-local in a network with an IPv6 prefix",fieldPath=".gateway.addresses"
// +kubebuilder:validation:XValidation:rule="!has(self.external) || !has(self.prefixes) || self.prefixes.all(p, has(self.allocation) && has(self.allocation.exclude) && p in self.allocation.exclude) || self.?allocation.?ranges.orValue([]).size() > 0 || self.?dhcp.?server.orValue('Picot') == 'Network'",message="a network with an external port shares its prefixes with physical hosts: list the addresses that only picot uses, or list all prefixes in allocation.exclude, or set dhcp.server to Network, or remove the prefixes",fieldPath=".allocation.ranges"
// +kubebuilder:validation:XValidation:rule="!has(self.external) || !has(self.gateway)",message="picot is no router in a network with an external port: remove the gateway, and name the LAN's router in routes[].via",fieldPath=".gateway"
// +kubebuilder:validation:XValidation:rule="!has(self.external) || !has(self.nat)",message="picot runs no routers in a network with an external port: remove nat, and name the LAN's router in routes[].via",fieldPath=".nat"
// +kubebuilder:pruning:PreserveUnknownFields
type NetworkSpec struct {
	// namespaceSelector selects the namespaces whose pods and NetworkEndpoints may join the
	// network; {} selects all. Select by kubernetes.io/metadata.name if tenants may edit their
	// Namespace. Endpoints that have joined stay connected when the selector changes.
	// +required
	NamespaceSelector *LabelSelector `json:"namespaceSelector,omitempty"`

	// id identifies the network on the wire, from 1 to 16777215. It is immutable. If it is
	// unset, picot allocates an ID and shows it in status.id. If two networks have the same
	// ID, only the network that had it first is in effect.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=16777215
	// +optional
	ID int32 `json:"id,omitempty"`

	// prefixes are the network's IPv4 and IPv6 subnets, such as 10.0.0.0/24 or fd00::/64.
	// picot allocates addresses from them, and answers ARP and NDP only for addresses inside
	// them. Each network, even without IPv6, includes fe80::/10. Without prefixes, picot
	// allocates no addresses, and the network is a plain switch: members with the port security
	// MAC or None can use any subnet.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:XValidation:rule="self.all(p, !isCIDR(p) || self.exists_one(q, isCIDR(q) && cidr(p) == cidr(q)))",message="list each prefix once"
	// +listType=set
	// +optional
	Prefixes []Prefix `json:"prefixes,omitempty"`

	// allocation limits the pool: the addresses that picot allocates, and that a pod may ask for
	// without a grant. If it is unset, the pool has all prefixes. It never has the addresses of
	// the gateway or of spec.nat, the first address of a prefix, or an IPv4 broadcast address. With
	// an external port and without ranges, it is empty.
	// +optional
	Allocation *Allocation `json:"allocation,omitempty"`

	// mtu is the size in bytes of the largest IP packet that a workload may send: at least 68,
	// or 1280 with an IPv6 prefix. It defaults to 1500. With the transport Native, the underlay
	// must carry 54 bytes more. A change applies only to new pods.
	// +kubebuilder:default=1500
	// +kubebuilder:validation:Minimum=68
	// +kubebuilder:validation:Maximum=32000
	// +optional
	MTU int32 `json:"mtu,omitempty"`

	// gateway is a router that picot provides on every node. It forwards between the network's
	// prefixes, and to the next hops of spec.routes. If it is unset, the network has no
	// gateway. A network with an external port cannot have one.
	// +optional
	Gateway *Gateway `json:"gateway,omitempty"`

	// external connects the network to a physical link, on each selected node.
	// With spec.prefixes, it needs spec.allocation.ranges, or all prefixes in
	// spec.allocation.exclude, or the value Network in spec.dhcp.server.
	// +optional
	External *ExternalPort `json:"external,omitempty"`

	// routes tell the gateway where to send packets for destinations outside the
	// network's prefixes. The route with the longest matching prefix applies. Each
	// route needs a gateway address of its family. With an external port there is no gateway:
	// each route has one next hop, and the members send to it directly.
	// +kubebuilder:validation:MaxItems=10000
	// +listType=atomic
	// +optional
	Routes []NetworkRoute `json:"routes,omitempty"`

	// nat gives the members internet access through routers that picot runs. It adds a default
	// route for each address family that it lists, and each such family needs a gateway address.
	// The routers run only if picot is installed with nat.enabled.
	// +optional
	NAT *NAT `json:"nat,omitempty"`

	// dhcp controls how guests get their addresses, routes and name servers. If it is
	// unset, picot answers DHCP and sends Router Advertisements, without name servers.
	// +optional
	DHCP *DHCP `json:"dhcp,omitempty"`

	// multicast selects which frames to several hosts picot carries, also across an external
	// port. With None, the default, it carries none. Groups carries each IPv4 and IPv6 group to
	// the members that joined it by IGMP or MLD, link control groups such as 224.0.0.18 to all
	// members, and frames without IP between ports with port security None. GroupsAndBroadcasts
	// adds IPv4 broadcasts, at a limited rate. ARP, NDP and DHCP have their own rules.
	// +kubebuilder:default=None
	// +optional
	Multicast MulticastMode `json:"multicast,omitempty"`

	// learning controls how picot learns MACs and addresses from traffic, as far as port
	// security allows. If it is unset, learning is enabled.
	// +optional
	Learning *Learning `json:"learning,omitempty"`

	// portSecurity restricts the source addresses of the members, unless spec.grants sets
	// another level. MACAndIP, the default, allows only the endpoint's MAC and IP addresses. MAC
	// allows any IP address, and None allows any MAC too. An endpoint without spec.mac needs None.
	// +kubebuilder:default=MACAndIP
	// +optional
	PortSecurity PortSecurity `json:"portSecurity,omitempty"`

	// bandwidth is the rate limit of each member, except routers and those that get another
	// from spec.grants. A pod can ask for a lower limit, but not for a higher one. If it is
	// unset, there is no limit.
	// +optional
	Bandwidth *Bandwidth `json:"bandwidth,omitempty"`

	// grants give roles, port security, rate limits and the right to choose a MAC or address to
	// some of the members. A pod has the roles of all grants that select it. For each other
	// setting, the first of them that has the setting decides. A change applies to running pods
	// at once, but takes no MAC or address away.
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	// +optional
	Grants []Grant `json:"grants,omitempty"`

	// portDriver tunes the members' ports. With Auto, the default, picot uses AF_XDP where it
	// can, which is faster for small packets and for requests. AFPacket is faster for bulk
	// transfers. A change applies to running pods, and interrupts their traffic briefly.
	// +kubebuilder:default=Auto
	// +optional
	PortDriver PortDriver `json:"portDriver,omitempty"`

	// isolation restricts which hosts may send to which. No tenant's policy can override it.
	// It keeps no state, and applies to all frames. If it is unset, all hosts may send to each
	// other.
	// +optional
	Isolation *Isolation `json:"isolation,omitempty"`

	// attachmentDefinitions selects who writes the network's NetworkAttachmentDefinitions, which
	// Multus needs. With Generate, picot creates one with the network's name in each selected
	// namespace that lacks it, and they are deleted with the network. If it is unset or None,
	// you write them. Without Multus, it has no effect.
	// +optional
	AttachmentDefinitions AttachmentDefinitions `json:"attachmentDefinitions,omitempty"`
}

// AttachmentDefinitions selects whether picot creates a network's NetworkAttachmentDefinitions.
// The CRD sets no default, because an admission policy that lists the allowed fields would then
// refuse every Network.
//
// +kubebuilder:validation:Enum=None;Generate
type AttachmentDefinitions string

// These are the values of spec.attachmentDefinitions.
const (
	AttachmentDefinitionsNone     AttachmentDefinitions = "None"
	AttachmentDefinitionsGenerate AttachmentDefinitions = "Generate"
)

// PortDriver selects the kind of socket through which picot reads a port.
//
// +kubebuilder:validation:Enum=Auto;AFPacket
type PortDriver string

// These are the port drivers.
const (
	PortDriverAuto     PortDriver = "Auto"
	PortDriverAFPacket PortDriver = "AFPacket"
)

// Allocation limits which addresses of a network are allocated. picot never
// allocates the gateway's addresses, the first address of a prefix, or the
// broadcast address of an IPv4 prefix.
//
// +kubebuilder:pruning:PreserveUnknownFields
type Allocation struct {
	// ranges are the prefixes to allocate from, such as 10.0.0.128/25. Each must be inside one
	// of spec.prefixes. An address family without a range gets no addresses. If there are no
	// ranges at all, picot allocates from all prefixes, or from none with an external port.
	// +kubebuilder:validation:MaxItems=16
	// +listType=set
	// +optional
	Ranges []Prefix `json:"ranges,omitempty"`
	// exclude lists prefixes that are never allocated, such as 10.0.0.0/28 or 10.0.0.53/32.
	// Use it for the addresses of routers or of another DHCP server.
	// +kubebuilder:validation:MaxItems=64
	// +listType=set
	// +optional
	Exclude []Prefix `json:"exclude,omitempty"`
}

// Gateway is the network's gateway: ARP and NDP for its addresses are answered
// with its MAC on every node.
//
// +kubebuilder:pruning:PreserveUnknownFields
type Gateway struct {
	// addresses are the gateway's IP addresses. Each must be inside a prefix of the
	// network, or IPv6 link-local.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=8
	// +listType=set
	// +required
	Addresses []IPAddress `json:"addresses"`
	// mac is the gateway's Ethernet address, by default 02:70:69:63:6f:74.
	// +kubebuilder:default="02:70:69:63:6f:74"
	// +optional
	MAC MACAddress `json:"mac,omitempty"`
}

// Learning controls how picot learns MACs and addresses from traffic.
//
// +kubebuilder:pruning:PreserveUnknownFields
type Learning struct {
	// enabled turns learning on, and defaults to true. If it is false, the network has only
	// static bindings.
	// +kubebuilder:default=true
	// +optional
	Enabled *bool `json:"enabled,omitempty"`
	// limits restricts how much picot learns from one endpoint.
	// +optional
	Limits *LearningLimits `json:"limits,omitempty"`
}

// LearningLimits restricts how much picot learns from one port.
//
// +kubebuilder:pruning:PreserveUnknownFields
type LearningLimits struct {
	// macs is the maximum number of learned MACs per endpoint. It defaults to 256.
	// +kubebuilder:default=256
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +optional
	MACs int32 `json:"macs,omitempty"`
	// addressesPerMAC is the maximum number of learned IP addresses per MAC. It defaults to 64.
	// +kubebuilder:default=64
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +optional
	AddressesPerMAC int32 `json:"addressesPerMAC,omitempty"`
	// observationsPerSecond is the maximum number of frames per second per endpoint from which
	// picot learns. It defaults to 1000.
	// +kubebuilder:default=1000
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=1000000
	// +optional
	ObservationsPerSecond int32 `json:"observationsPerSecond,omitempty"`
}

// Conditions of a Network.
const (
	// ConditionReady is true when the object is in effect as specified.
	ConditionReady = "Ready"
	// ConditionPoolFull is true on a Network that has no free address of a family.
	ConditionPoolFull = "PoolFull"
	// ConditionInUse is true while an endpoint has joined the Network. The admission
	// policy picot-in-use then refuses changes that would disconnect the endpoint.
	ConditionInUse = "InUse"
	// ConditionOverlap is true if a prefix overlaps the addresses of the cluster's nodes, pods or services. A
	// Network without an overlap does not have this condition.
	ConditionOverlap = "Overlap"
	// ConditionNATReady is true while a router of spec.nat is ready. Otherwise its message has the cause. A Network
	// without spec.nat does not have this condition.
	ConditionNATReady = "NATReady"
)

// NetworkStatus is the state of a Network. The controller writes it.
type NetworkStatus struct {
	// id is the network's ID: spec.id, or the one that picot allocated. It never
	// changes, and no other network can take it.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=16777215
	// +optional
	ID int32 `json:"id,omitempty"`

	// prefixesInUse are the prefixes in which an endpoint has an address. They are protected
	// against removal.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=43
	// +listType=atomic
	// +optional
	PrefixesInUse []string `json:"prefixesInUse,omitempty"`

	// external names the device and the VLAN of the external port, which this
	// network owns. No other network can take them.
	// +optional
	External *ExternalLink `json:"external,omitempty"`

	// conditions describe the network's state. Ready is true if the spec is valid and the
	// network has an ID of its own. InUse is true while it has endpoints or reservations, which
	// delay its deletion. PoolFull is true if an address family has no free address. The warning
	// Overlap exists only while a prefix overlaps the addresses of nodes, pods or Services.
	// With spec.nat, NATReady is true while a router is ready.
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=type
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// pools count the addresses of each family that the network allocates, IPv4
	// first. They are updated at most every ten seconds.
	// +kubebuilder:validation:MaxItems=2
	// +listType=atomic
	// +optional
	Pools []PoolStatus `json:"pools,omitempty"`
}

// PoolStatus is the usage of the addresses of one family.
type PoolStatus struct {
	// family is IPv4 or IPv6.
	// +kubebuilder:validation:Enum=IPv4;IPv6
	// +required
	Family string `json:"family"`
	// allocated is the number of addresses that endpoints have or that are reserved for them.
	// +required
	Allocated int64 `json:"allocated"`
	// free is the number of addresses that can still be allocated to endpoints; it
	// includes learned addresses. At most 2^32 addresses of each range are counted.
	// +required
	Free int64 `json:"free"`
}

// NetworkList is a list of networks.
//
// +kubebuilder:object:root=true
type NetworkList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Network `json:"items"`
}
