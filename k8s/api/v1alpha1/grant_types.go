// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// MaxGrants is the number of grants that a Network can have, and MaxPodLabels the number of labels in a grant.
const (
	MaxGrants    = 256
	MaxPodLabels = 64
)

// Grant gives rights and limits to the pods and virtual machines of some namespaces.
//
// +kubebuilder:validation:XValidation:rule="!has(self.podLabels) || self.podLabels.size() == 0 || !('*' in self.namespaces)",message="anyone can label a pod, so every namespace would get this grant: name the namespaces",fieldPath=".namespaces"
// +kubebuilder:pruning:PreserveUnknownFields
type Grant struct {
	// namespaces are the names of the namespaces that get the grant; "*" means all. They must
	// also match spec.namespaceSelector.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +kubebuilder:validation:items:Pattern=`^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$`
	// +listType=set
	// +required
	Namespaces []string `json:"namespaces"`

	// podLabels narrows the grant to the pods that had all these labels when they started.
	// It is no boundary: a user who may create pods in the namespace can set or omit them.
	// +optional
	PodLabels SelectorLabels `json:"podLabels,omitempty"`

	// roles are the services that the pods may offer. A Router may be a next hop in
	// spec.routes, run picot router, and send Router Advertisements and Redirects. It carries
	// the traffic of others, so spec.bandwidth does not apply to it. A DHCPServer may send to
	// DHCP clients. Both can divert the traffic of all members.
	// +kubebuilder:validation:MaxItems=2
	// +listType=set
	// +optional
	Roles []Role `json:"roles,omitempty"`

	// portSecurity replaces spec.portSecurity for the pods: MACAndIP, MAC or None.
	// +optional
	PortSecurity PortSecurity `json:"portSecurity,omitempty"`

	// bandwidth replaces spec.bandwidth for each of the pods, in each direction that it names.
	// +optional
	Bandwidth *Bandwidth `json:"bandwidth,omitempty"`

	// chooseAddress selects which free IP addresses a new pod may ask for. With Pool it may
	// ask for those that picot could allocate. Any adds those that spec.allocation leaves out.
	// With None, picot alone chooses. If no grant of a pod sets it, Pool applies. With an external
	// port, Any needs port security MAC or None, and is then the default. On a plain switch
	// the pool is empty, and Any is the default with port security MAC or None.
	// +optional
	ChooseAddress AddressChoice `json:"chooseAddress,omitempty"`

	// chooseMAC lets a new pod ask for a free MAC. If no grant of a pod sets it, the pod may,
	// unless it has port security MACAndIP in a network with an external port.
	// +optional
	ChooseMAC *bool `json:"chooseMAC,omitempty"`
}

// AddressChoice selects the IP addresses that a pod may ask for.
//
// +kubebuilder:validation:Enum=None;Pool;Any
type AddressChoice string

// These are the values of an AddressChoice.
const (
	AddressChoiceNone AddressChoice = "None"
	AddressChoicePool AddressChoice = "Pool"
	AddressChoiceAny  AddressChoice = "Any"
)

// Role is a service that a workload may offer in its network.
//
// +kubebuilder:validation:Enum=Router;DHCPServer
type Role string

const (
	// RoleRouter may be a next hop, and send Router Advertisements and Redirects of IPv6 and IPv4.
	RoleRouter Role = "Router"
	// RoleDHCPServer may send to the client ports of DHCP and DHCPv6.
	RoleDHCPServer Role = "DHCPServer"
)
