// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// onlyAddress is the one address that the Networks of these tests allocate.
const onlyAddress = "10.0.0.5"

func named(text string) types.NamespacedName {
	namespace, name, _ := strings.Cut(text, "/")
	return types.NamespacedName{Namespace: namespace, Name: name}
}

func tinyNetwork(name string) *v1alpha1.Network {
	return &v1alpha1.Network{
		Name: name,
		Spec: v1alpha1.NetworkSpec{
			Prefixes:   []v1alpha1.Prefix{"10.0.0.0/24"},
			Allocation: &v1alpha1.Allocation{Ranges: []v1alpha1.Prefix{onlyAddress + "/32"}},
			Gateway:    &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.1"}},
			Routes:     []v1alpha1.NetworkRoute{{To: "0.0.0.0/0", Via: []v1alpha1.IPAddress{"10.0.0.2"}}},
			Grants:     []v1alpha1.Grant{{Namespaces: []string{"shop"}, Roles: []v1alpha1.Role{v1alpha1.RoleRouter}}},
		},
	}
}

// storedBindings is the Cache of a node that has listed the Networks red and blue.
type storedBindings map[model.Key]model.Binding

func (s storedBindings) ValidNetwork(name string) (n *model.Network, uid string) {
	if s.Hosted(name) {
		n, _ = validate(tinyNetwork(name))
	}
	return n, ""
}

func (storedBindings) Hosted(network string) bool { return network == "red" || network == "blue" }

func (storedBindings) NodeAddresses() []netip.Addr { return nil }

func (s storedBindings) Stored(k model.Key) (b model.Binding, binds, ok bool) {
	b, ok = s[k]
	return b, ok, ok
}

func withAllocator(t *testing.T, test func(*testing.T, *apisim.Server, *Allocator)) {
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		server.Put(tinyNetwork("red"), tinyNetwork("blue"))
		c, err := client.New(server.Link().Config())
		testkit.Must(t, err)
		test(t, server, New(c, "node").WithCache(storedBindings{}))
	})
}

func endpointWith(name, reservation string, addresses ...v1alpha1.IPAddress) *v1alpha1.NetworkEndpoint {
	key := named(name)
	return &v1alpha1.NetworkEndpoint{
		Namespace: key.Namespace, Name: key.Name,
		Spec: v1alpha1.NetworkEndpointSpec{Network: "red", Reservation: reservation, Addresses: addresses},
	}
}

func TestAddressGoesToOneEndpointOfEachNetwork(t *testing.T) {
	for _, wanted := range [][]netip.Addr{nil, {netip.MustParseAddr(onlyAddress)}} {
		withAllocator(t, func(t *testing.T, server *apisim.Server, a *Allocator) {
			server.Put(endpointWith("shop/db", ""))
			for _, step := range []struct {
				network, endpoint string
				want              bool
			}{
				{"red", "shop/web", true},
				{"red", "bank/web", false},
				{"red", "shop/db", false},
				{"blue", "bank/web", true},
				{"red", "bank/web", false},
				{"red", "shop/web", true},
				{"unlisted", "shop/web", false},
			} {
				if got, ok := a.Choose(step.network, named(step.endpoint), wanted); ok != step.want {
					t.Errorf("%+v: Choose returned %v", step, got)
				}
				if got, err := a.Allocate(t.Context(), step.network, named(step.endpoint), "", wanted); (err == nil) != step.want {
					t.Errorf("%+v: Allocate returned %v and %v", step, got, err)
				}
			}
			time.Sleep(2 * chosenFor)
			if _, ok := a.Choose("red", named("bank/web"), wanted); !ok {
				t.Error("an address that never appeared in the cache stays chosen")
			}
		})
	}
}

func TestCachedAddressIsHeldOnlyByItsOwnReservation(t *testing.T) {
	ip := netip.MustParseAddr(onlyAddress)
	owner := model.EndpointRef{EndpointKey: model.EndpointKey(named("shop/web"))}
	for _, c := range []struct {
		network, reservation string
		virtual, held        bool
		state                addressState
	}{
		{"red", "shop/web", false, true, undecided},
		{"red", "shop/web", true, false, undecided},
		{"red", "bank/web", false, false, taken},
		{"red", "shop/db", false, false, taken},
		{"blue", "shop/web", false, false, free},
	} {
		b := model.Binding{Static: true, Node: "node", Endpoint: owner, Virtual: c.virtual}
		a := New(nil, "node").WithCache(storedBindings{model.AddrKey("red", ip): b})
		_, held := a.Held(c.network, named(c.reservation), []netip.Addr{ip}, nil)
		state := chooser{a, nil, c.network, named(c.reservation)}.stateOf(ip)
		if held != c.held || state != c.state {
			t.Errorf("%+v: held is %t, and the state is %d", c, held, state)
		}
	}
}

func TestNextHopGoesOnlyToANamespaceWithRouters(t *testing.T) {
	hop := []netip.Addr{netip.MustParseAddr("10.0.0.2")}
	for endpoint, want := range map[string]bool{"shop/web": true, "bank/web": false} {
		withAllocator(t, func(t *testing.T, server *apisim.Server, a *Allocator) {
			key := named(endpoint)
			check := func(way string, got []netip.Prefix) {
				if has := len(got) == 1 && got[0].Addr() == hop[0]; has != want {
					t.Errorf("%s gets %v %s", endpoint, got, way)
				}
			}
			got, _ := a.Choose("red", key, hop)
			check("from the cache", got)
			got, _ = a.Allocate(t.Context(), "red", key, "", hop)
			check("by its address", got)
			got, _ = a.Allocate(t.Context(), "red", key, "", nil, model.NetworkRoute{Via: hop})
			check("by its route", got)
			hint := endpointWith(endpoint, "", "10.0.0.2")
			hint.Spec.ReservedFor = "StatefulSet/web"
			server.Put(hint)
			got, _ = a.Allocate(t.Context(), "red", key, "", nil)
			check("by a restored reservation", got)
			if err := a.ReserveVirtual(t.Context(), "blue", key, hop); (err == nil) != want {
				t.Errorf("%s asks for a virtual address: got %v", endpoint, err)
			}
		})
	}
}

func TestEquallyNamedEndpointsPreferDifferentAddresses(t *testing.T) {
	if seedOf("red", "shop", "web") == seedOf("red", "bank", "web") {
		t.Error("the namespace does not change the order in which addresses are tried")
	}
}
