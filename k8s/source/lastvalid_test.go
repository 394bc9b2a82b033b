// SPDX-License-Identifier: Apache-2.0

package source

import (
	"maps"
	"net/netip"
	"reflect"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func edited[T any](o T, edit func(T)) T {
	edit(o)
	return o
}

// After an invalid edit, the node keeps the object's last valid state, and reports a problem until the edit is undone.
// A restarted agent does the same, if it has the previous agent's state.
func TestBadEditKeepsTheLastValidState(t *testing.T) {
	red := func() *v1alpha1.Network { return network("red", 1, 1, "10.0.0.0/24") }
	a := func() *v1alpha1.NetworkEndpoint { return endpoint("a", "red", 1, "10.0.0.1") }
	old := func() *v1alpha1.SRv6Node { return node("old", "2001:db8:0:1::/64", 9) }
	good := func() []any {
		return []any{red(), a(), old(), node("young", "2001:db8:0:2::/64", 1), behind(neighbor("red", "10.0.0.1", 1, "n1", true), "a")}
	}
	gateway := func(address v1alpha1.IPAddress) *v1alpha1.Network {
		return edited(red(), func(o *v1alpha1.Network) {
			o.Spec.Gateway = &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{address}, MAC: macText(9)}
		})
	}
	for _, c := range []struct {
		name     string
		replaces int
		bad      any
	}{
		{"gateway outside the prefixes", 0, gateway("10.9.0.1")},
		{"gateway with the address of an endpoint", 0, gateway("10.0.0.1")},
		{"route without a gateway", 0, edited(red(), func(o *v1alpha1.Network) {
			o.Spec.Routes = []v1alpha1.NetworkRoute{{To: "0.0.0.0/0", Via: []v1alpha1.IPAddress{"10.0.0.2"}}}
		})},
		{"port security of a newer version", 0, edited(red(), func(o *v1alpha1.Network) { o.Spec.PortSecurity = "strict" })},
		{"host name of a newer version", 1, edited(a(), func(o *v1alpha1.NetworkEndpoint) { o.Spec.Hostname = "a.example" })},
		{"multicast next hop", 2, edited(old(), func(o *v1alpha1.SRv6Node) { o.Spec.NextHop = "ff02::1" })},
		{"locator of a younger node", 2, node("old", "2001:db8:0:2::/64", 9)},
	} {
		t.Run(c.name, func(t *testing.T) {
			carried := func(p *projection, objects ...any) model.State {
				for _, o := range objects {
					put(p, o, false)
				}
				p.Take()
				networks := maps.Clone(p.State().Networks)
				for name, n := range networks { // ignore gateways without an address, which have no effect
					if len(n.Gateway.Addresses) == 0 {
						n.Gateway = model.Gateway{}
						networks[name] = n
					}
				}
				return model.State{Networks: networks, Endpoints: maps.Clone(p.State().Endpoints), Nodes: maps.Clone(p.State().Nodes)}
			}
			running := newProjection("n1")
			restarted := newProjection("n1")
			stored := good()
			want := carried(running, good()...)
			restarted.Remember(want)
			stored[c.replaces] = c.bad
			for p, objects := range map[*projection][]any{running: {c.bad, c.bad}, restarted: stored} {
				if got := carried(p, objects...); !reflect.DeepEqual(got, want) || len(p.allProblems()) != 1 {
					t.Errorf("restarted %t: got the state %+v and the problems %v, want %+v and one problem", p == restarted, got, p.allProblems(), want)
				}
				if got := carried(p, good()...); !reflect.DeepEqual(got, want) || len(p.allProblems()) != 0 {
					t.Errorf("restarted %t, after the edit was undone: got the state %+v and the problems %v", p == restarted, got, p.allProblems())
				}
			}
		})
	}
}

// An invalid Network does not inherit the state of a deleted Network with the same name. The invalid Network's ID stays
// reserved, so no other Network gets that ID.
func TestInvalidNetworkWithoutAValidState(t *testing.T) {
	p := newProjection("n1")
	put(p, network("red", 1, 1, "10.0.0.0/24"), false)
	put(p, edited(network("red", 1, 1, "10.0.0.1/24"), func(o *v1alpha1.Network) { o.UID, o.Status.ID = "later", 1 }), false)
	put(p, network("twin", 1, 9), false)
	if len(p.State().Networks) != 0 || len(p.allProblems()) != 2 {
		t.Errorf("got the networks %v and the problems %v, want no network and two problems", p.State().Networks, p.allProblems())
	}
}

// An invalid route does not disable a Network that is in use, even on a rebooted node that has no last valid state. The
// API server cannot refuse every invalid route.
func TestWrongRouteTakesNoNetworkInUseAway(t *testing.T) {
	for _, c := range []struct {
		inUse    metav1.ConditionStatus
		security v1alpha1.PortSecurity
		want     bool
	}{{metav1.ConditionTrue, "", true}, {metav1.ConditionFalse, "", false}, {metav1.ConditionTrue, "strict", false}} {
		p := newProjection("n1")
		put(p, edited(network("red", 1, 1, "10.0.0.0/24"), func(o *v1alpha1.Network) {
			o.Spec.Gateway = &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.1"}}
			o.Spec.PortSecurity = c.security
			o.Spec.Routes = []v1alpha1.NetworkRoute{
				{To: "0.0.0.0/0", Via: []v1alpha1.IPAddress{"10.0.0.2"}}, {To: "10.9.0.0/16", Via: []v1alpha1.IPAddress{"10.0.0.255"}},
			}
			o.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionInUse, Status: c.inUse}}
		}), false)
		// The Network must have no routes at all. Otherwise packets for the invalid route's prefix would follow the
		// default route.
		if n, ok := p.State().Networks["red"]; ok != c.want || len(n.Routes) > 0 || len(p.allProblems()) != 1 {
			t.Errorf("%+v: got the networks %v and the problems %v", c, p.State().Networks, p.allProblems())
		}
		// Other nodes still route to the next hop, so no pod may get its address.
		if n, _ := p.ValidNetwork("red"); c.want && !n.IsNextHop(netip.MustParseAddr("10.0.0.2")) {
			t.Errorf("%+v: the allocator gets the next hops %v", c, n.NextHops)
		}
	}
}

func TestNodeGetsItsNewLocatorOnceItIsFree(t *testing.T) {
	p := newProjection("n1")
	holder := node("b", "2001:db8:0:2::/64", 1)
	for _, o := range []any{node("a", "2001:db8:0:1::/64", 1), holder, node("a", holder.Spec.Locator, 1)} {
		put(p, o, false)
	}
	put(p, holder, true)
	p.Take()
	if p.State().Nodes["a"].Locator.String() != holder.Spec.Locator || len(p.allProblems()) != 0 {
		t.Errorf("got the nodes %v and the problems %v, want node a with its new locator and no problem", p.State().Nodes, p.allProblems())
	}
}
