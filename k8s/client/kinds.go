// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// Networks returns the typed client for Networks.
func (c *Client) Networks() Typed[v1alpha1.Network, v1alpha1.NetworkList] {
	return typed[v1alpha1.Network, v1alpha1.NetworkList](c.rest, v1alpha1.ResourceNetworks, "")
}

// Endpoints returns the typed client for the NetworkEndpoints of a namespace. With an empty
// namespace the client lists and watches all namespaces.
func (c *Client) Endpoints(namespace string) Typed[v1alpha1.NetworkEndpoint, v1alpha1.NetworkEndpointList] {
	return typed[v1alpha1.NetworkEndpoint, v1alpha1.NetworkEndpointList](c.rest, v1alpha1.ResourceNetworkEndpoints, namespace)
}

// SRv6Nodes returns the typed client for SRv6Nodes.
func (c *Client) SRv6Nodes() Typed[v1alpha1.SRv6Node, v1alpha1.SRv6NodeList] {
	return typed[v1alpha1.SRv6Node, v1alpha1.SRv6NodeList](c.rest, v1alpha1.ResourceSRv6Nodes, "")
}

// FDBEntries returns the typed client for FDBEntries.
func (c *Client) FDBEntries() Typed[v1alpha1.FDBEntry, v1alpha1.FDBEntryList] {
	return typed[v1alpha1.FDBEntry, v1alpha1.FDBEntryList](c.rest, v1alpha1.ResourceFDBEntries, "")
}

// Neighbors returns the typed client for Neighbors.
func (c *Client) Neighbors() Typed[v1alpha1.Neighbor, v1alpha1.NeighborList] {
	return typed[v1alpha1.Neighbor, v1alpha1.NeighborList](c.rest, v1alpha1.ResourceNeighbors, "")
}

// Leases returns the typed client for the Leases of a namespace.
func (c *Client) Leases(namespace string) Typed[coordinationv1.Lease, coordinationv1.LeaseList] {
	return typed[coordinationv1.Lease, coordinationv1.LeaseList](c.coordination, "leases", namespace)
}

// DaemonSets returns the typed client for the DaemonSets of a namespace.
func (c *Client) DaemonSets(namespace string) Typed[appsv1.DaemonSet, appsv1.DaemonSetList] {
	return typed[appsv1.DaemonSet, appsv1.DaemonSetList](c.apps, "daemonsets", namespace)
}

// ReplicaSets returns the typed client for the ReplicaSets of a namespace.
func (c *Client) ReplicaSets(namespace string) Typed[appsv1.ReplicaSet, appsv1.ReplicaSetList] {
	return typed[appsv1.ReplicaSet, appsv1.ReplicaSetList](c.apps, "replicasets", namespace)
}

// DisruptionBudgets returns the typed client for the PodDisruptionBudgets of a namespace.
func (c *Client) DisruptionBudgets(namespace string) Typed[policyv1.PodDisruptionBudget, policyv1.PodDisruptionBudgetList] {
	return typed[policyv1.PodDisruptionBudget, policyv1.PodDisruptionBudgetList](c.policy, "poddisruptionbudgets", namespace)
}

// MetadataClient gets and watches the metadata of objects. It supports no other request.
type MetadataClient = Typed[metav1.PartialObjectMetadata, metav1.PartialObjectMetadataList]

// Metadata returns the client for the metadata of any kind outside the core API group.
func (c *Client) Metadata(resource schema.GroupVersionResource, namespace string) MetadataClient {
	return MetadataClient{onlyMetadata{c.core.rest, resource.GroupVersion()}, Resource{resource.Resource, namespace}}
}

// onlyMetadata wraps a REST client, so that it reads only metadata, and from another API group.
type onlyMetadata struct {
	rest.Interface
	group schema.GroupVersion
}

// Get implements rest.Interface.
func (m onlyMetadata) Get() *rest.Request {
	return m.Interface.Get().AbsPath("/apis", m.group.Group, m.group.Version).
		SetHeader("Accept", "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1")
}

// CRDs returns the client for the metadata of CustomResourceDefinitions.
func (c *Client) CRDs() MetadataClient {
	return c.Metadata(schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}, "")
}

// ServiceCIDRs returns the typed client for ServiceCIDRs.
func (c *Client) ServiceCIDRs() Typed[networkingv1.ServiceCIDR, networkingv1.ServiceCIDRList] {
	return typed[networkingv1.ServiceCIDR, networkingv1.ServiceCIDRList](c.networking, "servicecidrs", "")
}

// EndpointSlices returns the typed client for the EndpointSlices of a namespace.
func (c *Client) EndpointSlices(namespace string) Typed[discoveryv1.EndpointSlice, discoveryv1.EndpointSliceList] {
	return typed[discoveryv1.EndpointSlice, discoveryv1.EndpointSliceList](c.discovery, "endpointslices", namespace)
}

// Core is the client for the core API group of Kubernetes.
type Core struct {
	rest       rest.Interface
	parameters runtime.ParameterCodec // encodes the options of a pod's subresources
}

// Core returns the client for Pods, Services, Nodes, Namespaces and Events.
func (c *Client) Core() Core { return c.core }

// RESTClient returns the client for requests that have no method, such as those for other projects' kinds.
func (c Core) RESTClient() rest.Interface { return c.rest }

// Nodes returns the typed client for Nodes.
func (c Core) Nodes() Typed[corev1.Node, corev1.NodeList] {
	return typed[corev1.Node, corev1.NodeList](c.rest, "nodes", "")
}

// Namespaces returns the typed client for Namespaces.
func (c Core) Namespaces() Typed[corev1.Namespace, corev1.NamespaceList] {
	return typed[corev1.Namespace, corev1.NamespaceList](c.rest, ResourceNamespaces, "")
}

// Events returns the typed client for the Events of a namespace.
func (c Core) Events(namespace string) Typed[corev1.Event, corev1.EventList] {
	return typed[corev1.Event, corev1.EventList](c.rest, "events", namespace)
}

// Pods returns the typed client for the Pods of a namespace.
func (c Core) Pods(namespace string) Typed[corev1.Pod, corev1.PodList] {
	return typed[corev1.Pod, corev1.PodList](c.rest, "pods", namespace)
}

// PodTemplates returns the typed client for the PodTemplates of a namespace.
func (c Core) PodTemplates(namespace string) Typed[corev1.PodTemplate, corev1.PodTemplateList] {
	return typed[corev1.PodTemplate, corev1.PodTemplateList](c.rest, "podtemplates", namespace)
}

// ResourceQuotas returns the typed client for the ResourceQuotas of a namespace.
func (c Core) ResourceQuotas(namespace string) Typed[corev1.ResourceQuota, corev1.ResourceQuotaList] {
	return typed[corev1.ResourceQuota, corev1.ResourceQuotaList](c.rest, "resourcequotas", namespace)
}

// Services returns the typed client for the Services of a namespace.
func (c Core) Services(namespace string) Typed[corev1.Service, corev1.ServiceList] {
	return typed[corev1.Service, corev1.ServiceList](c.rest, "services", namespace)
}

// ConfigMaps returns the typed client for the ConfigMaps of a namespace.
func (c Core) ConfigMaps(namespace string) Typed[corev1.ConfigMap, corev1.ConfigMapList] {
	return typed[corev1.ConfigMap, corev1.ConfigMapList](c.rest, "configmaps", namespace)
}

// Secrets returns the typed client for the Secrets of a namespace.
func (c Core) Secrets(namespace string) Typed[corev1.Secret, corev1.SecretList] {
	return typed[corev1.Secret, corev1.SecretList](c.rest, "secrets", namespace)
}

// PodLog reads the log of a container. Only ctx limits the time for that.
func (c Core) PodLog(ctx context.Context, namespace, pod string, opts *corev1.PodLogOptions) ([]byte, error) {
	return c.podRequest(namespace, pod, "log", opts).DoRaw(ctx)
}

// PodExecURL returns the URL at which client-go's package remotecommand runs a command in a container.
func (c Core) PodExecURL(namespace, pod string, opts *corev1.PodExecOptions) *url.URL {
	return c.podRequest(namespace, pod, "exec", opts).URL()
}

func (c Core) podRequest(namespace, pod, subresource string, opts runtime.Object) *rest.Request {
	return c.rest.Get().Timeout(0).Namespace(namespace).Resource("pods").Name(pod).SubResource(subresource).
		VersionedParams(opts, c.parameters)
}
