// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/manifests"
)

const (
	networksPath  = "/apis/picot.dev/v1alpha1/networks/"
	endpointsPath = "/apis/picot.dev/v1alpha1/namespaces/default/networkendpoints/"
	srv6NodesPath = "/apis/picot.dev/v1alpha1/srv6nodes/"
)

// completeObject is a valid object. Together, those of a kind have every level of its schema.
type completeObject struct{ collection, kind, text string }

func completeObjects() []completeObject {
	const (
		selector = "{matchExpressions: [{key: a, operator: Exists}]}"
		peers    = "[{namespaceSelector: {}}, {namespaceSelector: " + selector + ", podSelector: " + selector + "}]"
		rules    = "[{from: " + peers + ", to: " + peers + "}]"
		rule     = "ports: [{port: 1}], %s: [{ipBlock: {cidr: 10.0.0.0/8}}, {namespaceSelector: " + selector + ", podSelector: " + selector + "}]"
	)
	own := func(collection, kind, name, spec string) completeObject {
		const format = "{apiVersion: picot.dev/v1alpha1, kind: %s, metadata: {name: %s}, spec: {%s}}"
		return completeObject{collection, kind, fmt.Sprintf(format, kind, name, spec)}
	}
	return []completeObject{
		own(networksPath, v1alpha1.KindNetwork, "routed", "namespaceSelector: "+selector+`, prefixes: [10.0.0.0/24], allocation: {},
			gateway: {addresses: [10.0.0.1]}, routes: [{to: 10.9.0.0/16, via: [10.0.0.2]}], nat: {addresses: [10.0.0.3]},
			dhcp: {}, learning: {limits: {}},
			bandwidth: {}, grants: [{namespaces: [a]}, {namespaces: [b], bandwidth: {}}], isolation: {allow: `+rules+"}"),
		own(networksPath, v1alpha1.KindNetwork, "lan", "namespaceSelector: {}, external: {device: eth1, nodeSelector: "+selector+"}, isolation: {deny: "+rules+"}"),
		own(endpointsPath, v1alpha1.KindNetworkEndpoint, "e", `network: lan, nodeName: n1, requestedBandwidth: {}, routes: [{to: 0.0.0.0/0}],
			dhcpOptions: {privateOptions: [{option: 224, value: a}]}, ports: [{name: a, port: 1}]`),
		own(srv6NodesPath, v1alpha1.KindSRv6Node, "n1", `locator: "2001:db8::/64"`),
		{apitest.Policies, "MultiNetworkPolicy", `{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy,
			metadata: {name: p, namespace: default, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}},
			spec: {podSelector: ` + selector + ", ingress: [{" + fmt.Sprintf(rule, "from") + "}], egress: [{" + fmt.Sprintf(rule, "to") + "}]}}"},
	}
}

// levels returns the path of each level of a schema that has named fields, except in the status.
func (s openAPISchema) levels(path string) (paths []string) {
	if s.Items != nil {
		return s.Items.levels(path + "[]")
	}
	if s.Properties != nil {
		paths = append(paths, path)
	}
	for name, field := range s.Properties {
		if name != "status" {
			paths = append(paths, field.levels(path+"."+name)...)
		}
	}
	return paths
}

// findLevels adds the mappings in a value to found, by their paths. Of the items of a list, the last one counts.
func findLevels(path string, value any, found map[string]map[string]any) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			findLevels(path+"[]", item, found)
		}
	case map[string]any:
		found[path] = v
		for name, field := range v {
			findLevels(path+"."+name, field, found)
		}
	}
}

func decodeObject(t *testing.T, text string) (object map[string]any) {
	t.Helper()
	testkit.Must(t, yaml.Unmarshal([]byte(text), &object))
	return object
}

// send makes a request without strict validation, as Helm 3, kubectl patch and client-go do.
func send(t *testing.T, r *rest.Request, object any) error {
	t.Helper()
	body, err := json.Marshal(object)
	testkit.Must(t, err)
	return r.Body(body).Do(ctx()).Error()
}

func post(api rest.Interface, collection string) *rest.Request {
	return api.Post().AbsPath(collection).SetHeader("Content-Type", "application/json")
}

func TestUnknownFieldIsRefusedAtEveryLevel(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.InstallPolicies(t)
	api := lenientClient(t, s.Config())
	dir := t.TempDir()
	tried := map[string]bool{}
	for _, c := range completeObjects() {
		object := decodeObject(t, c.text)
		found := map[string]map[string]any{}
		findLevels(c.kind, object, found)
		path := c.collection + found[c.kind+".metadata"]["name"].(string)
		testkit.Must(t, send(t, post(api, c.collection), object))
		for _, level := range schemasOf(t, c.kind)[0].levels(c.kind) {
			fields := found[level]
			tried[level] = tried[level] || fields != nil
			if fields == nil {
				continue
			}
			t.Run(level, func(t *testing.T) {
				fields["misspelt"] = map[string]any{"a": "b"}
				defer delete(fields, "misspelt")
				for _, request := range []*rest.Request{
					post(api, c.collection),
					api.Patch(types.MergePatchType).AbsPath(path),
					api.Patch(types.ApplyPatchType).AbsPath(path).Param("fieldManager", "test").Param("force", "true"),
				} {
					wantErr(t, send(t, request.Param("dryRun", "All"), object), `"misspelt" is not a field of`)
				}

				text, err := yaml.Marshal(object)
				testkit.Must(t, err)
				testkit.Must(t, os.WriteFile(filepath.Join(dir, "object.yaml"), text, 0o644))
				if _, errs := manifests.Load(dir); !strings.Contains(fmt.Sprint(errs), "misspelt: ") {
					t.Errorf("as a manifest, it has the errors %v", errs)
				}
			})
		}
	}
	for level, ok := range tried {
		if !ok {
			t.Errorf("no object has %s: add it to completeObjects", level)
		}
	}
}

// Nothing reads the status of a MultiNetworkPolicy, so a rule that is indented under it would have no effect.
func TestPolicyMayHaveOnlyAnEmptyStatus(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.InstallPolicies(t)
	api := lenientClient(t, s.Config())
	const refusal = "status must be empty"
	for status, want := range map[string]string{
		"{}": "", "null": "", "{egress: [{}]}": refusal, "{conditions: [{egress: []}]}": refusal, "[{to: []}]": refusal, "egress": refusal,
	} {
		t.Run(status, func(t *testing.T) {
			object := decodeObject(t, `{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy,
				metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}}, spec: {}, status: `+status+"}")
			wantErr(t, send(t, post(api, apitest.Policies).Param("dryRun", "All"), object), want)
		})
	}
}

// The checks stay within the API server's budget for CEL, beyond which it would skip them.
func TestUnknownFieldIsRefusedAtTheEndOfTheLongestLists(t *testing.T) {
	t.Parallel()
	api := lenientClient(t, server(t).Config())
	list := func(n int, item, last string) string { return "[" + strings.Repeat(item+",", n-1) + last + "]" }
	const (
		route = "{to: 0.0.0.0/0, via: [10.0.0.2], spread: true%s}"
		peer  = "{namespaceSelector: {matchLabels: {a: b}}, podSelector: {matchLabels: {a: b}%s}}"
	)
	valid := func(format string) string { return fmt.Sprintf(format, "") }
	wrong := func(format string) string { return fmt.Sprintf(format, ", misspelt: 1") }
	rule := "{from: " + list(16, valid(peer), valid(peer)) + ", to: " + list(16, valid(peer), peer) + "}"
	for _, field := range []string{
		"routes: " + list(v1alpha1.MaxRoutes, valid(route), wrong(route)),
		"isolation: {allow: " + list(256, valid(rule), wrong(rule)) + "}",
	} {
		object := decodeObject(t, "{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: long}, spec: {namespaceSelector: {}, "+field+"}}")
		wantErr(t, send(t, post(api, networksPath).Param("dryRun", "All"), object), `"misspelt" is not a field of`)
	}
}

// A later release can have stored such an object, or a client while the admission policy was not in force yet.
func TestObjectWithAnUnknownFieldCanBeChangedAndDeleted(t *testing.T) {
	t.Parallel()
	s := server(t)
	api := lenientClient(t, s.Config())
	for _, c := range []struct{ resource, key, path, kind, spec, status, edit, typo string }{
		{v1alpha1.ResourceNetworks, "old", networksPath, v1alpha1.KindNetwork,
			"namespaceSelector: {later: 1}, grants: [{namespaces: [a], later: 1}]", `{"id": 7}`,
			"grants: [{namespaces: [b]}, {namespaces: [a, c], later: 1}]", "grants: [{namespaces: [a], later: 1, misspelt: 1}]"},
		{v1alpha1.ResourceNetworkEndpoints, "default/old", endpointsPath, v1alpha1.KindNetworkEndpoint,
			"network: red, nodeName: n1", `{"port": "veth"}`, "hostname: db", "misspelt: 1"},
		{v1alpha1.ResourceSRv6Nodes, "old", srv6NodesPath, v1alpha1.KindSRv6Node,
			`locator: "2001:db8::/64"`, `{"locator": "2001:db8::/64"}`, "uplink: eth1", "misspelt: 1"},
	} {
		namespace, _, _ := strings.Cut(strings.TrimSuffix(c.key, "old"), "/")
		object := decodeObject(t, fmt.Sprintf(`{apiVersion: picot.dev/v1alpha1, kind: %s, later: 1, spec: {later: 1, %s},
			metadata: {name: old, namespace: %q, uid: old, generation: 1, finalizers: [example.com/hold]}}`, c.kind, c.spec, namespace))
		s.Load(t, c.resource, maps.All(map[string]any{c.key: object}))
		path := c.path + "old"
		patchSpec := func(fields string) error {
			return send(t, api.Patch(types.MergePatchType).AbsPath(path), decodeObject(t, "{spec: {"+fields+"}}"))
		}
		s.Patch(t, path+"/status", `{"status": `+c.status+`}`)
		s.Patch(t, path, `{"metadata": {"labels": {"a": "b"}, "annotations": {"a": "b"}}}`)
		wantErr(t, patchSpec(c.edit), "")
		wantErr(t, patchSpec(c.typo), `"misspelt" is not a field of`)
		wantErr(t, patchSpec("later: null"), "")
		wantErr(t, patchSpec("later: 1"), `"later" is not a field of `+c.kind+".spec")
		s.Delete(t, path)
		s.Patch(t, path, `{"metadata": {"finalizers": null}}`)
	}
}

// A rollback restores the admission policy before the agents, which must attach pods meanwhile.
func TestNewerAgentMayWriteAnUnknownField(t *testing.T) {
	t.Parallel()
	s := server(t)
	api := lenientClient(t, s.AgentConfig(t, "node-a"))
	wantErr(t, send(t, post(api, endpointsPath), decodeObject(t, `{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint,
		metadata: {name: e, labels: {picot.dev/attachment: a}, ownerReferences: [{apiVersion: v1, kind: Pod, name: p, uid: p}]},
		spec: {network: red, nodeName: node-a, later: 1}}`)), "")
}
