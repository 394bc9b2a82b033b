// SPDX-License-Identifier: Apache-2.0

package e2escale

import (
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/uuid"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/test/lab/kubelab"
)

// These are the objects of the first tenant. All tenants give their definitions and policies the same names, as a
// template would.
const (
	firstTenant = "tenant-0"

	tenantNamespace = `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "tenant-0", "labels": {"tenant": "tenant-0"}}}`
	tenantNetwork   = `{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "tenant-0"},
"spec": {"prefixes": ["10.0.0.0/24", "fd00:10::/64"], "namespaceSelector": {"matchLabels": {"tenant": "tenant-0"}}}}`
	tenantDefinition = `{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": "private", "namespace": "tenant-0"},
"spec": {"config": "{\"cniVersion\": \"1.1.0\", \"type\": \"picot\", \"network\": \"tenant-0\"}"}}`
	tenantPolicy = `{"apiVersion": "k8s.cni.cncf.io/v1beta1", "kind": "MultiNetworkPolicy",
"metadata": {"name": "only-web", "namespace": "tenant-0", "generation": 1, "annotations": {"k8s.v1.cni.cncf.io/policy-for": "private"}},
"spec": {"podSelector": {}, "policyTypes": ["Ingress"],
"ingress": [{"from": [{"namespaceSelector": {"matchLabels": {"tenant": "tenant-0"}}}], "ports": [{"protocol": "TCP", "port": 80}]}]}}`
)

func tenantName(i int) string { return fmt.Sprint("tenant-", i) }

// ofTenant converts a text about the first tenant into one about tenant i.
func ofTenant(text string, i int) string { return strings.ReplaceAll(text, firstTenant, tenantName(i)) }

// These are the API paths of the first tenant's objects.
const (
	namespacePath  = "/api/v1/namespaces/tenant-0"
	networkPath    = "/apis/picot.dev/v1alpha1/networks/tenant-0"
	definitionPath = "/apis/k8s.cni.cncf.io/v1/namespaces/tenant-0/network-attachment-definitions/private"
	policyPath     = "/apis/k8s.cni.cncf.io/v1beta1/namespaces/tenant-0/multi-networkpolicies/only-web"
)

// tenantTemplate holds the objects of the first tenant as JSON, with the defaults and managedFields of the API server.
type tenantTemplate struct{ namespace, network, definition string }

func readTemplate(c *kubelab.Cluster) tenantTemplate {
	c.T.Helper()
	read := func(path string) string {
		var text json.RawMessage
		c.Read(path, &text)
		return string(text)
	}
	return tenantTemplate{read(namespacePath), read(networkPath), read(definitionPath)}
}

// load writes the tenants from first to end-1 directly into etcd. A Network with a status gets an ID of its own.
func (x tenantTemplate) load(c *kubelab.Cluster, first, end int) {
	c.T.Helper()
	loadCopies(c, "namespaces", x.namespace, first, end)
	loadCopies(c, v1alpha1.Group+"/"+v1alpha1.ResourceNetworks, x.network, first, end)
	loadCopies(c, "k8s.cni.cncf.io/network-attachment-definitions", x.definition, first, end)
	loadPolicies(c, first, end)
}

// loadPolicies needs no CRD. Once that is installed, the API server serves all policies at once.
func loadPolicies(c *kubelab.Cluster, first, end int) {
	c.T.Helper()
	loadCopies(c, "k8s.cni.cncf.io/multi-networkpolicies", tenantPolicy, first, end)
}

func loadCopies(c *kubelab.Cluster, prefix, template string, first, end int) {
	c.T.Helper()
	c.Server.LoadEncoded(c.T, prefix, func(yield func(string, []byte) bool) {
		for i := first; i < end; i++ {
			var o unstructured.Unstructured
			testkit.Must(c.T, o.UnmarshalJSON([]byte(ofTenant(template, i))))
			o.SetUID(uuid.NewUUID())
			o.SetResourceVersion("")
			o.SetCreationTimestamp(metav1.Now())
			if status, ok := o.Object["status"].(map[string]any); ok && status["id"] != nil {
				status["id"] = int64(i)
			}
			key := strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")
			if !yield(key, storedForm(c, &o)) {
				return
			}
		}
	})
}

// storedForm encodes an object as the API server does: a Namespace in protobuf, and a custom resource in JSON.
func storedForm(c *kubelab.Cluster, o *unstructured.Unstructured) []byte {
	c.T.Helper()
	raw, err := o.MarshalJSON()
	testkit.Must(c.T, err)
	if o.GetKind() != "Namespace" {
		return raw
	}
	var namespace corev1.Namespace
	testkit.Must(c.T, json.Unmarshal(raw, &namespace))
	envelope := runtime.Unknown{APIVersion: "v1", Kind: "Namespace"}
	envelope.Raw, err = namespace.Marshal()
	testkit.Must(c.T, err)
	raw, err = envelope.Marshal()
	testkit.Must(c.T, err)
	return append([]byte("k8s\x00"), raw...)
}
