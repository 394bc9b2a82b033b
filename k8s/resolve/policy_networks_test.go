// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

// trunkRig is a Resolver with the state that its changes add up to. Its tenant is the namespace shop.
type trunkRig struct {
	*Resolver
	state model.State
}

// The tenant has so many trunks of 33 Networks, which are named n0 to n2111.
const trunks, lastVLAN = 64, "n2111"

func newTrunkRig() *trunkRig { return &trunkRig{newSnapshot("n1").Resolver, model.NewState()} }

func numbered(prefix string, from, count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprint(prefix, from+i))
	}
	return names
}

// network stores a Network that selects the namespaces with these labels.
func (r *trunkRig) network(name string, id int, labels map[string]string) {
	r.SetNetwork(name, &v1alpha1.Network{Name: name,
		Spec: v1alpha1.NetworkSpec{ID: int32(id), NamespaceSelector: &v1alpha1.LabelSelector{MatchLabels: labels}}})
}

func (r *trunkRig) label(labels map[string]string) {
	r.SetNamespace("shop", &corev1.Namespace{Labels: labels})
}

func (r *trunkRig) defineTrunks() {
	for i, name := range numbered("trunk", 0, trunks) {
		r.SetDefinition("shop", name, numbered("n", 33*i, 33), true)
	}
}

func (r *trunkRig) write(namespace, name string, targets []string, rules ...networkingv1.NetworkPolicyIngressRule) {
	r.SetPolicy(model.PolicyKey{Namespace: namespace, Name: name}, &policy.Object{
		Namespace: namespace, Name: name, Annotations: map[string]string{policy.ForAnnotation: strings.Join(targets, ",")},
		Spec: networkingv1.NetworkPolicySpec{Ingress: rules},
	})
}

func (r *trunkRig) denyTrunks() { r.write("shop", "deny", numbered("trunk", 0, trunks)) }

func (r *trunkRig) attach(namespace, network string) {
	r.SetEndpoint(model.EndpointKey{Namespace: namespace, Name: network}, &v1alpha1.NetworkEndpoint{
		Namespace: namespace, Name: network,
		Spec: v1alpha1.NetworkEndpointSpec{NodeName: "n1", Network: v1alpha1.NetworkName(network), MAC: "02:00:00:00:00:01"},
	})
}

func (r *trunkRig) take() model.Policy {
	r.state.Apply(r.Take())
	return r.state.Policies[model.PolicyKey{Namespace: "shop", Name: "deny"}]
}

func (r *trunkRig) attached(network string) bool {
	_, ok := r.state.Endpoints[model.EndpointKey{Namespace: "shop", Name: network}]
	return ok
}

func (r *trunkRig) wantHeld(t *testing.T, when, network string) {
	t.Helper()
	if p := r.take(); !slices.Contains(p.Networks, network) {
		t.Fatalf("%s: the policy holds in %d Networks, but not in %s", when, len(p.Networks), network)
	}
}

func permutations(list []string) (all [][]string) {
	if len(list) == 0 {
		return [][]string{nil}
	}
	for i, first := range list {
		for _, rest := range permutations(slices.Concat(list[:i], list[i+1:])) {
			all = append(all, append(rest, first))
		}
	}
	return all
}

func TestAPolicyHoldsInTheLastVLANInAnyOrderOfArrival(t *testing.T) {
	member := map[string]string{"member": "yes"}
	steps := map[string]func(*trunkRig){
		"network":     func(r *trunkRig) { r.network(lastVLAN, 1, member) },
		"namespace":   func(r *trunkRig) { r.label(member) },
		"definitions": (*trunkRig).defineTrunks,
		"policy":      (*trunkRig).denyTrunks,
		"endpoint":    func(r *trunkRig) { r.attach("shop", lastVLAN) },
	}
	for _, order := range permutations([]string{"network", "namespace", "definitions", "policy", "endpoint"}) {
		r := newTrunkRig()
		for _, name := range order {
			r.take()
			if name != "definitions" && name != "policy" {
				r.HoldPolicies("shop") // a burst of edits must not let a port overtake its policy
			} else {
				r.ResumePolicies("shop")
			}
			steps[name](r)
		}
		r.wantHeld(t, fmt.Sprint(order), lastVLAN)
		if !r.attached(lastVLAN) {
			t.Fatalf("%v: the endpoint is not in effect: %v", order, r.Problems())
		}
	}
}

func TestAPolicyStaysInTheLastVLANWhileAPodMayBeThere(t *testing.T) {
	member := map[string]string{"member": "yes"}
	r := newTrunkRig()
	r.network(lastVLAN, 1, member)
	r.label(member)
	r.defineTrunks()
	r.denyTrunks()
	r.attach("shop", lastVLAN)
	r.wantHeld(t, "at first", lastVLAN)
	wait := func() {
		for range 3 {
			r.ReleasePolicies()
		}
	}

	r.label(nil)
	wait()
	r.wantHeld(t, "without the namespace's label", lastVLAN)
	r.SetDefinition("shop", "trunk63", []string{"n2079"}, true)
	r.wantHeld(t, "without the VLAN in the definition", lastVLAN)

	last := r.State()
	r.Resolver = newSnapshot("n1").Resolver
	r.Remember(last)
	r.defineTrunks()
	r.SetDefinition("shop", "trunk63", []string{"n2079"}, true)
	r.denyTrunks()
	wait()
	r.wantHeld(t, "after a restart, before the list of endpoints", lastVLAN)
	r.ForgetPrevious(v1alpha1.KindNetworkEndpoint)
	r.wantHeld(t, "soon after the endpoint", lastVLAN)
	wait()
	if slices.Contains(r.take().Networks, lastVLAN) {
		t.Error("long after the endpoint, the policy still takes memory for its Network")
	}
}

func TestThe65thEntryOfPolicyForCloses(t *testing.T) {
	allowAll := networkingv1.NetworkPolicyIngressRule{}
	for _, c := range []struct {
		name    string
		entries []int // of each version of the policy
		closed  bool
	}{
		{"at the bound", []int{64}, false},
		{"one beyond", []int{65}, true},
		{"far beyond", []int{20000}, true},
		{"an edit adds the entry", []int{64, 65}, true},
		{"an edit removes the entry", []int{65, 64}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newTrunkRig()
			r.network("n0", 1, nil)
			r.network("red", 2, nil)
			r.network("blue", 3, nil)
			r.attach("shop", "red")
			r.attach("bank", "blue")
			for _, n := range c.entries {
				r.write("shop", "deny", append(numbered("n", 0, n-1), "red"), allowAll)
				r.wantHeld(t, fmt.Sprint(n, " entries"), "red")
			}
			p := r.take()
			reported := strings.Contains(fmt.Sprint(r.Problems()[p.Ref()]), "more than 64 entries")
			if closed := len(p.Ingress.Rules) == 0; closed != c.closed || reported != c.closed {
				t.Errorf("closed %t and reported %t, want %t", closed, reported, c.closed)
			}
			if len(p.Networks) > 66 || slices.Contains(p.Networks, "blue") {
				t.Errorf("the policy holds in %d Networks, or in another tenant's", len(p.Networks))
			}
		})
	}
}

func TestABrokenPolicyForIsolatesInEveryNetwork(t *testing.T) {
	for _, broken := range []string{"", "Red", "red blue", "red,a/b/c", "red@net1"} {
		for node, versions := range map[string][]string{"running": {"red", broken}, "rebooted": {broken}} {
			r := newTrunkRig()
			for i, name := range []string{"red", "blue", "green"} {
				r.network(name, i+1, nil)
			}
			r.attach("shop", "red")
			r.attach("shop", "blue")
			r.attach("bank", "green")
			for _, targets := range versions {
				r.write("shop", "deny", []string{targets}, networkingv1.NetworkPolicyIngressRule{})
				r.take()
			}
			p := r.take()
			if got := fmt.Sprint(p.Networks, len(p.Ingress.Rules)); got != "[blue red] 0" {
				t.Errorf("%q on a %s node: networks and number of rules: %s, want [blue red] 0", broken, node, got)
			}
			if list := r.Problems()[p.Ref()]; !strings.Contains(fmt.Sprint(list), "every Network") {
				t.Errorf("%q on a %s node: the problems %v do not name the effect", broken, node, list)
			}
		}
	}
}

// Each pair of a policy and a Network takes memory in the Resolver, the tables and the checkpoint.
func TestTrunksDoNotMultiplyATenantsMemory(t *testing.T) {
	testkit.SkipInCore(t, "thousands of objects")
	const policies, existing = 100, 2000 // the other names in the trunks are invented
	for name, selector := range map[string]map[string]string{"other tenants' Networks": {"tenant": "bank"}, "Networks for all": nil} {
		t.Run(name, func(t *testing.T) {
			r := newTrunkRig()
			r.label(nil)
			for i, network := range numbered("n", 0, existing) {
				r.network(network, i+1, selector)
				r.attach("bank", network)
				if selector != nil {
					r.attach("shop", network) // the Network refuses it
				}
			}
			r.defineTrunks()
			for _, name := range numbered("p", 0, policies) {
				r.write("shop", name, numbered("trunk", 0, trunks))
			}
			check := func(when string, joined int) {
				t.Helper()
				r.take()
				pairs, indexed := 0, 0
				for _, p := range r.state.Policies {
					pairs += len(p.Networks)
				}
				for _, keys := range r.policies.byName {
					indexed += len(keys)
				}
				if entries := policies * (trunks + joined); pairs > entries || indexed > 2*entries {
					t.Errorf("%s: %d pairs and %d in the index, for %d entries of policy-for and joined Networks", when, pairs, indexed, entries)
				}
			}
			check("at first", 0)
			for first := 0; first < existing; first += trunks {
				for i, name := range numbered("trunk", 0, trunks) {
					r.SetDefinition("shop", name, numbered("n", first+i, 1), true)
				}
				r.take()
			}
			check("after the definitions have named each Network in turn", 0)

			r.defineTrunks()
			visited := numbered("n", existing-100, 100)
			for _, network := range visited {
				r.attach("shop", network)
				r.take()
				r.SetEndpoint(model.EndpointKey{Namespace: "shop", Name: network}, nil)
			}
			if selector == nil {
				check("soon after the tenant's endpoints", len(visited))
				r.releaseNetworks()
				r.releaseNetworks()
			}
			check("when no port of the tenant can remain", 0)
		})
	}
}

func TestAChangeCostsOnlyThePoliciesThatItAffects(t *testing.T) {
	r := newTrunkRig()
	for i, name := range numbered("t", 0, 1000) {
		r.network(name, i+10, nil)
		r.SetDefinition(name, "net", []string{name}, true)
		r.write(name, "deny", []string{"net"})
	}
	r.defineTrunks()
	r.denyTrunks()
	r.write("shop", "small", []string{"trunk0"})
	for _, c := range []struct {
		name   string
		change func()
		want   int
	}{
		{"a new Network in a distant VLAN", func() { r.network(lastVLAN, 1, nil) }, 0},
		{"an edited Network", func() { r.network("t1", 2, nil) }, 0},
		{"a deleted Network", func() { r.SetNetwork("t1", nil) }, 1},
		{"a namespace", func() { r.label(map[string]string{"a": "b"}) }, 0},
		{"a definition", func() { r.SetDefinition("t2", "net", []string{"t3"}, true) }, 1},
		{"another tenant's endpoint", func() { r.attach("t4", lastVLAN) }, 0},
		{"the tenant's endpoint", func() { r.attach("shop", lastVLAN) }, 1},
		{"that endpoint again", func() { r.attach("shop", lastVLAN) }, 0},
	} {
		r.take()
		c.change()
		r.ResolveNetworks()
		if got := len(r.policies.dirty); got != c.want {
			t.Errorf("%s: the Resolver checks %d policies again, want %d", c.name, got, c.want)
		}
	}
}
