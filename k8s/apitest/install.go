// SPDX-License-Identifier: Apache-2.0

package apitest

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	authv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	sigsyaml "sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// install creates picot's CRDs, roles and policies, and waits until the server serves picot's kinds.
func (s *Server) install(t testing.TB) {
	t.Helper()
	s.Apply(t, Manifest(t, "data.yaml"))
	s.Apply(t, Rendered(t, "rbac/"))
	s.waitServed(t, picotPaths()...)
	s.WaitForPolicies(t)
}

// Policies is the API path of the MultiNetworkPolicies in the default namespace.
const Policies = "/apis/k8s.cni.cncf.io/v1beta1/namespaces/default/multi-networkpolicies/"

// InstallPolicies creates the chart's CRD of MultiNetworkPolicy and its admission policy, and waits until both are in force.
func (s *Server) InstallPolicies(t testing.TB) {
	t.Helper()
	s.Apply(t, Manifest(t, "options/multi-networkpolicy.yaml"))
	s.waitServed(t, Policies)
	s.WaitForPolicies(t)
}

// definitionCRD has the names and the version of Multus' CRD, without its schema.
const definitionCRD = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: network-attachment-definitions.k8s.cni.cncf.io}
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names: {plural: network-attachment-definitions, kind: NetworkAttachmentDefinition}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`

// InstallDefinitions creates the CRD of NetworkAttachmentDefinition, and waits until the server serves it.
func (s *Server) InstallDefinitions(t testing.TB) {
	t.Helper()
	s.Apply(t, definitionCRD)
	s.waitServed(t, "/apis/k8s.cni.cncf.io/v1/network-attachment-definitions")
}

// picotPaths returns the API paths of the collections of picot's kinds.
func picotPaths() (paths []string) {
	for _, name := range []string{v1alpha1.ResourceNetworks, v1alpha1.ResourceNetworkEndpoints, v1alpha1.ResourceFDBEntries, v1alpha1.ResourceNeighbors, v1alpha1.ResourceSRv6Nodes} {
		paths = append(paths, "/apis/"+v1alpha1.APIVersion+"/"+name)
	}
	return paths
}

// waitServed waits until the server serves the collections of new CRDs, given by their API paths.
//
// It also makes the CRDs look old, because the server delays each create by two seconds while the CRD is
// younger than five seconds (customresource_handler.go in k8s.io/apiextensions-apiserver).
func (s *Server) waitServed(t testing.TB, paths ...string) {
	t.Helper()
	const backdate = `[{"op": "test", "path": "/status/conditions/1/type", "value": "Established"},
		{"op": "test", "path": "/status/conditions/1/status", "value": "True"},
		{"op": "replace", "path": "/status/conditions/1/lastTransitionTime", "value": "2020-01-01T00:00:00Z"}]`
	r := s.raw(t)
	for _, path := range paths {
		testkit.Eventually(t, path+" to be served", func() error {
			if err := r.Get().AbsPath(path).Do(context.Background()).Error(); err != nil {
				return err
			}
			return r.Patch(types.JSONPatchType).AbsPath(crdOf(path), "status").Body([]byte(backdate)).Do(context.Background()).Error()
		})
	}
}

// resourceOf returns the resource and the API group of the collection at an API path.
func resourceOf(path string) (resource, group string) {
	parts := strings.Split(strings.Trim(path, "/"), "/")
	return parts[len(parts)-1], parts[1]
}

// crdOf returns the API path of the CRD that defines the collection at an API path.
func crdOf(path string) string {
	resource, group := resourceOf(path)
	return "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" + resource + "." + group
}

// lastPolicy is an admission policy that refuses a new PodTemplate with the name "t", which no test uses.
const lastPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: %[1]s}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [podtemplates], operations: [CREATE]}]}
  validations: [{expression: "object.metadata.name != 't'"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: %[1]s}
spec: {policyName: %[1]s, validationActions: [Deny]}
`

// WaitForPolicies waits until the server enforces the admission policies that exist. The server loads policies
// in the order of their creation, so WaitForPolicies creates one more and waits until that one is enforced.
func (s *Server) WaitForPolicies(t testing.TB) {
	t.Helper()
	// The name is new, because the server may still enforce the policy that an earlier call has deleted.
	name := "last-" + strings.ToLower(rand.Text())
	s.Apply(t, fmt.Sprintf(lastPolicy, name))
	r := s.raw(t)
	testkit.Until(t, "the admission policies to be enforced", func() bool {
		err := r.Post().AbsPath("/api/v1/namespaces/default/podtemplates").Param("dryRun", "All").SetHeader("Content-Type", "application/json").
			Body([]byte(`{"metadata": {"name": "t"}, "template": {"spec": {"containers": [{"name": "c", "image": "none"}]}}}`)).Do(context.Background()).Error()
		return err != nil && strings.Contains(err.Error(), name)
	})
	s.Delete(t, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/"+name)
	s.Delete(t, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/"+name)
}

// raw returns an administrator's REST client for requests to arbitrary paths.
func (s *Server) raw(t testing.TB) *rest.RESTClient {
	t.Helper()
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, schema.GroupVersion{Version: "v1"})
	testkit.Must(t, authv1.AddToScheme(scheme))
	c := s.Config()
	c.GroupVersion = &schema.GroupVersion{Version: "v1"}
	c.APIPath = "/api"
	c.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	c.ContentType = runtime.ContentTypeJSON
	r, err := rest.RESTClientFor(c)
	testkit.Must(t, err)
	return r
}

// Apply creates all objects of a YAML text. It fails the test if an object is refused or already exists.
func (s *Server) Apply(t testing.TB, text string) {
	t.Helper()
	if err := s.TryApply(t, text); err != nil {
		t.Fatal(err)
	}
}

// Overwrite creates or updates the objects of a YAML text, like "kubectl apply --server-side --force-conflicts".
func (s *Server) Overwrite(t testing.TB, text string) {
	t.Helper()
	for doc := range strings.SplitSeq(text, "\n---") {
		var o metav1.PartialObjectMetadata
		testkit.Must(t, sigsyaml.Unmarshal([]byte(doc), &o))
		testkit.Must(t, s.raw(t).Patch(types.ApplyPatchType).AbsPath(pathOf(&o), o.Name).
			Param("fieldManager", "test").Param("force", "true").Body([]byte(doc)).Do(context.Background()).Error())
	}
}

// Delete deletes the object at an API path.
func (s *Server) Delete(t testing.TB, path string) {
	t.Helper()
	testkit.Must(t, s.raw(t).Delete().AbsPath(path).Do(context.Background()).Error())
}

// DeleteNamespace deletes a namespace at once, although the test server has no namespace controller. The
// objects in the namespace stay in etcd.
func (s *Server) DeleteNamespace(t testing.TB, name string) {
	t.Helper()
	path := "/api/v1/namespaces/" + name
	s.Delete(t, path)
	body := fmt.Sprintf(`{"apiVersion":"v1","kind":"Namespace","metadata":{"name":%q},"spec":{"finalizers":[]}}`, name)
	testkit.Must(t, s.raw(t).Put().AbsPath(path+"/finalize").Body([]byte(body)).SetHeader("Content-Type", "application/json").
		Do(context.Background()).Error())
}

// Patch applies a JSON merge patch to the object at an API path.
func (s *Server) Patch(t testing.TB, path, patch string) {
	t.Helper()
	testkit.Must(t, s.raw(t).Patch(types.MergePatchType).AbsPath(path).Body([]byte(patch)).Do(context.Background()).Error())
}

// JSONPatch applies a JSON patch (RFC 6902) to the object at an API path.
func (s *Server) JSONPatch(t testing.TB, path, patch string) {
	t.Helper()
	testkit.Must(t, s.raw(t).Patch(types.JSONPatchType).AbsPath(path).Body([]byte(patch)).Do(context.Background()).Error())
}

// TryApply is like Apply, but returns the API server's first error instead of failing the test.
func (s *Server) TryApply(t testing.TB, text string) error {
	t.Helper()
	r := s.raw(t)
	for doc := range strings.SplitSeq("\n"+text, "\n---") {
		raw, err := sigsyaml.YAMLToJSON([]byte(doc))
		testkit.Must(t, err)
		if string(raw) == "null" {
			continue
		}
		if err := create(r, raw); err != nil {
			return err
		}
	}
	return nil
}

func create(r *rest.RESTClient, raw []byte) error {
	var o metav1.PartialObjectMetadata
	if err := json.Unmarshal(raw, &o); err != nil {
		return err
	}
	err := r.Post().AbsPath(pathOf(&o)).Param("fieldValidation", "Strict").Body(raw).SetHeader("Content-Type", "application/json").Do(context.Background()).Error()
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("%s %s: %w", o.Kind, o.Name, err)
	}
	return err
}

// pathOf returns the API path of the collection that an object belongs to.
func pathOf(o *metav1.PartialObjectMetadata) string {
	plural := strings.ToLower(o.Kind) + "s"
	// A kind that ends in "y", such as FDBEntry, has a plural that ends in "ies".
	if base, ok := strings.CutSuffix(plural, "ys"); ok {
		plural = base + "ies"
	}
	switch o.Kind {
	case "PriorityClass":
		plural = "priorityclasses"
	case "MultiNetworkPolicy":
		plural = client.ResourcePolicies
	case "NetworkAttachmentDefinition":
		plural = client.ResourceDefinitions
	}
	root := "/apis/" + o.APIVersion
	if !strings.Contains(o.APIVersion, "/") {
		root = "/api/" + o.APIVersion
	}
	namespacedKinds := []string{
		"ServiceAccount", "ConfigMap", "Secret", "Pod", "StatefulSet", "Lease", "Role", "RoleBinding", "ResourceQuota",
		"Service", "EndpointSlice", "Deployment", "DaemonSet", "Job", "PodDisruptionBudget", "Event", v1alpha1.KindNetworkEndpoint,
		"ReplicaSet", "PodTemplate", "NetworkPolicy",
	}
	namespaced := slices.Contains(namespacedKinds, o.Kind) ||
		strings.HasPrefix(o.APIVersion, client.CNIGroup) || strings.HasPrefix(o.APIVersion, "kubevirt.io/")
	if !namespaced {
		return root + "/" + plural
	}
	ns := o.Namespace
	if ns == "" {
		ns = metav1.NamespaceDefault
	}
	return root + "/namespaces/" + ns + "/" + plural
}

// AgentConfig returns the client configuration of a node's agent. Its token belongs to the service account
// picot-agent and is bound to a pod on that node, like a token from the kubelet.
func (s *Server) AgentConfig(t testing.TB, node string) *rest.Config {
	t.Helper()
	return s.TokenConfig(t, "picot-agent", node)
}

// TokenConfig is like AgentConfig, but for any service account in picot-system, or for "namespace/name". If node is
// empty, the token is not bound to a pod.
func (s *Server) TokenConfig(t testing.TB, account, node string) *rest.Config {
	t.Helper()
	r := s.raw(t)
	req := &authv1.TokenRequest{APIVersion: "authentication.k8s.io/v1", Kind: "TokenRequest"}
	if node != "" {
		pod := account + "-" + node
		_ = s.TryApply(t, "apiVersion: v1\nkind: Node\nmetadata: {name: "+node+"}\n")
		_ = s.TryApply(t, fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s, namespace: picot-system}\nspec: {serviceAccountName: %s, nodeName: %s, containers: [{name: c, image: none}]}\n", pod, account, node))
		req.Spec.BoundObjectRef = &authv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod}
	}
	body, err := json.Marshal(req)
	testkit.Must(t, err)
	namespace, name := path.Split(account)
	out, err := r.Post().AbsPath("/api/v1/namespaces", cmp.Or(namespace, v1alpha1.SystemNamespace), "serviceaccounts", name, "token").
		Body(body).SetHeader("Content-Type", "application/json").DoRaw(context.Background())
	if err != nil {
		t.Fatalf("token of %s: %v", account, err)
	}
	var tok authv1.TokenRequest
	testkit.Must(t, json.Unmarshal(out, &tok))
	c := rest.AnonymousClientConfig(s.admin)
	c.BearerToken = tok.Status.Token
	c.QPS = -1
	return c
}

// TenantAccount is the manifest of the service account "tenant", which has every right in the default namespace.
const TenantAccount = `
apiVersion: v1
kind: ServiceAccount
metadata: {name: tenant, namespace: picot-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: tenant, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: tenant, namespace: picot-system}]
`

// TenantRefusal is part of the error with which the server refuses a tenant's write of a NetworkEndpoint.
const TenantRefusal = "NetworkEndpoints in all namespaces"

// TenantClient creates the [TenantAccount], and returns its client once its rights are in force.
func (s *Server) TenantClient(t testing.TB) *client.Client {
	t.Helper()
	s.Apply(t, TenantAccount)
	c, err := client.New(s.TokenConfig(t, "tenant", ""))
	testkit.Must(t, err)
	testkit.Eventually(t, "the tenant's role to be in force", func() error {
		_, err := c.Endpoints(metav1.NamespaceDefault).List(context.Background(), metav1.ListOptions{})
		return err
	})
	return c
}
