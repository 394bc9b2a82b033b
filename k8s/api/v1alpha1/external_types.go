// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// ExternalPort connects a network to a physical link, so that its members share a subnet with
// the hosts on that link. Each selected node carries the frames of its own members.
// +kubebuilder:validation:XValidation:rule="has(self.device) || self.?sharedWithNode.orValue(false)",message="name a device, or set sharedWithNode",fieldPath=".device"
// +kubebuilder:pruning:PreserveUnknownFields
type ExternalPort struct {
	ExternalLink `json:",inline"`
	// nodeSelector selects the nodes whose device is connected to the link. If it is
	// unset, all nodes are selected.
	// +optional
	NodeSelector *LabelSelector `json:"nodeSelector,omitempty"`
	// sharedWithNode lets the port be a card, bond or bridge that the nodes use themselves,
	// without a VLAN. Members then reach the nodes as any host on the link does. It defaults
	// to false.
	// +optional
	SharedWithNode bool `json:"sharedWithNode,omitempty"`
}

// ExternalLink names a device, or a VLAN on a device. Only one Network can use it.
type ExternalLink struct {
	// device is the name of a card, bond or bridge on the selected nodes. Without a
	// VLAN, a device that the node itself uses needs sharedWithNode.
	// With sharedWithNode, it defaults to the device that has the node's address.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=15
	// +kubebuilder:validation:XValidation:rule="self.matches('^[^/:[:space:]]+$') && self != '.' && self != '..'",message="give the name of a device, without spaces, / and :"
	// +optional
	Device string `json:"device,omitempty"`
	// vlan is the VLAN ID of the link, from 1 to 4094. picot creates the VLAN device itself.
	// If it is unset, picot uses the whole device and adds no tag.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=4094
	// +optional
	VLAN int32 `json:"vlan,omitempty"`
}
