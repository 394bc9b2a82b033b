// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

const (
	dualGateway = `gateway: {addresses: [10.0.0.1, "fd00::1"]}, `
	natOfBoth   = dualGateway + `nat: {addresses: [10.0.0.2, "fd00::2", 10.0.0.3]}`
	natRoutes   = "[{0.0.0.0/0 [10.0.0.2 10.0.0.3] false} {::/0 [fd00::2] false}]"
)

// tenantNetwork returns the Network red, which selects only the namespace shop and is in use.
func tenantNetwork(t *testing.T, spec string) *v1alpha1.Network {
	t.Helper()
	const format = `{metadata: {name: red}, status: {conditions: [{type: InUse, status: "True"}]}, spec: {id: 1,
		namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}, prefixes: [10.0.0.0/24, "fd00::/64"], %s}}`
	var o v1alpha1.Network
	testkit.Must(t, yaml.UnmarshalStrict(fmt.Appendf(nil, format, spec), &o))
	return &o
}

func resolverWithNAT(enabled bool) *snapshot {
	s := newSnapshot("n1")
	if enabled {
		s.EnableNAT()
	}
	return s
}

// trustsRouters reports whether a new endpoint in the routers' namespace joins red as a router without a rate limit.
// It fails the test unless the CNI server would decide the same.
func (s *snapshot) trustsRouters(t *testing.T) bool {
	t.Helper()
	o := podEndpoint("router", 0)
	o.Namespace = wellknown.NATNamespace
	key := model.EndpointKey{Namespace: o.Namespace, Name: o.Name}
	s.SetEndpoint(key, o)
	defer s.SetEndpoint(key, nil)
	e, joined := s.State().Endpoints[key]
	if joined && (e.Roles != model.RoleRouter || e.Bandwidth != model.Bandwidth{}) {
		t.Errorf("the router has the roles %d and the limits %v", e.Roles, e.Bandwidth)
	}
	refusal := s.CheckNamespace("red", o.Namespace, map[string]string{corev1.LabelMetadataName: o.Namespace})
	if refusal == nil {
		refusal = s.CheckNotDeleted("red", o.Namespace)
	}
	if joined != (refusal == nil) {
		t.Errorf("the endpoint has joined: %t, but the CNI server gets %v", joined, refusal)
	}
	return joined
}

func TestRoutersAreTrustedOnlyWithTheSettingAndTheField(t *testing.T) {
	for _, c := range []struct {
		enabled      bool
		spec, routes string
	}{
		{true, natOfBoth, natRoutes},
		{true, natOfBoth + ", bandwidth: {ingress: 1M, egress: 1M}", natRoutes},
		{true, dualGateway + `nat: {addresses: ["fd00::2"]}`, "[{::/0 [fd00::2] false}]"},
		{true, dualGateway, "[]"},
		{false, natOfBoth, "[]"},
	} {
		s := resolverWithNAT(c.enabled)
		s.SetNetwork("red", tenantNetwork(t, c.spec))
		red := s.State().Networks["red"]
		if got := fmt.Sprint(red.Routes); got != c.routes || s.trustsRouters(t) != (got != "[]") || len(s.Problems()) > 0 {
			t.Errorf("%+v: got the routes %s, the trust %t and the problems %v", c, got, s.trustsRouters(t), s.Problems())
		}
		if red.RightsOf("shop", nil).Roles != 0 || s.CheckNamespace("red", "bank", nil) == nil {
			t.Errorf("%+v: another namespace has gained a right", c)
		}
	}
}

func TestDeletedNetworkStillAdmitsItsRouters(t *testing.T) {
	s := resolverWithNAT(true)
	o := tenantNetwork(t, natOfBoth)
	o.DeletionTimestamp = new(metav1.Now())
	s.SetNetwork("red", o)
	if !s.trustsRouters(t) || s.CheckNotDeleted("red", "shop") == nil {
		t.Error("want a new router to join, and no other new pod")
	}
}

func TestNATNeedsNoRoomInRoutesOrGrants(t *testing.T) {
	o := tenantNetwork(t, natOfBoth)
	for i := range v1alpha1.MaxRoutes {
		o.Spec.Routes = append(o.Spec.Routes, v1alpha1.NetworkRoute{To: v1alpha1.Prefix(fmt.Sprintf("fd09:%x::/64", i)), Via: []v1alpha1.IPAddress{"fd00::9"}})
	}
	o.Spec.Grants = slices.Repeat([]v1alpha1.Grant{{Namespaces: []string{"shop"}}}, v1alpha1.MaxGrants)
	s := resolverWithNAT(true)
	s.SetNetwork("red", o)
	if got := len(s.State().Networks["red"].Routes); got != v1alpha1.MaxRoutes+2 || !s.trustsRouters(t) {
		t.Errorf("got %d routes and the problems %v", got, s.Problems())
	}
}

func TestLastValidStateFollowsTheSettingOfTheNewAgent(t *testing.T) {
	const own = `, routes: [{to: 10.9.0.0/16, via: [10.0.0.2]}]`
	for _, before := range []bool{false, true} {
		for after, routes := range map[bool]int{false: 1, true: 3} {
			old := resolverWithNAT(before)
			old.SetNetwork("red", tenantNetwork(t, natOfBoth+own))
			s := resolverWithNAT(after)
			s.Remember(old.State())
			for range 2 { // the second version inherits from the first
				s.SetNetwork("red", tenantNetwork(t, natOfBoth+own+", mtu: 1"))
				if red := s.State().Networks["red"]; len(red.Routes) != routes || s.trustsRouters(t) != after {
					t.Errorf("setting %t, then %t: got the routes %v and the trust %t", before, after, red.Routes, s.trustsRouters(t))
				}
			}
		}
	}
}

func TestRebootedNodeKeepsTheRoutersAddressesFreeDespiteAMistake(t *testing.T) {
	for spec, routes := range map[string]string{
		natOfBoth + ", routes: [{to: 10.9.0.0/16, via: [10.8.0.1]}]": natRoutes,
		natOfBoth + ", routes: [{to: 0.0.0.0/0, via: [10.0.0.9]}]":   "[{0.0.0.0/0 [10.0.0.9] false}]",
	} {
		s := resolverWithNAT(true)
		s.SetNetwork("red", tenantNetwork(t, spec))
		red, served := s.State().Networks["red"]
		if !served || fmt.Sprint(red.Routes) != routes {
			t.Fatalf("%s: got the routes %v and the problems %v", spec, red.Routes, s.Problems())
		}
		if valid, _ := s.ValidNetwork("red"); !valid.IsNextHop(netip.MustParseAddr("10.0.0.3")) {
			t.Errorf("%s: a pod could get a router's address", spec)
		}
	}
}

func TestWrongNATGetsOneErrorAndRaisesNoAlert(t *testing.T) {
	nat := func(addresses string) string { return dualGateway + "nat: {addresses: [" + addresses + "]}" }
	for spec, want := range map[string]string{
		nat(""):                             "spec.nat.addresses: the routers have no address: list three",
		nat(strings.Repeat("10.0.0.2,", 9)): "spec.nat.addresses: the list has 9 entries",
		nat("10.0.0.2, 10.0.0.3/24, x"):     `spec.nat.addresses[1]: "10.0.0.3/24" is not an IP address`,
		nat(`"fd00::2", "FD00:0::2"`):       "spec.nat.addresses[1]: fd00::2 is listed twice",
		nat("10.0.0.2, 10.9.0.2, 10.9.0.3"): "spec.nat.addresses[1]: 10.9.0.2 is outside spec.prefixes: list a free address",
		nat(`"fe80::2"`):                    "spec.nat.addresses[0]: fe80::2 is outside spec.prefixes",
		nat("10.0.0.0"):                     "spec.nat.addresses[0]: 10.0.0.0 is the network address",
		nat("10.0.0.255"):                   "spec.nat.addresses[0]: 10.0.0.255 is the broadcast address",
		nat("10.0.0.1"):                     "spec.nat.addresses[0]: 10.0.0.1 is the gateway's address",

		"nat: {addresses: [10.0.0.2, 10.0.0.3]}":                                  "10.0.0.2 needs a gateway address of its family: add one to spec.gateway.addresses",
		`gateway: {addresses: [10.0.0.1]}, nat: {addresses: ["fd00::2"]}`:         "fd00::2 needs a gateway address of its family",
		natOfBoth + `, routes: [{to: "0::/0", via: ["fd00::9"]}]`:                 "nat adds a route to ::/0, and spec.routes has one too: remove that route",
		"external: {device: eth1}, dhcp: {server: Network}, nat: {addresses: []}": "spec.nat: picot runs no routers in a network with an external port",
	} {
		_, list := parseRouted(t, spec)
		if len(list) != 1 || !strings.Contains(list[0].Error(), want) || finding.InCluster(list[0]).Severity != finding.Workload {
			t.Errorf("%s:\n got %v\nwant one problem of a workload with %q", spec, list, want)
		}
	}
	if _, list := parseRouted(t, "gateway: {addresses: [10.0.0.l]}, nat: {addresses: [10.0.0.2]}"); len(list) != 1 {
		t.Errorf("a wrong gateway gets the problems %v, want one", list)
	}
}
