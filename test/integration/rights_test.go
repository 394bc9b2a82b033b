// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/controller"
)

const (
	endpointsAPI = picotAPI + "namespaces/default/networkendpoints"
	eventsAPI    = "/api/v1/namespaces/default/events"

	foreignFinalizer = `"finalizers":["example.com/x"]`
	// vmOwner is the format of a reference to the VM db, by its UID.
	vmOwner = `{"apiVersion":"kubevirt.io/v1","kind":"VirtualMachine","name":"db","uid":%q}`
)

// written is a valid object as an account creates it.
type written struct {
	collection, name string
	metadata         string // its labels and owners
	rest             string // its fields other than the metadata
}

// create returns the request that creates the object. Fields in "more" replace those of its metadata.
func (w written) create(more string) attack {
	metadata := fmt.Sprintf(`"name":%q`, w.name)
	if _, path, ok := strings.Cut(w.collection, "/namespaces/"); ok {
		namespace, _, _ := strings.Cut(path, "/")
		metadata += fmt.Sprintf(`,"namespace":%q`, namespace)
	}
	for field := range strings.SplitSeq(w.metadata, "\n") {
		key, _, _ := strings.Cut(strings.TrimSpace(field), ":")
		if !strings.Contains(more, key) {
			metadata += "," + field
		}
	}
	if more != "" {
		metadata += "," + more
	}
	return attack{"POST", w.collection, `{"metadata":{` + metadata + `},` + w.rest + `}`}
}

// update returns the request that adds fields to the metadata of the stored object, or replaces them.
func (w written) update(t *testing.T, s *apitest.Server, more string) attack {
	path := w.collection + "/" + w.name
	if !strings.HasSuffix(w.collection, "leases") {
		return attack{"PATCH", path, `{"metadata":{` + more + `}}`}
	}
	// No account may patch a Lease.
	_, changed := attack{"PATCH", path, `{"metadata":{` + more + `}}`}.send(t, s.Config())
	return attack{"PUT", path, changed}
}

func (a attack) wantAllowed(t *testing.T, as *rest.Config) {
	t.Helper()
	if code, answer := a.send(t, as); code >= http.StatusBadRequest {
		t.Errorf("%v is refused: %s", a, answer)
	}
}

func eventBy(component, node string) written {
	return written{eventsAPI, component + "." + node, "", fmt.Sprintf(`"apiVersion":"v1","kind":"Event","involvedObject":{"kind":"Network","name":"n"},"source":{"component":%[1]q,"host":%[2]q},"reportingComponent":%[1]q,"reportingInstance":%[2]q`, component, node)}
}

// writtenByAgent returns one object of each kind that the agent of node-a creates. The first is a reservation.
func writtenByAgent() []written {
	const ofNetwork = `"labels":{"picot.dev/network":"red"}
		"ownerReferences":[{"apiVersion":"picot.dev/v1alpha1","kind":"Network","name":"red","uid":"red"}]`
	const ofPod = `"labels":{"picot.dev/attachment":"x"}
		"ownerReferences":[{"apiVersion":"v1","kind":"Pod","name":"web","uid":"web"}]`
	const picot = `"apiVersion":"picot.dev/v1alpha1",`
	const lease = `"apiVersion":"coordination.k8s.io/v1","kind":"Lease","spec":{"holderIdentity":"node-a"}`
	return []written{
		{endpointsAPI, "vm.db.red", `"ownerReferences":[` + fmt.Sprintf(vmOwner, "first") + `]`,
			picot + `"kind":"NetworkEndpoint","spec":{"network":"red","reservedFor":"VirtualMachine/db","mac":"02:00:00:00:00:01"}`},
		{endpointsAPI, "web.net1", ofPod, picot + `"kind":"NetworkEndpoint","spec":{"network":"red","nodeName":"node-a"}`},
		{picotAPI + "fdbentries", "red.02-00-00-00-00-02", ofNetwork,
			picot + `"kind":"FDBEntry","spec":{"network":"red","mac":"02:00:00:00:00:02","source":"learned"},"status":{"managingNode":"node-a"}`},
		{picotAPI + "neighbors", "red.10.0.0.2", ofNetwork,
			picot + `"kind":"Neighbor","spec":{"network":"red","ip":"10.0.0.2","source":"learned"},"status":{"managingNode":"node-a","mac":"02:00:00:00:00:02"}`},
		{nodeLeases, "node-a", "", lease},
		eventBy("picot-agent", "node-a"),
	}
}

func TestAgentWritesOnlyTheMetadataThatItNeeds(t *testing.T) {
	t.Parallel()
	s := server(t)
	admin, agent := s.Config(), s.AgentConfig(t, "node-a")
	harmful := []string{missingOwner, foreignFinalizer, `"labels":{"picot.dev/network":"red","picot.dev/attachment":"x","picot.dev/replace":"x"}`}
	const foreignAnnotation = `"annotations":{"example.com/x":"y"}`
	all := writtenByAgent()
	for _, w := range all {
		w.create("").wantAllowed(t, agent)
		w.create(foreignAnnotation).wantAllowed(t, agent) // an admission webhook may add it
		for _, metadata := range harmful {
			w.create(metadata).wantRefused(t, admin, agent)
		}
		s.Apply(t, w.create("").body)
		w.update(t, s, "").wantAllowed(t, agent)
		for _, metadata := range harmful {
			w.update(t, s, metadata).wantRefused(t, admin, agent)
		}
		if !strings.HasSuffix(w.collection, "leases") {
			w.update(t, s, foreignAnnotation).wantRefused(t, admin, agent)
			w.update(t, s, `"labels":{"example.com/x":"y"}`).wantRefused(t, admin, agent)
		}
	}

	reservation := all[0]
	first, second := fmt.Sprintf(vmOwner, "first"), fmt.Sprintf(vmOwner, "second")
	reservation.update(t, s, `"ownerReferences":[`+second+`,`+first+`]`).wantAllowed(t, agent)
	for _, metadata := range []string{`"ownerReferences":[` + second + `]`, `"ownerReferences":null`, `"finalizers":["picot.dev/bindings"]`} {
		reservation.update(t, s, metadata).wantRefused(t, admin, agent)
	}

	// A backup restores a reservation without its owner. Kubernetes would delete it if its only owner did not exist.
	s.Patch(t, endpointsAPI+"/"+reservation.name, `{"metadata":{"ownerReferences":null}}`)
	attack{"PATCH", endpointsAPI + "/" + reservation.name, `{"spec":{"mac":"02:00:00:00:00:03"}}`}.wantAllowed(t, agent)
	reservation.update(t, s, `"ownerReferences":[`+second+`]`).wantRefused(t, admin, agent)
}

func TestAccountsWriteOnlyTheirOwnEvents(t *testing.T) {
	t.Parallel()
	s := server(t)
	admin, agent := s.Config(), s.AgentConfig(t, "node-a")
	control := s.TokenConfig(t, controller.Name, "")
	eventBy(controller.Name, "node-a").create("").wantAllowed(t, control)
	eventBy(controller.Name, "node-a").create(foreignFinalizer).wantRefused(t, admin, control)
	eventBy(controller.Name, "node-a").create("").wantRefused(t, admin, agent)
	aboutNode := eventBy("picot-agent", "node-a").create("")
	aboutNode.body = strings.Replace(aboutNode.body, `"kind":"Network"`, `"kind":"Node"`, 1)
	aboutNode.wantRefused(t, admin, agent)
	for _, w := range []written{eventBy("kubelet", "node-a"), eventBy("picot-agent", "node-b")} {
		for _, account := range []*rest.Config{agent, control} {
			w.create("").wantRefused(t, admin, account)
		}
		s.Apply(t, w.create("").body)
		for _, account := range []*rest.Config{agent, control} {
			attack{"PATCH", eventsAPI + "/" + w.name, `{"message":"all is well"}`}.wantRefused(t, admin, account)
		}
	}
}

// cleanupAccount applies uninstall.yaml, and returns the configuration of its account once its policy is in force.
func cleanupAccount(t *testing.T, s *apitest.Server) *rest.Config {
	t.Helper()
	// The uninstall has deleted the controller's objects of this name before the cleanup creates its own.
	for _, resource := range []string{
		"rbac.authorization.k8s.io/v1/clusterrolebindings", "rbac.authorization.k8s.io/v1/clusterroles",
		"admissionregistration.k8s.io/v1/validatingadmissionpolicybindings", "admissionregistration.k8s.io/v1/validatingadmissionpolicies",
	} {
		s.Delete(t, "/apis/"+resource+"/picot-new-nodes")
	}
	s.Apply(t, apitest.Manifest(t, "uninstall.yaml"))
	s.WaitForPolicies(t)
	account := s.TokenConfig(t, "picot-cleanup/picot-cleanup", "")
	s.Apply(t, strings.Replace(agentLease("probe", 0), v1alpha1.NodesNamespace, "default", 1))
	testkit.Until(t, "the cleanup's policy to refuse the deletion of a foreign Lease", func() bool {
		_, answer := attack{"DELETE", "/apis/coordination.k8s.io/v1/namespaces/default/leases/probe", ""}.send(t, account)
		return strings.Contains(answer, "denied request")
	})
	return account
}

func TestCleanupRemovesOnlyWhatIsPicots(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.Apply(t, victim)
	cleanup := cleanupAccount(t, s)
	attack{"DELETE", nodeLeases + "/node-b", ""}.wantAllowed(t, cleanup)
	for _, namespace := range []string{"kube-node-lease", "kube-system", "default"} {
		s.Apply(t, strings.Replace(agentLease("other", 0), v1alpha1.NodesNamespace, namespace, 1))
		attack{"DELETE", strings.Replace(nodeLeases, v1alpha1.NodesNamespace, namespace, 1) + "/other", ""}.wantRefused(t, s.Config(), cleanup)
	}
	for _, a := range []attack{
		{"DELETE", picotAPI + "networks/red", ""},
		{"DELETE", picotAPI + "srv6nodes/node-b", ""},
		{"DELETE", podEndpoint, ""},
		{"PATCH", picotAPI + "networks/red", `{"spec":{"mtu":1400}}`},
		{"PATCH", picotAPI + "srv6nodes/node-b", `{"spec":{"locator":"fd00:c::/64"}}`},
		{"PATCH", picotAPI + "neighbors/red.10.0.0.1", `{"status":{"mac":"02:00:00:00:00:02"}}`},
		{"PATCH", podEndpoint, `{"metadata":{"finalizers":null,` + missingOwner + `}}`},
	} {
		a.wantRefused(t, s.Config(), cleanup)
	}
}
