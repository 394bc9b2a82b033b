// SPDX-License-Identifier: Apache-2.0

package v1alpha1

// IsolationDefault sets whether traffic is allowed between two hosts for which there is no isolation rule.
// +kubebuilder:validation:Enum=allow;deny
type IsolationDefault string

const (
	// IsolationAllow lets every host send to every other, unless a rule denies it.
	IsolationAllow IsolationDefault = "allow"
	// IsolationDeny lets no host send to another, unless a rule allows it.
	IsolationDeny IsolationDefault = "deny"
)

// Isolation restricts which hosts of a network may send to which.
type Isolation struct {
	// default is allow or deny. It applies to the pairs of hosts that no rule names.
	// +required
	Default IsolationDefault `json:"default"`
	// rules are the exceptions to the default: they allow traffic if it is deny, and deny
	// traffic if it is allow. A rule covers one direction, so replies need their own.
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	// +optional
	Rules []IsolationRule `json:"rules,omitempty"`
}

// IsolationRule matches the frames from any peer in From to any peer in To.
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
type IsolationPeer struct {
	// namespaceSelector selects the members in these namespaces; {} selects all members. Select
	// by kubernetes.io/metadata.name if tenants may edit their Namespace.
	// +optional
	NamespaceSelector *NamespaceSelector `json:"namespaceSelector,omitempty"`
	// sameNamespace selects the members in the namespace of the frame's other end. It defaults
	// to false.
	// +optional
	SameNamespace bool `json:"sameNamespace,omitempty"`
	// podSelector narrows namespaceSelector or sameNamespace by the members' labels. Anyone who
	// may create pods in a namespace chooses these labels.
	// +optional
	PodSelector *NamespaceSelector `json:"podSelector,omitempty"`
	// outside selects the hosts behind the external port. It defaults to false.
	// +optional
	Outside bool `json:"outside,omitempty"`
}
