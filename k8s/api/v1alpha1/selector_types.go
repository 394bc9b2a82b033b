// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import (
	"maps"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// LabelSelector selects Namespaces, pods or Nodes. It has the fields of metav1.LabelSelector, but
// limits their size, so that the API server accepts the rules below also in a list.
//
// +structType=atomic
// +kubebuilder:validation:XValidation:rule="!has(self.matchExpressions) || self.matchExpressions.all(e, has(e.values) && e.values.size() > 0 ? e.operator == 'In' || e.operator == 'NotIn' : e.operator == 'Exists' || e.operator == 'DoesNotExist')",message="want the operator In or NotIn with values, or Exists or DoesNotExist without"
// +kubebuilder:pruning:PreserveUnknownFields
type LabelSelector struct {
	// matchLabels are labels that the object must have.
	// +optional
	MatchLabels SelectorLabels `json:"matchLabels,omitempty"`
	// matchExpressions are requirements that the labels of the object must all meet.
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	// +optional
	MatchExpressions []LabelSelectorRequirement `json:"matchExpressions,omitempty"`
}

// LabelSelectorRequirement compares one label of an object with a list of values.
//
// +kubebuilder:pruning:PreserveUnknownFields
type LabelSelectorRequirement struct {
	// key is the key of the label.
	// +kubebuilder:validation:MaxLength=317
	// +kubebuilder:validation:Pattern=`^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$`
	// +required
	Key string `json:"key"`
	// operator is In, NotIn, Exists or DoesNotExist.
	// +required
	Operator metav1.LabelSelectorOperator `json:"operator"`
	// values are required for In and NotIn, and forbidden for the other operators.
	// +listType=atomic
	// +optional
	Values []SelectorValue `json:"values,omitempty"`
}

// SelectorLabels are labels that an object must have.
//
// The API server would drop a label whose value is null, and more objects would match. So a go:generate line in
// doc.go makes the values nullable, which keeps the null for the rule that refuses it.
//
// +kubebuilder:object:generate=false
// +kubebuilder:validation:MaxProperties=64
// +kubebuilder:validation:XValidation:rule="self.all(k, !format.qualifiedName().validate(k).hasValue())",message="each key must be the key of a label, such as app or example.com/app"
// +kubebuilder:validation:XValidation:rule="self.all(k, dyn(self[k]) != null)",message="a label has no value: write one, or an empty string"
type SelectorLabels map[string]SelectorValue

// DeepCopy copies the labels. controller-gen cannot generate it, because the values are an alias.
func (l SelectorLabels) DeepCopy() SelectorLabels { return maps.Clone(l) }

// +kubebuilder:validation:MaxLength=63
// +kubebuilder:validation:Pattern=`^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$`

// SelectorValue is the value of a label.
type SelectorValue = string

// Standard returns the selector as Kubernetes' own type, or nil for nil. The result shares the labels and values.
func (s *LabelSelector) Standard() *metav1.LabelSelector {
	if s == nil {
		return nil
	}
	out := &metav1.LabelSelector{MatchLabels: s.MatchLabels}
	for _, r := range s.MatchExpressions {
		out.MatchExpressions = append(out.MatchExpressions, metav1.LabelSelectorRequirement(r))
	}
	return out
}
