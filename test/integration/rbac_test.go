// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	sigsyaml "sigs.k8s.io/yaml"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/controller"
)

// The chart grants each account exactly the verbs that the account uses. The test runs two nodes and the controller,
// and reads the verbs from the audit log.
func TestGrantedVerbsAreUsed(t *testing.T) {
	t.Parallel()
	r := &rig{s: apitest.Start(t, apitest.Options{AuditPolicy: "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n"})}
	r.c = r.s.Client(t)
	replica := startController(t, r.s, controller.Options{})
	testkit.Until(t, "an active controller", replica.Active)
	own := startProcess(t, r.s.AgentConfig(t, "node-a"), "node-a", "1", true, time.Hour)
	// Create the objects of a removed node, so that the controller has something to delete.
	f := &fleet{t: t, s: r.s, c: r.c}
	testkit.Must(t, leases(t, r.s).Post().Namespace("picot-nodes").Resource("leases").
		Body(&coordinationv1.Lease{Name: "gone"}).Do(ctx()).Error())
	left := f.settle("gone", r.network(t, "10.9.0.0/16"))
	r.a = startNode(t, r.s, "node-a", config{})
	r.b = startNode(t, r.s, "node-b", config{})
	t.Run("life", r.life)
	t.Run("claim", r.claim)
	t.Run("collision", r.collisionMAC)
	testkit.Eventually(t, "a checked network", func() error {
		var list v1alpha1.NetworkList
		testkit.Must(t, r.c.List(ctx(), resource(&v1alpha1.Network{}), listOptions(), &list))
		for _, n := range list.Items {
			if len(n.Status.Conditions) > 0 {
				return nil
			}
		}
		return errNotYet
	})
	labeled := network(unique("net"), 0)
	labeled.Spec.NamespaceSelector.MatchLabels = map[string]string{"team": "a"}
	outsider := endpoint(unique("ep"), labeled.Name, "node-a", "")
	testkit.Must(t, create(r.c, labeled), create(r.c, outsider))
	r.untilCondition(t, outsider, v1alpha1.ConditionReady, metav1.ConditionFalse, "NamespaceNotSelected")
	madeAndGone(t, r.s, "made")
	_, err := r.allocator(t, "node-a").Allocate(ctx(), r.network(t, "10.8.0.0/16"), named("allocated"), "", nil)
	testkit.Must(t, err)
	for range 2 { // the second Event equals the first, so the recorder patches the first Event's count
		r.a.events.Endpoint(model.EndpointRef{Namespace: "default", Name: "x"}, false, "Moved", "from node-b")
	}
	testkit.Eventually(t, "a counted Event", func() error {
		list := eventsOf(t, r.s, model.Ref{Kind: v1alpha1.KindNetworkEndpoint, Namespace: "default", Name: "x"})
		if len(list) != 1 || list[0].Count != 2 {
			return fmt.Errorf("events %+v", list)
		}
		return nil
	})
	f.untilGoneWithEndpoint(left)
	own.end()
	replica.end()
	r.a.kill()
	r.b.kill()
	r.s.Stop(t)

	for _, program := range []string{"agent", "controller"} {
		t.Run(program, func(t *testing.T) { compareVerbs(t, r.s.AuditLog, program) })
	}
}

func compareVerbs(t *testing.T, auditLog, program string) {
	used := auditedVerbs(t, auditLog, program)
	granted := grantedVerbs(t, program)
	for _, v := range granted {
		if !slices.Contains(used, v) && !slices.Contains(rarelyUsed(program), v) {
			t.Errorf("granted and never used: %s", v)
		}
	}
	for _, v := range used {
		// The allocator has this right from the role picot-cni.
		if !slices.Contains(granted, v) && v != "get networkendpoints" {
			t.Errorf("used and not granted: %s", v)
		}
	}
	t.Logf("used: %s", strings.Join(used, ", "))
}

// rarelyUsed returns the verbs that a program needs only in situations that this test does not create. For example, a
// client-go reflector needs "list" if the server refuses a streamed list. An agent needs "get" for an FDBEntry or a
// Neighbor after a write conflict, if the agent's cache does not show the conflicting change.
func rarelyUsed(program string) []string {
	list := map[string][]string{
		"agent": {
			"get fdbentries", "get neighbors",
			// The agent reads these only if network policies are enabled.
			"list multi-networkpolicies", "watch multi-networkpolicies",
			"list network-attachment-definitions", "watch network-attachment-definitions",
			// The agent reads these only beside Calico.
			"list felixconfigurations", "watch felixconfigurations",
			// The agent watches its Node only for external ports.
			"watch nodes",
			// The agent publishes the state of its underlay, and this test has no underlay.
			"patch srv6nodes/status",
		},
		"controller": {
			// The controller needs these verbs to maintain the FDBEntries and Neighbors of reserved MACs and addresses.
			"create fdbentries", "create neighbors", "patch fdbentries", "patch neighbors", "get networkendpoints",
			// The controller reads the Pod of an endpoint on a dead node, and marks the endpoint as not ready.
			"get pods", "patch networkendpoints/status",
			// The controller looks for pods that request a Network on a node without picot.
			"list pods", "get network-attachment-definitions",
			// The controller generates definitions only if a Network asks for them.
			"list network-attachment-definitions", "watch network-attachment-definitions", "create network-attachment-definitions",
			// The controller removes the scheduling gates of the agents' pods, and passes an old pod's room to them.
			"patch pods", "patch pods/status", "patch pods/resize",
			// The controller replaces pods that lack an interface.
			"create pods/eviction", "get jobs", "get configmaps", "update configmaps",
			// The controller records Events only when it finds a problem.
			"create events", "patch events",
			// The controller needs these to repair objects after the cluster is restored from a backup.
			"delete networkendpoints", "get statefulsets", "get virtualmachines", "get virtualmachineinstances",
		},
	}[program]
	for _, r := range []string{"networks", "srv6nodes", "networkendpoints", "fdbentries", "neighbors", "nodes", "leases", "namespaces", "daemonsets"} {
		list = append(list, "list "+r)
	}
	return list
}

// auditedVerbs returns each "verb resource" pair of a program's requests in the audit log.
func auditedVerbs(t *testing.T, path, program string) []string {
	t.Helper()
	f, err := os.Open(path)
	testkit.Must(t, err)
	defer f.Close()
	set := map[string]bool{}
	sc := bufio.NewScanner(f)
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		var e struct {
			Verb           string
			User           struct{ Username string }
			ObjectRef      struct{ Resource, Subresource string }
			ResponseStatus struct{ Code int }
		}
		testkit.Must(t, json.Unmarshal(sc.Bytes(), &e))
		if e.User.Username != "system:serviceaccount:picot-system:picot-"+program {
			continue
		}
		if e.ResponseStatus.Code == 403 {
			t.Errorf("the API server refused a request for lack of rights: %s %s/%s", e.Verb, e.ObjectRef.Resource, e.ObjectRef.Subresource)
		}
		set[verbOn(e.Verb, e.ObjectRef.Resource, e.ObjectRef.Subresource)] = true
	}
	testkit.Must(t, sc.Err())
	return sorted(set)
}

func verbOn(verb, resource, sub string) string {
	if sub != "" {
		resource += "/" + sub
	}
	return verb + " " + resource
}

func sorted(set map[string]bool) []string {
	var list []string
	for k := range set {
		list = append(list, k)
	}
	slices.Sort(list)
	return list
}

// grantedVerbs returns each "verb resource" pair that the roles in a program's chart template grant.
func grantedVerbs(t *testing.T, program string) []string {
	t.Helper()
	set := map[string]bool{}
	for doc := range strings.SplitSeq(apitest.Rendered(t, "rbac/"+program+".yaml"), "\n---") {
		var role rbacv1.ClusterRole
		testkit.Must(t, sigsyaml.Unmarshal([]byte(doc), &role))
		for _, rule := range role.Rules {
			for _, r := range rule.Resources {
				for _, v := range rule.Verbs {
					set[v+" "+r] = true
				}
			}
		}
	}
	return sorted(set)
}
