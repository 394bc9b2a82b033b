// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import (
	"maps"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// NetworkEndpoint is the attachment of one pod or VM to one network. picot creates it
// for each interface of a pod. A NetworkEndpoint with spec.reservedFor is a reservation
// instead: it has no node and no status, and stores the MAC and addresses of a workload
// that keeps them while it has no pod. Only accounts with rights in all namespaces may write
// NetworkEndpoints. Others can only delete a reservation.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=networkendpoints,scope=Namespaced,shortName=nep,categories=picot
// +kubebuilder:metadata:annotations="helm.sh/resource-policy=keep"
// +kubebuilder:subresource:status
// +kubebuilder:selectablefield:JSONPath=`.spec.nodeName`
// +kubebuilder:selectablefield:JSONPath=`.spec.network`
// +kubebuilder:selectablefield:JSONPath=`.spec.reservation`
// +kubebuilder:selectablefield:JSONPath=`.spec.reservedFor`
// +kubebuilder:selectablefield:JSONPath=`.spec.instanceID`
// +kubebuilder:printcolumn:name="Network",type=string,JSONPath=`.spec.network`
// +kubebuilder:printcolumn:name="Address",type=string,JSONPath=`.spec.addresses[0]`
// +kubebuilder:printcolumn:name="Learned",type=string,JSONPath=`.status.learnedAddresses`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Node/Owner",type=string,JSONPath=`.spec['nodeName','reservedFor']`,priority=1
// +kubebuilder:printcolumn:name="MAC",type=string,JSONPath=`.spec.mac`,priority=1
// +kubebuilder:printcolumn:name="Addresses",type=string,JSONPath=`.spec.addresses`,priority=1
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`,priority=1
// +kubebuilder:printcolumn:name="Conflict",type=string,JSONPath=`.status.conditions[?(@.type=="Conflict")].status`,priority=1
// +kubebuilder:printcolumn:name="Interface",type=string,JSONPath=`.spec.interface`,priority=1
// +kubebuilder:pruning:PreserveUnknownFields
type NetworkEndpoint struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec describes the workload and its device.
	// +required
	Spec NetworkEndpointSpec `json:"spec"`
	// status is the state of the endpoint. The agent of its node writes it.
	// +optional
	Status NetworkEndpointStatus `json:"status,omitempty"`
}

// IsHint reports whether e is a reservation without an owner, such as one that a backup has restored. Its workload
// gets the stored MAC and addresses if it could also ask for them, and others if not.
func (e *NetworkEndpoint) IsHint() bool {
	return e.Spec.ReservedFor != "" && len(e.OwnerReferences) == 0
}

// NetworkEndpointSpec describes the workload and its device.
//
// +kubebuilder:validation:XValidation:rule="has(self.mac) == has(oldSelf.mac) && (!has(self.mac) || self.mac == oldSelf.mac || has(self.reservedFor))",message="mac is immutable: make a new endpoint"
// +kubebuilder:validation:XValidation:rule="has(self.nodeName) == has(oldSelf.nodeName)",message="nodeName is immutable: make a new endpoint"
// +kubebuilder:validation:XValidation:rule="has(self.nodeName) != has(self.reservedFor)",message="nodeName is required, except in a reservation, which has reservedFor instead"
// +kubebuilder:validation:XValidation:rule="!has(self.reservedFor) || has(self.mac) && !has(self.reservation)",message="a reservation needs a mac, and cannot name another reservation"
// +kubebuilder:validation:XValidation:rule="has(self.mac) || !has(self.addresses) || self.addresses.size() == 0",message="addresses need a mac to be bound to"
// +kubebuilder:validation:XValidation:rule="has(self.mac) || !has(self.virtualAddresses) || self.virtualAddresses.size() == 0",message="virtualAddresses need a mac to be bound to"
// +kubebuilder:validation:XValidation:rule="!has(self.addresses) || !has(self.virtualAddresses) || self.virtualAddresses.all(a, !(a in self.addresses))",message="list an address in addresses or in virtualAddresses, not in both"
// +kubebuilder:pruning:PreserveUnknownFields
type NetworkEndpointSpec struct {
	// network is the name of the Network that the endpoint joins. It is immutable.
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="network is immutable: make a new endpoint"
	// +required
	Network NetworkName `json:"network"`

	// nodeName is the node that has the device. It is immutable, and required except in a
	// reservation.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="nodeName is immutable: make a new endpoint"
	// +optional
	NodeName string `json:"nodeName,omitempty"`

	// reservedFor makes this object a reservation, and names its owner as Kind/name. picot
	// creates a reservation when a VM first starts, and Kubernetes deletes it with its
	// owner. Delete it earlier to release the MAC and addresses.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=320
	// +optional
	ReservedFor string `json:"reservedFor,omitempty"`

	// reservation names the reservation in this namespace whose MAC and addresses the
	// endpoint uses. When the endpoint is deleted, they stay reserved.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`
	// +optional
	Reservation string `json:"reservation,omitempty"`

	// mac is the workload's Ethernet address in lower case, such as 02:00:00:00:00:0a. It
	// becomes a static FDBEntry, and is immutable except in a reservation. If it is unset, the
	// endpoint has only learned MACs, and needs port security None.
	// +kubebuilder:validation:XValidation:rule="self != '02:70:69:63:6f:74'",message="picot itself uses this MAC: give another one"
	// +optional
	MAC MACAddress `json:"mac,omitempty"`

	// addresses are the workload's IP addresses, without a prefix length. Each becomes a
	// static Neighbor. They need spec.mac.
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:XValidation:rule="self.all(a, !isIP(a) || self.exists_one(b, isIP(b) && ip(a) == ip(b)))",message="list each address once"
	// +listType=set
	// +optional
	Addresses []IPAddress `json:"addresses,omitempty"`

	// virtualAddresses are IP addresses that the workload shares with other endpoints
	// of its namespace, as keepalived and kube-vip do. Each may send from such an
	// address. The address resolves to the endpoint that announced it last, by
	// gratuitous ARP or an unsolicited Neighbor Advertisement.
	// +kubebuilder:validation:MaxItems=16
	// +listType=set
	// +optional
	VirtualAddresses []IPAddress `json:"virtualAddresses,omitempty"`

	// groups are multicast groups that the workload gets although it sends no IGMP or MLD
	// report for them. The Network must carry groups. Link control groups such as
	// 224.0.0.18, solicited-node groups and interface-local groups have no effect here.
	// +kubebuilder:validation:MaxItems=32
	// +listType=set
	// +optional
	Groups []GroupAddress `json:"groups,omitempty"`

	// hostname is the host name that picot's DHCP server gives to the workload.
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')",message="write a DNS label: at most 63 of a-z, 0-9 and -"
	// +optional
	Hostname string `json:"hostname,omitempty"`

	// dhcpOptions are further options in each DHCPv4 lease of the workload, at most 640 bytes
	// in all. The CNI plugin copies them from the interface of a KubeVirt VM.
	// +optional
	DHCPOptions *DHCPOptions `json:"dhcpOptions,omitempty"`

	// routes are further routes that picot gives to the workload by DHCPv4 and Router
	// Advertisements. An advertisement cannot name another router, so the workload gets
	// no IPv6 route whose next hop is not the network's gateway.
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	// +optional
	Routes []GuestRoute `json:"routes,omitempty"`

	// autoconfigureIPv6 makes picot answer the workload's DHCPv6 requests and send it Router
	// Advertisements. It defaults to false; the CNI plugin sets it for virtual machines, and for
	// pods that may use SLAAC on a LAN. DHCPv4 does not depend on this field.
	// +optional
	AutoconfigureIPv6 bool `json:"autoconfigureIPv6,omitempty"`

	// interface is the name of the device on the node, not of the one in the pod: a veth, tap
	// or SR-IOV representor. The endpoint is not ready without it. In the reservation of a
	// VM it identifies the VM's interface instead, by the name that KubeVirt derives for it.
	// +kubebuilder:validation:MaxLength=15
	// +kubebuilder:validation:Pattern=`^[!-.0-9;-~]+$`
	// +kubebuilder:validation:XValidation:rule="self != '.' && self != '..'",message="want the name of a device"
	// +optional
	Interface string `json:"interface,omitempty"`

	// mtu is the MTU in bytes of the workload's interface, if it is lower than that of
	// spec.interface. picot delivers no larger packet to the workload. The CNI plugin gives
	// the node's device a high MTU, so that a guest's long packets reach picot and get an ICMP
	// error.
	// +kubebuilder:validation:Minimum=68
	// +kubebuilder:validation:Maximum=32000
	// +optional
	MTU int32 `json:"mtu,omitempty"`

	// podLabels are the labels that the pod had when it started, for spec.grants of the Network.
	// Policies and isolation rules follow the pod's current labels. In an endpoint that you write
	// by hand, all three use this field.
	// +optional
	PodLabels WorkloadLabels `json:"podLabels,omitempty"`

	// ports are the workload's ports that a policy can refer to by name. For a pod they are the
	// named ports of its containers.
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	// +optional
	Ports []NamedPort `json:"ports,omitempty"`

	// requestedBandwidth holds the rate limits that the pod asked for. Each applies only
	// if it is lower than the limit that the endpoint would have without it.
	// +optional
	RequestedBandwidth *Bandwidth `json:"requestedBandwidth,omitempty"`

	// gro lets the workload receive several TCP or UDP segments as one packet that is
	// longer than its MTU. It defaults to true. Set it to false for a workload that
	// reads raw frames and cannot handle such packets.
	// +kubebuilder:default=true
	// +optional
	GRO *bool `json:"gro,omitempty"`

	// instanceID identifies one run of a virtual machine, and allows its live migration.
	// Endpoints of one namespace with the same instanceID may have the same MAC and addresses.
	// Frames go to one of them, and move to another when the guest announces itself there. For
	// a KubeVirt VM, picot sets the UID of the VirtualMachineInstance.
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$`
	// +optional
	InstanceID string `json:"instanceID,omitempty"`

	// incomingMigration marks the target of a live migration from the network of another CNI
	// plugin, or of one that begins before the previous migration is stored. The endpoint gets no
	// frames until its guest arrives. picot sets this field for a KubeVirt VM, and ignores it in an
	// endpoint that you write by hand.
	// +optional
	IncomingMigration bool `json:"incomingMigration,omitempty"`
}

// WorkloadLabels are the labels of a workload. As in [SelectorLabels], the values are nullable so that a rule can
// refuse a null, which the API server would otherwise drop. The rule for keys accepts unchanged labels, because
// Kubernetes 1.32 also applies it to a write of the status.
//
// +kubebuilder:object:generate=false
// +kubebuilder:validation:MaxProperties=256
// +kubebuilder:validation:XValidation:rule="oldSelf == optional.of(self) || self.all(k, !format.qualifiedName().validate(k).hasValue())",message="each key must be the key of a label, such as app or example.com/app",optionalOldSelf=true
// +kubebuilder:validation:XValidation:rule="self.all(k, dyn(self[k]) != null)",message="a label has no value: write one, or an empty string"
type WorkloadLabels map[string]SelectorValue

// DeepCopy copies the labels. controller-gen cannot generate it, because the values are an alias.
func (l WorkloadLabels) DeepCopy() WorkloadLabels { return maps.Clone(l) }

// DHCPOptions are DHCPv4 options for one workload, in the form that KubeVirt uses.
//
// +kubebuilder:pruning:PreserveUnknownFields
type DHCPOptions struct {
	// bootFileName is option 67: the file or URL from which the workload boots.
	// +kubebuilder:validation:MaxLength=255
	// +optional
	BootFileName string `json:"bootFileName,omitempty"`
	// tftpServerName is option 66. If it is an IPv4 address, it is also the lease's next server.
	// +kubebuilder:validation:MaxLength=255
	// +optional
	TFTPServerName string `json:"tftpServerName,omitempty"`
	// ntpServers are the IPv4 addresses in option 42.
	// +kubebuilder:validation:MaxItems=63
	// +listType=atomic
	// +optional
	NTPServers []IPAddress `json:"ntpServers,omitempty"`
	// privateOptions are options whose meaning each site defines.
	// +kubebuilder:validation:MaxItems=31
	// +listType=map
	// +listMapKey=option
	// +optional
	PrivateOptions []PrivateDHCPOption `json:"privateOptions,omitempty"`
}

// PrivateDHCPOption is a DHCPv4 option from the range for private use (RFC 3942).
//
// +kubebuilder:pruning:PreserveUnknownFields
type PrivateDHCPOption struct {
	// option is the option's code.
	// +kubebuilder:validation:Minimum=224
	// +kubebuilder:validation:Maximum=254
	// +required
	Option int32 `json:"option"`
	// value is the option's content.
	// +kubebuilder:validation:MaxLength=255
	// +required
	Value string `json:"value"`
}

// NamedPort gives a name to a port of a workload.
//
// +kubebuilder:pruning:PreserveUnknownFields
type NamedPort struct {
	// name is the name that policies use.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=15
	// +required
	Name string `json:"name"`
	// port is the port's number.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +required
	Port int32 `json:"port"`
	// protocol is TCP, UDP or SCTP. It defaults to TCP.
	// +kubebuilder:validation:Enum=TCP;UDP;SCTP
	// +kubebuilder:default=TCP
	// +optional
	Protocol string `json:"protocol,omitempty"`
}

// ConditionConflict is true on a NetworkEndpoint that did not get its MAC or one
// of its addresses, because another static binding has it or because the address
// is outside the network's prefixes.
const ConditionConflict = "Conflict"

// ConditionAccepted is false on a NetworkEndpoint or SRv6Node that stays in effect although picot would
// refuse it if it were new, for example after an invalid edit. An endpoint without such a problem does not
// have this condition.
const ConditionAccepted = "Accepted"

// Reasons for which the condition Ready of a NetworkEndpoint is false.
const (
	// ReasonStandby marks the target of a live migration.
	ReasonStandby = "Standby"
	// ReasonMigrated marks the source of a live migration after the guest has left.
	ReasonMigrated = "Migrated"
	// ReasonNoPort marks an endpoint that has joined its network, and whose device is not attached.
	ReasonNoPort = "NoPort"
	// ReasonFramesDropped marks an endpoint whose workload uses a MAC or address with which none of its frames pass.
	ReasonFramesDropped = "FramesDropped"
	// ReasonNodeDown marks an endpoint that was connected until its node went down. The controller sets it.
	ReasonNodeDown = "NodeDown"
)

// Connected reports whether the agent has given the endpoint its port and its place in the network. To be Ready, it
// also needs a node that is up, and a workload that runs there and whose frames pass.
func (s *NetworkEndpointStatus) Connected() bool {
	c := meta.FindStatusCondition(s.Conditions, ConditionReady)
	if c == nil {
		return false
	}
	return c.Status == metav1.ConditionTrue || c.Reason == ReasonFramesDropped || s.Dormant() || s.NodeDown()
}

// NodeDown reports whether the endpoint gets no frames because its node is down.
func (s *NetworkEndpointStatus) NodeDown() bool {
	c := meta.FindStatusCondition(s.Conditions, ConditionReady)
	return c != nil && c.Reason == ReasonNodeDown
}

// Dormant reports whether the endpoint is the end of a live migration that gets no frames.
func (s *NetworkEndpointStatus) Dormant() bool {
	c := meta.FindStatusCondition(s.Conditions, ConditionReady)
	return c != nil && (c.Reason == ReasonStandby || c.Reason == ReasonMigrated)
}

// NetworkEndpointStatus is the state of the endpoint on its node.
type NetworkEndpointStatus struct {
	// conditions describe the endpoint's state. Ready is true if it is connected, its workload
	// is not at the other end of a live migration, and not all its frames are dropped. Conflict is
	// true if it did not get its MAC or an address, because another object has it or it is
	// outside the network. Accepted exists only while it is false: the endpoint then keeps an
	// earlier state, because its spec is invalid or its namespace is no longer selected.
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=type
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`

	// definitions are NetworkAttachmentDefinitions, as NAMESPACE/NAME. A policy that names one of
	// them in policy-for applies to the endpoint, even after that definition is changed or deleted.
	// The list has the definition that the pod asked for, and each entry of its namespace's
	// policies that has stopped leading to its Network.
	// +kubebuilder:validation:MaxItems=128
	// +kubebuilder:validation:items:MaxLength=317
	// +kubebuilder:validation:items:Pattern=`^[-a-z0-9]+/[-.a-z0-9]+$`
	// +listType=atomic
	// +optional
	Definitions []string `json:"definitions,omitempty"`

	// guestArrived is true once the guest of an endpoint with spec.incomingMigration has
	// arrived. The endpoint then never waits for it again.
	// +optional
	GuestArrived bool `json:"guestArrived,omitempty"`

	// learnedAddresses are up to four addresses that picot has learned from the workload's
	// traffic, such as a lease from another DHCP server. IPv4 comes first. Link-local addresses
	// and those in the spec are left out. The workload chooses them, so do not base access on them.
	// +kubebuilder:validation:MaxItems=4
	// +listType=atomic
	// +optional
	LearnedAddresses []IPAddress `json:"learnedAddresses,omitempty"`

	// port is the device that the agent has attached for the endpoint. It is unset while there
	// is none.
	// +kubebuilder:validation:MaxLength=64
	// +optional
	Port string `json:"port,omitempty"`

	// segment is the number by which other nodes recognise the endpoint's frames. Its node
	// assigns it. It is unique on that node, and stays the same while the endpoint exists.
	// +kubebuilder:validation:Minimum=0
	// +optional
	Segment Segment `json:"segment,omitempty"`
}

// NetworkEndpointList is a list of endpoints.
//
// +kubebuilder:object:root=true
type NetworkEndpointList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []NetworkEndpoint `json:"items"`
}
