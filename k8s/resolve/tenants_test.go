// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"slices"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

// tenantRig is a Resolver with the policies that its API server has.
type tenantRig struct {
	*Resolver
	stored map[model.PolicyKey]*policy.Object
	state  model.State
}

func newTenantRig() *tenantRig {
	r := &tenantRig{newSnapshot("n1").Resolver, map[model.PolicyKey]*policy.Object{}, model.NewState()}
	r.SetNetwork("red", &v1alpha1.Network{Name: "red",
		Spec: v1alpha1.NetworkSpec{ID: 1, NamespaceSelector: &v1alpha1.LabelSelector{}}})
	r.ForgetPrevious(v1alpha1.KindNetworkEndpoint)
	return r
}

// write stores a policy with one rule of so many ports, or deletes it if that number is 0.
func (r *tenantRig) write(namespace string, name, ports int) {
	k := model.PolicyKey{Namespace: namespace, Name: fmt.Sprint(name)}
	delete(r.stored, k)
	if ports > 0 {
		r.stored[k] = &policy.Object{
			Namespace: namespace, Name: k.Name, ResourceVersion: fmt.Sprint(ports), Annotations: map[string]string{policy.ForAnnotation: "red"},
			Spec: networkingv1.NetworkPolicySpec{Ingress: []networkingv1.NetworkPolicyIngressRule{{Ports: make([]networkingv1.NetworkPolicyPort, ports)}}},
		}
	}
	r.SetPolicy(k, r.stored[k])
}

// settle reads what the Resolver lacks, and returns how many policies of a namespace isolate, and how many have rules.
func (r *tenantRig) settle(namespace string) (counts [2]int) {
	r.state.Apply(r.Take())
	lacked := r.LackedPolicies()
	for k, o := range r.stored {
		if slices.Contains(lacked, k.Namespace) {
			r.RestorePolicy(o)
		}
	}
	r.state.Apply(r.Take())
	for k, p := range r.state.Policies {
		if k.Namespace == namespace && p.Ingress.Isolates {
			counts[0]++
			counts[1] += len(p.Ingress.Rules)
		}
	}
	return counts
}

func TestThePoliciesOfANamespaceHaveOneLimit(t *testing.T) {
	for name, c := range map[string]struct{ policies, ports int }{"a few huge policies": {6, 9000}, "thousands of small ones": {5001, 3}} {
		r := newTenantRig()
		r.WantPolicies("shop")
		r.WantPolicies("bank")
		r.write("bank", 0, 9000)
		for i := range c.policies {
			r.write("shop", i, c.ports)
		}
		if got := r.settle("shop"); got != [2]int{c.policies, 0} || r.settle("bank") != [2]int{1, 1} {
			t.Errorf("%s: policies and rules %v, want rules only in the other namespace", name, got)
		}
		first := fmt.Sprint(r.Problems())
		r.write("shop", 1, c.ports+1)
		if len(r.Problems()) != 1 || fmt.Sprint(r.Problems()) != first {
			t.Errorf("%s: problems %v after an edit, want one that stays: %s", name, r.Problems(), first)
		}
		r.write("shop", 1, 0)
		if got := r.settle("shop"); got != [2]int{c.policies - 1, c.policies - 1} || len(r.Problems()) > 0 {
			t.Errorf("%s: after a deletion: policies and rules %v, problems %v", name, got, r.Problems())
		}
	}
}

func TestANodeKeepsLargeRulesOnlyForItsOwnNamespaces(t *testing.T) {
	r := newTenantRig()
	want := func(when string, rules int) {
		t.Helper()
		if got := r.settle("shop"); got != [2]int{2, rules} {
			t.Errorf("%s: policies and rules %v, want 2 and %d", when, got, rules)
		}
	}
	r.write("shop", 0, 1)
	r.write("shop", 1, spareSize)
	want("without an endpoint", 0)

	key := model.EndpointKey{Namespace: "shop", Name: "a"}
	r.SetEndpoint(key, &v1alpha1.NetworkEndpoint{Namespace: "shop", Name: "a", Spec: v1alpha1.NetworkEndpointSpec{NodeName: "n1"}})
	for _, o := range r.stored {
		other := *o
		other.ResourceVersion = "another"
		r.RestorePolicy(&other)
	}
	if !r.LacksPolicies("shop") {
		t.Error("a list has overtaken the watch")
	}
	want("with an endpoint", 2)
	for range 3 {
		r.ReleasePolicies()
	}
	want("while the endpoint stays", 2)
	r.SetEndpoint(key, nil)
	r.ReleasePolicies()
	want("soon after the endpoint", 2)
	r.ReleasePolicies()
	want("long after the endpoint", 0)
}

func TestABadEditKeepsATrimmedPolicyIsolating(t *testing.T) {
	r := newTenantRig()
	r.write("shop", 0, spareSize)
	r.settle("shop")
	key := model.PolicyKey{Namespace: "shop", Name: "0"}
	for _, version := range []string{"bad", "worse"} {
		r.stored[key].Spec.PolicyTypes = []networkingv1.PolicyType{"typo"}
		r.stored[key].ResourceVersion = version
		r.SetPolicy(key, r.stored[key])
		r.WantPolicies("shop")
		if got := r.settle("shop"); got != [2]int{1, 0} || r.LacksPolicies("shop") {
			t.Errorf("policies and rules %v, and rules are lacking: %t; want one policy that is complete without rules", got, r.LacksPolicies("shop"))
		}
	}
	r.write("shop", 0, spareSize)
	if got := r.settle("shop"); got != [2]int{1, 1} {
		t.Errorf("after the repair: policies and rules %v, want one of each", got)
	}
}

func TestADefinitionTouchesOnlyThePoliciesThatNameIt(t *testing.T) {
	r := newTenantRig()
	r.write("shop", 0, 1)
	r.write("bank", 0, 1)
	r.settle("shop")
	r.SetDefinition("shop", "red", []string{"red"}, true)
	if dirty := r.policies.dirty; len(dirty) != 1 || !dirty[model.PolicyKey{Namespace: "shop", Name: "0"}] {
		t.Errorf("the Resolver checks the policies %v again, want only that of shop", dirty)
	}
}
