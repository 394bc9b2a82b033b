// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/controller"
	"picot.dev/picot/k8s/controller/active"
)

// victim is the manifest of the objects under attack, which belong to node-b and to an ordinary pod on that node. The
// manifest also has the attacker's own SRv6Node.
const victim = `
{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: red}, spec: {namespaceSelector: {}, prefixes: [10.0.0.0/24]}}
---
{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: node-a, labels: {app.kubernetes.io/managed-by: picot}}, spec: {locator: "fd00:a::/64"}}
---
{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: node-b, labels: {app.kubernetes.io/managed-by: picot}}, spec: {locator: "fd00:b::/64"}}
---
{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: node-b, namespace: picot-nodes}}
---
apiVersion: picot.dev/v1alpha1
kind: NetworkEndpoint
metadata:
  name: pod
  labels: {picot.dev/attachment: x}
  finalizers: [picot.dev/bindings]
  ownerReferences: [{apiVersion: v1, kind: Pod, name: pod, uid: p}]
spec: {network: red, nodeName: node-b, mac: "02:00:00:00:00:01", addresses: [10.0.0.1]}
---
apiVersion: picot.dev/v1alpha1
kind: FDBEntry
metadata: {name: red.02-00-00-00-00-01, labels: {picot.dev/network: red}}
spec: {network: red, mac: "02:00:00:00:00:01", source: static}
status: {managingNode: node-b, endpoint: {namespace: default, name: pod, uid: u}}
---
apiVersion: picot.dev/v1alpha1
kind: Neighbor
metadata: {name: red.10.0.0.1, labels: {picot.dev/network: red}}
spec: {network: red, ip: 10.0.0.1, source: static}
status: {managingNode: node-b, mac: "02:00:00:00:00:01", endpoint: {namespace: default, name: pod, uid: u}}
`

// controllerLease is for the tests that run no controller, which would create it.
const controllerLease = "{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: picot-controller, namespace: picot-system}}"

const (
	picotAPI     = "/apis/picot.dev/v1alpha1/"
	systemLeases = "/apis/coordination.k8s.io/v1/namespaces/picot-system/leases"
	nodeLeases   = "/apis/coordination.k8s.io/v1/namespaces/picot-nodes/leases"
	podEndpoint  = picotAPI + "namespaces/default/networkendpoints/pod"
	// missingOwner is an owner reference that makes Kubernetes delete the object, because the owner does not exist.
	missingOwner = `"ownerReferences":[{"apiVersion":"v1","kind":"Node","name":"none","uid":"none"}]`
)

// attack is an API request that an attacker tries. For a PUT, a body without metadata replaces the empty spec of
// the stored object.
type attack struct{ method, path, body string }

// methodApply is the method of an attack that acts like "kubectl apply --server-side --force-conflicts".
const methodApply = "APPLY"

// send makes the request as a dry run.
func (a attack) send(t *testing.T, as *rest.Config) (code int, answer string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), a.method, as.Host+a.path+"?dryRun=All", strings.NewReader(a.body))
	testkit.Must(t, err)
	r.Header.Set("Content-Type", "application/json")
	switch a.method {
	case http.MethodPatch:
		r.Header.Set("Content-Type", "application/merge-patch+json")
	case methodApply:
		r.Method = http.MethodPatch
		r.URL.RawQuery += "&fieldManager=attacker&force=true"
		r.Header.Set("Content-Type", "application/apply-patch+yaml")
	}
	connection, err := rest.HTTPClientFor(as)
	testkit.Must(t, err)
	response, err := connection.Do(r)
	testkit.Must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	testkit.Must(t, err)
	return response.StatusCode, string(body)
}

// wantRefused fails the test unless the API server refuses the attacker's request. wantRefused first sends the same
// request as the administrator, to check that the request is valid.
func (a attack) wantRefused(t *testing.T, admin, attacker *rest.Config) {
	t.Helper()
	if a.method == http.MethodPut && !strings.Contains(a.body, `"metadata"`) {
		_, stored := attack{http.MethodGet, a.path, ""}.send(t, admin)
		a.body = strings.Replace(stored, `"spec":{}`, `"spec":`+a.body, 1)
	}
	if code, answer := a.send(t, admin); code >= http.StatusBadRequest {
		t.Errorf("%v fails for an administrator too: %s", a, answer)
	}
	if code, answer := a.send(t, attacker); code != http.StatusForbidden && !strings.Contains(answer, "denied request") {
		t.Errorf("%v is not refused: status %d: %s", a, code, answer)
	}
}

func agentAttacks() []attack {
	const dead = `{"status":{"conditions":[{"type":"Alive","status":"False","reason":"R","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}]}}`
	const bait = `{"apiVersion":"picot.dev/v1alpha1","kind":"Neighbor","metadata":{"name":"red.10.0.0.2","labels":{"picot.dev/network":"red"},%s},
		"spec":{"network":"red","ip":"10.0.0.2","source":"learned"},"status":{"managingNode":"node-a","mac":"02:00:00:00:00:02"}}`
	const orphan = `{"metadata":{` + missingOwner + `}}`
	all := []attack{
		// These requests try to act as the controller.
		{"PATCH", picotAPI + "networks/red/status", `{"status":{"id":7}}`},
		{"POST", "/api/v1/namespaces/picot-system/serviceaccounts/picot-controller/token", "{}"},
		{"POST", picotAPI + "srv6nodes", `{"apiVersion":"picot.dev/v1alpha1","kind":"SRv6Node",
			"metadata":{"name":"new","labels":{"app.kubernetes.io/managed-by":"picot"}},"spec":{"locator":"fd00:c::/64"}}`},
		{"PATCH", picotAPI + "srv6nodes/node-a", `{"spec":{"locator":"fd00:b::/64"}}`},
		{"PATCH", picotAPI + "srv6nodes/node-a/status", `{"status":{"locator":"fd00:b::/64"}}`},
		{"PATCH", picotAPI + "srv6nodes/node-a/status", `{"status":{"registeredUID":"other"}}`},
		{"PATCH", picotAPI + "srv6nodes/node-b/status", dead},
		// These requests try to make the other node seem dead, or to invent a further node that reports the other node
		// as dead.
		{"PUT", nodeLeases + "/node-b", `{"holderIdentity":"node-a/1"}`},
		{"POST", nodeLeases, `{"metadata":{"name":"invented"}}`},
		{"PATCH", "/api/v1/nodes/node-b", `{"spec":{"taints":[{"key":"node.kubernetes.io/out-of-service","effect":"NoExecute"}]}}`},
		// These requests try to make the other node's agent delete or release its bindings (FDBEntries and Neighbors).
		{"PATCH", podEndpoint, `{"metadata":{"finalizers":null}}`},
		{"PATCH", podEndpoint, `{"spec":{"addresses":null}}`},
		{"PATCH", podEndpoint, `{"spec":{"instanceID":"vm"}}`},
		{"PATCH", podEndpoint + "/status", `{"status":{"port":"x"}}`},
		// These requests try to plant a harmful owner or finalizer on a binding that the other node will use later.
		{"POST", picotAPI + "neighbors", fmt.Sprintf(bait, missingOwner)},
		{"POST", picotAPI + "neighbors", fmt.Sprintf(bait, `"finalizers":["example.com/x"]`)},
	}
	bindings := []string{picotAPI + "fdbentries/red.02-00-00-00-00-01", picotAPI + "neighbors/red.10.0.0.1"}
	for _, path := range append(bindings, podEndpoint, picotAPI+"srv6nodes/node-b", picotAPI+"networks/red", nodeLeases+"/node-b", "/api/v1/nodes/node-b") {
		collection := path[:strings.LastIndex(path, "/")]
		all = append(all, attack{"DELETE", path, ""}, attack{"DELETE", collection, ""}, attack{"PATCH", path, orphan})
	}
	// These requests try to change a binding so that the attacker may take it over or delete it, either in the same
	// write or in a second write.
	for _, path := range bindings {
		for _, owner := range []string{`"managingNode":"node-b"`, `"managingNode":"node-a","endpoint":{"uid":"mine"}`} {
			for _, rest := range []string{`}`, `,"instanceID":"vm"}`, `,"reservation":"pod"}`, `,"virtual":true}`} {
				all = append(all, attack{"PATCH", path, `{"status":{` + owner + rest + `}`})
			}
		}
	}
	return all
}

func TestAgentCanNeitherActAsControllerNorHarmAnotherNode(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.Apply(t, victim)
	nodeObject(t, s, "node-b", "", "")
	agent := s.AgentConfig(t, "node-a")
	s.Apply(t, controllerLease)
	lease := systemLeases + "/" + active.LeaseName
	if code, answer := (attack{"PATCH", picotAPI + "srv6nodes/node-a/status", `{"status":{"receives":{"udpPort":4754}}}`}).send(t, agent); code != http.StatusOK {
		t.Fatalf("the agent's token does not work: %s", answer)
	}
	for _, a := range append(agentAttacks(), attack{"PUT", lease, `{"holderIdentity":"node-a"}`}, attack{"PUT", lease, "{}"}, attack{"DELETE", lease, ""}) {
		a.wantRefused(t, s.Config(), agent)
	}
	s.Delete(t, lease)
	for _, a := range append(agentAttacks(), attack{"POST", systemLeases, `{"metadata":{"name":"picot-controller"},"spec":{"holderIdentity":"node-a"}}`}) {
		a.wantRefused(t, s.Config(), agent)
	}
}

func TestControllerWritesOnlyItsOwnFields(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.Apply(t, victim)
	s.Patch(t, podEndpoint+"/status", `{"status":{"conditions":[{"type":"Ready","status":"True","reason":"R","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}]}}`)
	s.Apply(t, "{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint, metadata: {name: pod-by-hand}, spec: {network: red, nodeName: node-b}}")
	token := s.TokenConfig(t, controller.Name, "")
	for _, a := range []attack{
		{"PATCH", picotAPI + "networks/red", `{"spec":{"mtu":1400}}`},
		{"PATCH", picotAPI + "neighbors/red.10.0.0.1", `{"status":{"mac":"02:00:00:00:00:02"}}`},
		{"PATCH", podEndpoint, `{"metadata":{"finalizers":null,` + missingOwner + `}}`},
		{"DELETE", podEndpoint, ""},
		{"DELETE", podEndpoint + "-by-hand", ""},
		{"PATCH", podEndpoint + "-by-hand", `{"metadata":{` + missingOwner + `}}`},
		{"PATCH", picotAPI + "networks/red", `{"metadata":{` + missingOwner + `}}`},
		{"PATCH", picotAPI + "networks/red", `{"metadata":{"finalizers":["example.com/x"]}}`},
		{"PUT", nodeLeases + "/node-b", "{}"},
		{"POST", systemLeases, `{"metadata":{"name":"foreign"},"spec":{"holderIdentity":"node-a"}}`},
		{"PATCH", picotAPI + "srv6nodes/node-b", `{"metadata":{` + foreignFinalizer + `}}`},
		{"GET", "/api/v1/namespaces/picot-system/secrets", ""},
	} {
		a.wantRefused(t, s.Config(), token)
	}
	const down = `"conditions":[{"type":"Ready","status":"False","reason":"NodeDown","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}]`
	s.Patch(t, podEndpoint+"/status", `{"status":{"guestArrived":true}}`)
	if code, answer := (attack{"PATCH", podEndpoint + "/status", `{"status":{` + down + `}}`}).send(t, token); code != http.StatusOK {
		t.Errorf("the controller cannot mark the endpoint: %s", answer)
	}
	for _, field := range []string{`"guestArrived":null`, `"definitions":["a/b"]`, `"learnedAddresses":["10.0.0.9"]`, `"port":"x"`, `"segment":2`} {
		attack{"PATCH", podEndpoint + "/status", `{"status":{` + down + `,` + field + `}}`}.wantRefused(t, s.Config(), token)
	}
	for _, reason := range []string{"Standby", "Migrated", "FramesDropped"} {
		s.Patch(t, podEndpoint+"/status", `{"status":{"conditions":[{"type":"Ready","status":"False","reason":"`+reason+`","message":"","lastTransitionTime":"2026-01-01T00:00:00Z"}]}}`)
		attack{"DELETE", podEndpoint, ""}.wantRefused(t, s.Config(), token)
	}
}

// Only a node's own agent may set the node's public key. Any other account with that right could read and forge the
// node's packets.
func TestOnlyItsAgentPublishesTheKeyOfANode(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.Apply(t, victim)
	key := model.PublicKey{1}.String()
	publish := attack{"PATCH", picotAPI + "srv6nodes/node-b/status", `{"status":{"receives":{"publicKey":"` + key + `"}}}`}
	inSpec := []attack{
		{"PATCH", picotAPI + "srv6nodes/node-b", `{"spec":{"publicKey":"` + key + `"}}`},
		{"POST", picotAPI + "srv6nodes", `{"apiVersion":"picot.dev/v1alpha1","kind":"SRv6Node",
			"metadata":{"name":"new","labels":{"app.kubernetes.io/managed-by":"picot"}},"spec":{"locator":"fd00:c::/64","publicKey":"` + key + `"}}`},
	}
	own, kubelet := s.AgentConfig(t, "node-b"), s.Config()
	kubelet.Impersonate = rest.ImpersonationConfig{UserName: "system:node:node-b", Groups: []string{"system:nodes"}}
	if code, answer := publish.send(t, own); code != http.StatusOK || !strings.Contains(answer, key) {
		t.Fatalf("the node's agent cannot publish its key: %s", answer)
	}
	for _, attacker := range []*rest.Config{s.AgentConfig(t, "node-a"), kubelet, s.TokenConfig(t, controller.Name, "")} {
		for _, a := range append(inSpec, publish) {
			a.wantRefused(t, s.Config(), attacker)
		}
	}

	// A kubelet may annotate its Node, and the controller copies some annotations into the SRv6Node.
	nodeObject(t, s, "annotated", fmt.Sprintf("picot.dev/public-key: %[1]q, picot.dev/publicKey: %[1]q", key), "2001:db8:ff::1")
	startController(t, s, controller.Options{LocatorPool: "2001:db8:2::/48"})
	untilPlaced(t, s.Client(t), "annotated", func(o *v1alpha1.SRv6Node) bool { return o != nil && o.Status.Locator != "" })
	if _, stored := (attack{"GET", picotAPI + "srv6nodes/annotated", ""}).send(t, s.Config()); strings.Contains(stored, key) {
		t.Errorf("the SRv6Node has the key of an annotation: %s", stored)
	}
}
