// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/policy"
)

// definitionRig is a node with the objects of its API server. All pods are in the namespace shop and the Network red.
type definitionRig struct {
	*trunkRig
	definitions map[string]string // the Networks of each definition
	policies    map[string]string // the annotation policy-for of each policy
	endpoints   map[string]*v1alpha1.NetworkEndpoint
}

func newDefinitionRig() *definitionRig {
	r := &definitionRig{definitions: map[string]string{}, policies: map[string]string{}, endpoints: map[string]*v1alpha1.NetworkEndpoint{}}
	r.start(model.State{})
	return r
}

// start replaces the agent by one that has the given checkpoint.
func (r *definitionRig) start(checkpoint model.State) {
	r.trunkRig = newTrunkRig()
	r.Remember(checkpoint)
	r.network("red", 1, nil)
	r.network("blue", 2, nil)
	for name, networks := range r.definitions {
		r.define(name, networks)
	}
	for name, targets := range r.policies {
		r.policy(name, targets)
	}
	r.ForgetPrevious(model.KindPolicy)
	for name, e := range r.endpoints {
		r.SetEndpoint(keyInShop(name), e)
	}
	r.ForgetPrevious(v1alpha1.KindNetworkEndpoint)
}

// reboot writes the status of the endpoints, and starts an agent without a checkpoint.
func (r *definitionRig) reboot() {
	for name, e := range r.endpoints {
		e.Status.Definitions = r.State().Endpoints[keyInShop(name)].Definitions.List()
	}
	r.start(model.State{})
}

func keyInShop(name string) model.EndpointKey {
	return model.EndpointKey{Namespace: "shop", Name: name}
}

func (r *definitionRig) define(name, networks string) {
	r.definitions[name] = networks
	r.SetDefinition("shop", name, strings.Fields(networks), true)
}

func (r *definitionRig) undefine(name string) {
	delete(r.definitions, name)
	r.SetDefinition("shop", name, nil, false)
}

func (r *definitionRig) policy(name, targets string) {
	r.policies[name] = targets
	r.write("shop", name, []string{targets})
}

// run starts a pod, which asks for the given definition unless that is empty.
func (r *definitionRig) run(name, definition string) {
	r.endpoints[name] = &v1alpha1.NetworkEndpoint{
		Namespace: "shop", Name: name, UID: types.UID(name), Labels: map[string]string{cniapi.Label: name},
		Spec: v1alpha1.NetworkEndpointSpec{NodeName: "n1", Network: "red", MAC: "02:00:00:00:00:01"},
	}
	r.SetEndpoint(keyInShop(name), r.endpoints[name])
	if definition != "" {
		r.SetPodDefinition(keyInShop(name), name, "shop", definition)
	}
}

// want checks which policies can select a pod, also after the node has freed all unused memory.
func (r *definitionRig) want(t *testing.T, when, pod string, policies ...string) {
	t.Helper()
	for range 3 {
		r.ReleasePolicies()
	}
	r.take()
	e, inEffect := r.state.Endpoints[keyInShop(pod)]
	var got []string
	for _, p := range r.state.Policies {
		if p.HoldsForAll("red") || (slices.Contains(p.Former, "red") && e.Definitions.HasAny(p.For)) {
			got = append(got, p.Name)
		}
	}
	slices.Sort(got)
	if !inEffect || !slices.Equal(got, policies) {
		t.Errorf("%s: pod %s is in effect: %t, and has the policies %v; want %v", when, pod, inEffect, got, policies)
	}
}

func changesOfADefinition() map[string]func(*definitionRig) {
	return map[string]func(*definitionRig){
		"another Network": func(r *definitionRig) { r.define("net", "blue") },
		"another plugin":  func(r *definitionRig) { r.define("net", "") },
		"deleted":         func(r *definitionRig) { r.undefine("net") },
	}
}

func TestAPodStaysUnderThePoliciesOfItsDefinition(t *testing.T) {
	for name, change := range changesOfADefinition() {
		t.Run(name, func(t *testing.T) {
			r := newDefinitionRig()
			r.define("net", "blue red")
			r.run("db", "net")
			r.run("direct", "")
			change(r)
			r.policy("later", "net")
			r.want(t, "with a later policy", "db", "later")
			r.want(t, "with a later policy", "direct")
			r.policy("later", "blue, net")
			r.want(t, "after an edit of policy-for", "db", "later")
			r.start(r.State())
			r.want(t, "after a restart", "db", "later")
			r.reboot()
			r.want(t, "after a reboot", "db", "later")
			r.want(t, "after a reboot", "direct")
			r.policy("later", "blue")
			r.want(t, "after policy-for has lost the entry", "db")
		})
	}
}

func TestNoChangeOfADefinitionOpensAPodThatDidNotAskForIt(t *testing.T) {
	for name, change := range changesOfADefinition() {
		for _, agent := range []string{"running", "stopped"} {
			t.Run(name+"/"+agent, func(t *testing.T) {
				r := newDefinitionRig()
				r.define("net", "red")
				r.define("back", "blue")
				r.policy("deny", "back, net")
				r.policy("other", "back")
				r.run("direct", "")
				checkpoint := model.NewState()
				checkpoint.Apply(r.Take())
				r.state.Apply(model.Diff(r.state, checkpoint))
				change(r)
				if agent == "stopped" {
					r.start(checkpoint)
				}
				r.want(t, "after the change", "direct", "deny")
				r.run("newer", "")
				r.reboot()
				r.want(t, "after a reboot", "direct", "deny")
				r.want(t, "after a reboot", "newer")
			})
		}
	}
}

func TestADefinitionWithTheNameOfANetworkOpensNoPod(t *testing.T) {
	r := newDefinitionRig()
	r.policy("deny", "red")
	r.run("db", "")
	r.define("red", "")
	r.reboot()
	r.want(t, "after a reboot", "db", "deny")
}

// In such a checkpoint a policy lists the Networks to which it once led, and no endpoint has definitions.
func TestNetworksThatOnlyTheCheckpointRemembersStayClosed(t *testing.T) {
	r := newDefinitionRig()
	r.define("net", "blue")
	r.policy("deny", "net")
	r.run("db", "")
	checkpoint := model.NewState()
	checkpoint.Apply(r.Take())
	key := model.PolicyKey{Namespace: "shop", Name: "deny"}
	remembered, _ := policy.Parse(&policy.Object{Namespace: "shop", Name: "deny", Annotations: map[string]string{policy.ForAnnotation: "net"}})
	remembered.Networks = []string{"blue", "red"}
	checkpoint.Policies[key] = remembered
	r.start(checkpoint)
	r.want(t, "after the start", "db", "deny")
	r.reboot()
	r.want(t, "after a reboot", "db", "deny")
}

func TestAPolicyLeavesAFormerNetworkOnlyAfterThePort(t *testing.T) {
	r := newDefinitionRig()
	r.define("net", "blue")
	r.policy("deny", "net")
	r.run("db", "net")
	r.SetEndpoint(keyInShop("db"), nil)
	r.ReleasePolicies()
	r.wantHeld(t, "soon after the endpoint", "red")
	r.ReleasePolicies()
	if p := r.take(); slices.Contains(p.Networks, "red") || len(r.Resolver.policies.recorded) > 0 {
		t.Errorf("long after the endpoint, the policy holds in %v, and the node keeps %v", p.Networks, r.Resolver.policies.recorded)
	}
}

func TestAnAnnotationRecordsOneDefinitionAndOnlyIfThatLeadsToTheNetwork(t *testing.T) {
	r := newDefinitionRig()
	r.define("open", "blue")
	r.define("second", "red")
	r.policy("allow", "open")
	r.run("db", "open")
	r.start(r.State())
	r.SetPodDefinition(keyInShop("db"), "db", "shop", "second")
	r.want(t, "with a definition of another Network", "db")
	if e, _ := r.Endpoint(keyInShop("db")); e.Definitions != "" {
		t.Errorf("the endpoint has recorded %q", e.Definitions)
	}
	r.define("open", "red")
	r.define("open", "blue")
	r.want(t, "after the definition has led to the Network", "db", "allow")
}

func TestAPolicyReportsAFormerNetworkWhileItHasPodsThere(t *testing.T) {
	r := newDefinitionRig()
	r.define("net", "red")
	r.policy("deny", "net")
	r.run("db", "")
	r.define("net", "blue")
	r.reboot()
	r.take()
	ref := model.PolicyKey{Namespace: "shop", Name: "deny"}.Ref()
	if list := r.problems[ref]; len(list) != 1 || !strings.Contains(list[0].Cause, "no longer leads to Network red") {
		t.Errorf("with a pod in the former Network, the policy has the problems %v", list)
	}
	r.SetEndpoint(keyInShop("db"), nil)
	for range 3 {
		r.ReleasePolicies()
	}
	r.take()
	if list := r.problems[ref]; len(list) > 0 {
		t.Errorf("without that pod, the policy has the problems %v", list)
	}
}

func TestAStoredEndpointWithAnInvalidLabelStaysConnectedAndIsReported(t *testing.T) {
	r := newDefinitionRig()
	r.run("db", "")
	r.endpoints["db"].Spec.PodLabels = map[string]string{"app": "db "}
	for when, checkpoint := range map[string]model.State{"an upgrade": r.State(), "a reboot": {}} {
		r.start(checkpoint)
		r.want(t, when, "db")
		list := r.EndpointProblems(keyInShop("db"))
		if !r.state.Endpoints[keyInShop("db")].InvalidLabels || len(list) != 1 || !list[0].Kept || list[0].Field != LabelsField {
			t.Errorf("after %s: got %+v with the problems %v", when, r.state.Endpoints[keyInShop("db")], list)
		}
	}
}
