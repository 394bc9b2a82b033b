// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"strings"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

func TestWhereAPolicyHolds(t *testing.T) {
	key := model.PolicyKey{Namespace: "shop", Name: "db"}
	type step func(*Resolver) *Resolver
	do := func(f func(*Resolver)) step {
		return func(r *Resolver) *Resolver {
			f(r)
			return r
		}
	}
	write := func(uid, targets string, directions ...networkingv1.PolicyType) step {
		return do(func(r *Resolver) {
			r.SetPolicy(key, &policy.Object{
				Namespace: "shop", Name: "db", UID: types.UID(uid), Annotations: map[string]string{policy.ForAnnotation: targets},
				Spec: networkingv1.NetworkPolicySpec{Ingress: []networkingv1.NetworkPolicyIngressRule{{}}, PolicyTypes: directions},
			})
		})
	}
	network := func(name string) step {
		return do(func(r *Resolver) {
			r.SetNetwork(name, &v1alpha1.Network{Name: name, Spec: v1alpha1.NetworkSpec{ID: int32(name[0])}})
		})
	}
	define := func(namespace, name, networks string) step {
		return do(func(r *Resolver) { r.SetDefinition(namespace, name, strings.Fields(networks), true) })
	}
	undefine := do(func(r *Resolver) { r.SetDefinition("shop", "net", nil, false) })
	restart := func(old *Resolver) *Resolver {
		r := newSnapshot("n1").Resolver
		r.Remember(old.State())
		return r
	}
	net := define("shop", "net", "red")
	trunk := define("shop", "net", "red blue")
	typo := write("1", "blue", "typo")
	for _, c := range []struct {
		name          string
		steps         []step
		want, problem string
	}{
		{"a Network", []step{write("1", "red, other/blue")}, "[blue red] 1", ""},
		{"a definition", []step{net, write("1", "net")}, "[red] 1", ""},
		{"a definition before a Network", []step{define("shop", "blue", "red"), write("1", "blue")}, "[red] 1", ""},
		{"another namespace's definition", []step{define("infra", "net", "red"), write("1", "infra/net")}, "[red] 1", ""},
		{"a later definition", []step{write("1", "net"), net}, "[red] 1", ""},
		{"a later Network", []step{write("1", "green"), network("green")}, "[green] 1", ""},
		{"nothing of that name", []step{define("infra", "net", "red"), write("1", "net")}, "[net] 1", "neither"},
		{"another plugin's", []step{define("shop", "net", ""), write("1", "net", "typo")}, "[] 0", ""},
		{"another plugin's, named like a Network", []step{define("shop", "red", ""), write("1", "red")}, "[] 0", "another plugin"},
		{"the definition is deleted", []step{net, write("1", "net"), undefine}, "[net] 1", "neither"},
		{"the definition is changed", []step{net, write("1", "net"), define("shop", "net", "blue")}, "[blue] 1", ""},
		{"a trunk", []step{trunk, write("1", "net")}, "[blue red] 1", ""},
		{"a VLAN is added", []step{net, write("1", "net"), trunk}, "[blue red] 1", ""},
		{"a VLAN is removed", []step{trunk, write("1", "net"), net}, "[red] 1", ""},
		{"and the policy names that VLAN's Network", []step{trunk, net, write("1", "net, picot-system/blue")}, "[blue red] 1", ""},
		{"no definition of the tenant hides such an entry", []step{define("shop", "blue", "red"), write("1", "picot-system/blue")}, "[blue] 1", ""},
		{"the annotation is changed", []step{write("1", "red"), write("1", "blue")}, "[blue] 1", ""},
		{"a wrong entry after another plugin's", []step{define("shop", "net", ""), write("1", "net, Red")}, "[] 0", "invalid entry"},
		{"another plugin's, then invalid for a Network", []step{define("shop", "net", ""), write("1", "net"), typo}, "[blue] 0", "typo"},
		{"for nothing, then invalid for a Network", []step{write("1", "bleu"), typo}, "[blue] 0", "typo"},
		{"no annotation", []step{write("1", "")}, "[] 0", "missing"},
		{"new and invalid", []step{typo}, "[blue] 0", "typo"},
		{"invalid twice", []step{write("1", "red", "typo"), typo}, "[blue] 0", "typo"},
		{"an invalid edit", []step{write("1", "red"), typo, typo}, "[blue] 0", "typo"},
		{"an invalid edit and a restart", []step{write("1", "red"), restart, typo}, "[blue] 0", "typo"},
		{"recreated and invalid", []step{write("0", "red"), typo}, "[blue] 0", "typo"},
		{"deleted", []step{typo, do(func(r *Resolver) { r.SetPolicy(key, nil) })}, "[] 0", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := network("red")(network("blue")(newSnapshot("n1").Resolver))
			state := model.NewState()
			for _, step := range c.steps {
				r = step(r)
				state.Apply(r.Take())
			}
			p, list := state.Policies[key], r.Problems()[key.Ref()]
			if got := fmt.Sprint(p.Networks, len(p.Ingress.Rules)); got != c.want {
				t.Errorf("networks and number of rules: %s, want %s", got, c.want)
			}
			if (len(list) == 0) != (c.problem == "") || !strings.Contains(fmt.Sprint(list), c.problem) {
				t.Errorf("problems %v, want %q", list, c.problem)
			}
		})
	}
}

// The number of reported policy problems is limited for each namespace. Every node sorts and logs these problems, and
// their Events share one rate limit with all other tenants.
func TestNamespaceHasFewReportedPolicies(t *testing.T) {
	r := newSnapshot("n1").Resolver
	key := func(namespace string, i int) model.PolicyKey {
		return model.PolicyKey{Namespace: namespace, Name: fmt.Sprintf("p%03d", i)}
	}
	write := func(k model.PolicyKey) {
		r.SetPolicy(k, &policy.Object{Namespace: k.Namespace, Name: k.Name,
			Annotations: map[string]string{policy.ForAnnotation: "a,b,c,d,e,f,g,h"}})
		r.Take()
	}
	for i := range 100 {
		write(key("hostile", 99-i))
	}
	write(key("shop", 0))
	check := func(reported ...model.PolicyKey) {
		t.Helper()
		all := r.Problems()
		if len(all) != maxReported+1 {
			t.Errorf("%d policies have problems, want %d", len(all), maxReported+1)
		}
		for _, k := range reported {
			if n := len(all[k.Ref()]); n != maxPolicyProblems {
				t.Errorf("%s has %d problems, want %d", k, n, maxPolicyProblems)
			}
		}
	}
	check(key("shop", 0), key("hostile", 0))
	r.SetPolicy(key("hostile", 0), nil)
	check(key("shop", 0), key("hostile", maxReported))
}

func TestDefinitionRedirectsOnlyThePoliciesOfItsNamespace(t *testing.T) {
	r := newTenantRig()
	r.SetDefinition("shop", "red", []string{"blue"}, true)
	r.write("shop", 0, 1)
	r.write("bank", 0, 1)
	r.settle("shop")
	for network, want := range map[string]string{"red": "bank", "blue": "shop"} {
		if got := r.PoliciesOf(network); len(got) != 1 || got[0].Namespace != want {
			t.Errorf("%s has the policies %v, want only that of %s", network, got, want)
		}
	}
}
