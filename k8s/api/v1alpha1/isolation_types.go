// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// Isolation restricts which hosts of a network may send to which. It has either Allow or Deny. An empty list differs
// from a nil one, so both fields have the option omitzero instead of omitempty.
//
// +kubebuilder:validation:XValidation:rule="has(self.allow) != has(self.deny)",message="write either allow or deny; allow: [] allows nothing"
// +kubebuilder:pruning:PreserveUnknownFields
type Isolation struct {
	// allow lists the only traffic that passes; [] allows nothing. A rule covers one direction,
	// so replies need their own. Set either allow or deny.
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	// +optional
	Allow []IsolationRule `json:"allow,omitzero"`
	// deny lists the only traffic that does not pass; [] denies nothing. A rule covers one
	// direction. Set either allow or deny.
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	// +optional
	Deny []IsolationRule `json:"deny,omitzero"`
}

// IsolationRule matches the frames from any peer in From to any peer in To.
//
// +kubebuilder:pruning:PreserveUnknownFields
type IsolationRule struct {
	// from lists the senders.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	// +required
	From []IsolationPeer `json:"from"`
	// to lists the receivers.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	// +required
	To []IsolationPeer `json:"to"`
}

// IsolationPeer selects the members that meet all of its fields, or the outside hosts. It needs
// namespaceSelector, sameNamespace or outside.
// +kubebuilder:validation:XValidation:rule="(has(self.outside) && self.outside) != (has(self.namespaceSelector) || (has(self.sameNamespace) && self.sameNamespace)) && !(has(self.outside) && self.outside && has(self.podSelector))",message="a peer needs namespaceSelector or sameNamespace, with or without podSelector, or only outside"
// +kubebuilder:pruning:PreserveUnknownFields
type IsolationPeer struct {
	// namespaceSelector selects the members in these namespaces; {} selects all members. Select
	// by kubernetes.io/metadata.name if tenants may edit their Namespace.
	// +optional
	NamespaceSelector *LabelSelector `json:"namespaceSelector,omitempty"`
	// sameNamespace selects the members in the namespace of the frame's other end. It defaults
	// to false.
	// +optional
	SameNamespace bool `json:"sameNamespace,omitempty"`
	// podSelector narrows namespaceSelector or sameNamespace by the members' labels. Anyone who
	// may create pods in a namespace chooses these labels.
	// +optional
	PodSelector *LabelSelector `json:"podSelector,omitempty"`
	// outside selects the hosts behind the external port. It defaults to false.
	// +optional
	Outside bool `json:"outside,omitempty"`
}
