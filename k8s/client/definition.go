// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/json"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// NetworkAttachmentDefinition is an object of Multus' API. Package multus interprets it.
type NetworkAttachmentDefinition struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	// Spec is not decoded with the object, so that one malformed definition cannot break a watch.
	Spec json.RawMessage `json:"spec"`
}

// DeepCopyObject implements runtime.Object.
func (d *NetworkAttachmentDefinition) DeepCopyObject() runtime.Object {
	return &NetworkAttachmentDefinition{d.TypeMeta, *d.ObjectMeta.DeepCopy(), slices.Clone(d.Spec)}
}

// NetworkAttachmentDefinitionList is a list of NetworkAttachmentDefinitions.
type NetworkAttachmentDefinitionList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`
	Items           []NetworkAttachmentDefinition `json:"items"`
}

// DeepCopyObject implements runtime.Object. Nothing changes a list, so the copy shares its items.
func (l *NetworkAttachmentDefinitionList) DeepCopyObject() runtime.Object { return new(*l) }

func definitionsVersion() schema.GroupVersion {
	return schema.GroupVersion{Group: CNIGroup, Version: "v1"}
}

func addDefinitionsToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(definitionsVersion(), &NetworkAttachmentDefinition{}, &NetworkAttachmentDefinitionList{})
	metav1.AddToGroupVersion(s, definitionsVersion())
	return nil
}

// Definitions returns the typed client for the NetworkAttachmentDefinitions of a namespace, or of all if it is empty.
func (c *Client) Definitions(namespace string) Typed[NetworkAttachmentDefinition, NetworkAttachmentDefinitionList] {
	return typed[NetworkAttachmentDefinition, NetworkAttachmentDefinitionList](c.definitions, ResourceDefinitions, namespace)
}
