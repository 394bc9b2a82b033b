// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

const (
	natCoreAPI     = "/api/v1/namespaces/picot-nat/"
	natReplicaSets = "/apis/apps/v1/namespaces/picot-nat/replicasets"
	natBudgets     = "/apis/policy/v1/namespaces/picot-nat/poddisruptionbudgets"

	// natMetadata is a format with the name of a Network. It gives the metadata of its ReplicaSet or budget.
	natMetadata = `"metadata":{"name":%[1]q,"namespace":"picot-nat","labels":{"nat.picot.dev/network":%[1]q},
		"ownerReferences":[{"apiVersion":"picot.dev/v1alpha1","kind":"Network","name":%[1]q,"uid":"u","controller":true}]}`
)

// natManifests returns the objects that nat.enabled adds.
func natManifests(t *testing.T) string {
	t.Helper()
	return apitest.Manifest(t, "options/nat-namespace.yaml") + apitest.Manifest(t, "options/nat.yaml")
}

// wantRefusal checks that an administrator may make a request, and that a policy refuses it to a user with this text.
func (a attack) wantRefusal(t *testing.T, admin, user *rest.Config, refusal string) {
	t.Helper()
	a.wantAllowed(t, admin)
	code, answer := a.send(t, user)
	if !strings.Contains(answer, "denied request") || !strings.Contains(answer, refusal) {
		t.Errorf("%v: status %d: %s, want a refusal with %q", a, code, answer, refusal)
	}
}

// natAccount is an API server with deploy/options/nat.yaml. The Network red has its ReplicaSet and budget, and blue has none.
type natAccount struct {
	*apitest.Server
	token *rest.Config
	pod   json.RawMessage // the spec of the chart's PodTemplate
}

func (l *natAccount) stored(t *testing.T, path string) string {
	t.Helper()
	code, object := attack{"GET", path, ""}.send(t, l.Config())
	if code != http.StatusOK {
		t.Fatalf("get %s: %s", path, object)
	}
	return object
}

func (l *natAccount) replicaSet(network string) string {
	return fmt.Sprintf(`{"apiVersion":"apps/v1","kind":"ReplicaSet",`+natMetadata+`,
		"spec":{"replicas":2,"selector":{"matchLabels":{"nat.picot.dev/network":%[1]q}},"template":{"metadata":{
		"labels":{"app.kubernetes.io/name":"picot-nat-router","nat.picot.dev/network":%[1]q,"nat.picot.dev/template":"1"},
		"annotations":{"picot.dev/networks":%[1]q,"k8s.v1.cni.cncf.io/networks":%[1]q,
		"picot.dev/next-hop-for":"0.0.0.0/0,::/0","picot.dev/router":"true"}},"spec":%[2]s}}}`, network, l.pod)
}

func (*natAccount) budget(network string) string {
	return fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"PodDisruptionBudget",`+natMetadata+`,"spec":{"maxUnavailable":1,
		"unhealthyPodEvictionPolicy":"AlwaysAllow","selector":{"matchLabels":{"nat.picot.dev/network":%[1]q}}}}`, network)
}

// withFields returns a JSON object after some changes, which are separated by "; ". Each is a JSON pointer, a space, and
// the new value in YAML. Without a value, the field is removed.
func withFields(t *testing.T, object, changes string) string {
	t.Helper()
	var operations []string
	for change := range strings.SplitSeq(changes, "; ") {
		path, text, set := strings.Cut(change, " ")
		value, err := yaml.YAMLToJSON([]byte(text))
		testkit.Must(t, err)
		operation := "remove"
		if set {
			operation = "add"
		}
		operations = append(operations, fmt.Sprintf(`{"op":%q,"path":%q,"value":%s}`, operation, path, value))
	}
	patch, err := jsonpatch.DecodePatch([]byte("[" + strings.Join(operations, ",") + "]"))
	testkit.Must(t, err)
	changed, err := patch.Apply([]byte(object))
	if err != nil {
		t.Fatalf("%s: %v", changes, err)
	}
	return string(changed)
}

// update returns the request that makes such changes to a stored object.
func (l *natAccount) update(t *testing.T, path, changes string) attack {
	t.Helper()
	return attack{"PUT", path, withFields(t, l.stored(t, path), changes)}
}

// The token of picot-nat can manage the routers, but can neither run other code nor keep a drain from finishing.
func TestNATAccountRunsOnlyTheChartsRouters(t *testing.T) {
	t.Parallel()
	l := &natAccount{Server: server(t)}
	l.Apply(t, natManifests(t))
	l.Apply(t, victim)
	l.Apply(t, tenantExample(t)) // its policy must not take picot-nat for a tenant
	l.WaitForPolicies(t)
	l.token = l.TokenConfig(t, "picot-nat", "")
	var template struct {
		Template struct{ Spec json.RawMessage }
	}
	testkit.Must(t, json.Unmarshal([]byte(l.stored(t, natCoreAPI+"podtemplates/router")), &template))
	l.pod = template.Template.Spec
	l.Apply(t, l.replicaSet("red"))
	l.Apply(t, l.budget("red"))
	attack{"POST", natReplicaSets, l.replicaSet("blue")}.untilAllowed(t, l.token)
	attack{"POST", systemLeases, `{"metadata":{"name":"picot-nat"}}`}.untilAllowed(t, l.token)

	t.Run("manages the routers", l.testHonestRequests)
	t.Run("runs no other pod", l.testOtherPods)
	t.Run("blocks no drain", l.testBudgets)
	t.Run("writes only its condition", l.testStatus)
	t.Run("writes no other object", l.testOtherObjects)
	t.Run("manages the routers of the release before", l.testUpgrade)
	t.Run("uses no namespace of another owner", l.testForeignNamespace)
}

func (l *natAccount) testHonestRequests(t *testing.T) {
	event := `{"metadata":{"name":"e"},` + eventBy("picot-nat", "node-a").rest + `}`
	for _, a := range []attack{
		l.update(t, natReplicaSets+"/red", "/spec/replicas 0"),
		l.update(t, natReplicaSets+"/red", "/spec/template/metadata/labels/nat.picot.dev~1template '2'"),
		{"DELETE", natReplicaSets + "/red", ""},
		{"DELETE", natReplicaSets + "/red", `{"dryRun":["All"],"propagationPolicy":"Foreground"}`},
		{"POST", natBudgets, l.budget("blue")},
		l.update(t, natBudgets+"/red", "/spec/maxUnavailable 2"),
		{"DELETE", natBudgets + "/red", ""},
		{"PATCH", natCoreAPI + "configmaps/cluster-addresses", `{"data":{"cluster":""}}`},
		{"PATCH", natCoreAPI + "configmaps/cluster-addresses", `{"data":{"cluster":"192.0.2.1/32"}}`},
		{"POST", eventsAPI, event},
	} {
		a.wantAllowed(t, l.token)
	}
	// Pod Security admits the pod that the ReplicaSet controller makes of the template.
	l.Apply(t, apitest.Rendered(t, "priorityclass.yaml"))
	attack{"POST", natCoreAPI + "pods", `{"metadata":{"name":"p"},"spec":` + string(l.pod) + `}`}.untilAllowed(t, l.Config())
}

func (l *natAccount) testOtherPods(t *testing.T) {
	const other = "{name: other, image: example.com/other}"
	expand := strings.NewReplacer("META", "/spec/template/metadata", "POD", "/spec/template/spec", "ROUTER", "/spec/template/spec/containers/0")
	for refusal, list := range map[string][]string{
		"at most two routers": {"/spec/replicas 3"},
		"only the labels": {
			"META/labels/app.kubernetes.io~1name", "META/labels/app.kubernetes.io~1name other", "META/labels/app web",
			"META/finalizers [example.com/x]",
		},
		"joins only the Network": {
			"META/annotations/picot.dev~1networks other", "META/annotations/k8s.v1.cni.cncf.io~1networks kube-system/other",
			"META/annotations/v1.multus-cni.io~1default-network other", "META/annotations/picot.dev~1router",
			"META/annotations/container.apparmor.security.beta.kubernetes.io~1router unconfined",
		},
		"only the chart's pod": {
			"POD/containers/- " + other, "POD/initContainers [" + other + "]",
			"POD/hostNetwork true", "POD/hostPID true", "POD/hostIPC true", "POD/nodeName node-a", "POD/runtimeClassName other",
			"POD/serviceAccountName default", "POD/automountServiceAccountToken true", "POD/automountServiceAccountToken",
			"POD/securityContext/sysctls [{name: net.ipv4.ip_forward, value: '1'}]",
			"POD/dnsPolicy Default", "POD/dnsConfig {nameservers: [192.0.2.1]}",
		},
		"the priority, tolerations": {
			"POD/priorityClassName system-node-critical", "POD/priorityClassName", "POD/terminationGracePeriodSeconds 86400",
			"POD/tolerations/- {operator: Exists}", "POD/tolerations/- {key: node.kubernetes.io/unschedulable, operator: Exists}",
			"POD/affinity/podAntiAffinity {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {}}]}",
			"ROUTER/resources/requests/cpu '64'", "ROUTER/resources/limits {example.com/gpu: '1'}",
		},
		"mounts only its two ConfigMaps": {
			"POD/volumes/- {name: host, hostPath: {path: /}}", "POD/volumes/0/projected; POD/volumes/0/hostPath {path: /}",
			"POD/volumes/0/projected/sources/- {serviceAccountToken: {path: token}}",
			"POD/volumes/0/projected/sources/0/configMap/items [{key: cluster, path: allow}]",
			"ROUTER/volumeMounts/0/mountPath /etc", "ROUTER/volumeMounts/0/subPath allow", "ROUTER/terminationMessagePath /picot",
		},
		"only the image": {"ROUTER/image example.com/other", "ROUTER/image picot.dev/picot:older"},
		"only picot router": {
			"ROUTER/command [/picot-controller]", "ROUTER/args [router]", "ROUTER/args/- --forward=22=10.0.0.1:22",
			"ROUTER/env [{name: A, value: b}]", "ROUTER/envFrom [{secretRef: {name: registry}}]",
			"ROUTER/lifecycle {postStart: {exec: {command: [/picot]}}}", "ROUTER/livenessProbe {exec: {command: [/picot]}}",
			"ROUTER/readinessProbe {exec: {command: [/picot]}}", "ROUTER/readinessProbe/tcpSocket/host 192.0.2.1",
			"ROUTER/ports [{containerPort: 80, hostPort: 80}]", "ROUTER/securityContext {privileged: true}",
			"ROUTER/securityContext/capabilities/add/- SYS_ADMIN", "ROUTER/securityContext/capabilities/drop",
			"ROUTER/securityContext/seccompProfile/type Unconfined", "ROUTER/securityContext/seLinuxOptions {type: spc_t}",
		},
		"adds no finalizer": {"/metadata/finalizers [example.com/x]"},
		"no owner but its Network": {
			"/metadata/ownerReferences/0/name other", "/metadata/ownerReferences/0/blockOwnerDeletion true",
		},
	} {
		for _, changes := range list {
			changes = expand.Replace(changes)
			attack{"POST", natReplicaSets, withFields(t, l.replicaSet("blue"), changes)}.wantRefusal(t, l.Config(), l.token, refusal)
			l.update(t, natReplicaSets+"/red", changes).wantRefusal(t, l.Config(), l.token, refusal)
		}
	}
	// A selector cannot change, so only a new ReplicaSet could adopt the routers of other Networks.
	for _, changes := range []string{
		"/spec/selector/matchLabels {app.kubernetes.io/name: picot-nat-router}",
		"/spec/selector/matchLabels/nat.picot.dev~1network red; META/labels/nat.picot.dev~1network red",
	} {
		a := attack{"POST", natReplicaSets, withFields(t, l.replicaSet("blue"), expand.Replace(changes))}
		a.wantRefusal(t, l.Config(), l.token, "only the labels")
	}
}

func (l *natAccount) testBudgets(t *testing.T) {
	for _, changes := range []string{
		"/spec/maxUnavailable 0", "/spec/maxUnavailable 0%", "/spec/maxUnavailable; /spec/minAvailable 2",
		"/spec/unhealthyPodEvictionPolicy", "/spec/selector {}", "/spec/selector/matchLabels/nat.picot.dev~1network other",
	} {
		const refusal = "allows an eviction"
		attack{"POST", natBudgets, withFields(t, l.budget("blue"), changes)}.wantRefusal(t, l.Config(), l.token, refusal)
		l.update(t, natBudgets+"/red", changes).wantRefusal(t, l.Config(), l.token, refusal)
	}
	for _, option := range []string{`"propagationPolicy":"Orphan"`, `"orphanDependents":true`} {
		attack{"DELETE", natReplicaSets + "/red", `{"dryRun":["All"],` + option + `}`}.wantRefusal(t, l.Config(), l.token, "together with its pods")
	}
}

func (l *natAccount) testStatus(t *testing.T) {
	const status = networksAPI + "red/status"
	const refusal = "only the condition NATReady"
	conditions := func(types ...string) attack {
		var list []string
		for _, name := range types {
			list = append(list, fmt.Sprintf(`{"type":%q,"status":"True","reason":"R","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}`, name))
		}
		return attack{"PATCH", status, `{"status":{"conditions":[` + strings.Join(list, ",") + `]}}`}
	}
	// The Network has no status yet.
	conditions("NATReady").untilAllowed(t, l.token)
	conditions("Ready").wantRefusal(t, l.Config(), l.token, refusal)
	attack{"PATCH", status, `{"status":{"id":7}}`}.wantRefusal(t, l.Config(), l.token, refusal)

	l.Patch(t, status, `{"status":{"id":7}}`)
	l.Patch(t, status, conditions("Ready", "NATReady").body)
	conditions("Ready").wantAllowed(t, l.token)
	edited := strings.Replace(l.stored(t, networksAPI+"red"), `"mtu":1500`, `"mtu":1400`, 1)
	attack{"PUT", networksAPI + "red", edited}.wantRefusal(t, l.Config(), l.token, refusal)
	for _, a := range []attack{
		conditions("NATReady"),
		conditions("Ready", "NATReady", "Overlap"),
		{"PATCH", status, strings.Replace(conditions("Ready").body, "True", "False", 1)},
		{"PATCH", status, `{"status":{"conditions":null}}`},
	} {
		a.wantRefusal(t, l.Config(), l.token, refusal)
	}
}

func (l *natAccount) testOtherObjects(t *testing.T) {
	const addresses = natCoreAPI + "configmaps/cluster-addresses"
	pod := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"%s","namespace":"picot-nat"},"spec":{"containers":[{"name":"c","image":"none"}]}}`
	l.Apply(t, fmt.Sprintf(pod, "running"))
	for _, a := range []attack{
		{"PATCH", addresses, `{"data":{"allow":"0.0.0.0/0"}}`},
		{"PATCH", addresses, `{"binaryData":{"later":"eA=="}}`},
		{"PATCH", addresses, `{"immutable":true}`},
		{"PATCH", addresses, `{"metadata":{` + missingOwner + `}}`},
		{"PATCH", addresses, `{"metadata":{` + foreignFinalizer + `}}`},
		{"PATCH", natCoreAPI + "configmaps/destinations", `{"data":{"cluster":""}}`},
		{"PATCH", natCoreAPI + "podtemplates/router", `{"template":{"spec":{"hostNetwork":true}}}`},
		{"DELETE", natCoreAPI + "resourcequotas/routers", ""},
		{"DELETE", "/apis/networking.k8s.io/v1/namespaces/picot-nat/networkpolicies/routers", ""},
		{"GET", natCoreAPI + "secrets", ""},
		{"POST", natCoreAPI + "pods", fmt.Sprintf(pod, "new")},
		{"PATCH", natCoreAPI + "pods/running/ephemeralcontainers", `{"spec":{"ephemeralContainers":[{"name":"e","image":"none"}]}}`},
		l.update(t, natReplicaSets+"/red/scale", "/spec/replicas 3"),
		l.update(t, natReplicaSets+"/red/status", "/status/replicas 3"),
		l.update(t, natBudgets+"/red/status", "/status/disruptionsAllowed 0"),
		{"POST", strings.Replace(natReplicaSets, "picot-nat", "default", 1), withFields(t, l.replicaSet("blue"), "/metadata/namespace")},
		{"PATCH", networksAPI + "red", `{"spec":{"mtu":1400}}`},
		{"POST", systemLeases, `{"metadata":{"name":"picot-controller"}}`},
		{"POST", eventsAPI, `{"metadata":{"name":"e"},` + eventBy("picot-controller", "node-a").rest + `}`},
	} {
		a.wantRefused(t, l.Config(), l.token)
	}
}

func (l *natAccount) testUpgrade(t *testing.T) {
	const image = "/spec/template/spec/containers/0/image picot.dev/picot:next"
	l.Overwrite(t, strings.ReplaceAll(strings.SplitN(apitest.Manifest(t, "options/nat.yaml"), "\n---", 2)[1], "picot:dev", "picot:next"))
	attack{"POST", natReplicaSets, withFields(t, l.replicaSet("blue"), image)}.untilAllowed(t, l.token)
	for _, a := range []attack{
		l.update(t, natReplicaSets+"/red", image),
		l.update(t, natReplicaSets+"/red", "/spec/replicas 0"),
		l.update(t, natReplicaSets+"/red", "/spec/template/metadata/annotations/picot.dev~1next-hop-for 0.0.0.0/0"),
		{"DELETE", natReplicaSets + "/red", ""},
	} {
		a.wantAllowed(t, l.token)
	}
	attack{"POST", natReplicaSets, l.replicaSet("blue")}.wantRefusal(t, l.Config(), l.token, "only the image")
	l.update(t, natReplicaSets+"/red", "/spec/template/spec/hostNetwork true").wantRefusal(t, l.Config(), l.token, "only the chart's pod")
}

// kubectl apply and Argo CD put the chart's objects into any namespace of that name.
func (l *natAccount) testForeignNamespace(t *testing.T) {
	const endpoint = `{"apiVersion":"picot.dev/v1alpha1","kind":"NetworkEndpoint","metadata":{"name":"e"},
		"spec":{"network":"red","nodeName":"node-a","interface":"eth0"}}`
	join := attack{"POST", picotAPI + "namespaces/picot-nat/networkendpoints", endpoint}
	join.wantAllowed(t, l.Config())
	l.Patch(t, strings.TrimSuffix(natCoreAPI, "/"), `{"metadata":{"labels":{"nat.picot.dev/routers":null}}}`)
	for a, user := range map[attack]*rest.Config{join: l.Config(), l.update(t, natReplicaSets+"/red", "/spec/replicas 1"): l.token} {
		testkit.Eventually(t, "a refusal in the namespace without the label", func() error {
			if _, answer := a.send(t, user); !strings.Contains(answer, "was not created for picot's routers") {
				return fmt.Errorf("%v: %s", a, answer)
			}
			return nil
		})
	}
	attack{"POST", picotAPI + "namespaces/default/networkendpoints", endpoint}.wantAllowed(t, l.Config())
}
