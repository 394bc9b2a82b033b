// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func parseRouted(t *testing.T, spec string) (model.Network, []model.Problem) {
	t.Helper()
	var o v1alpha1.Network
	if err := yaml.UnmarshalStrict([]byte(`{metadata: {name: red}, spec: {id: 1, prefixes: [10.0.0.0/24, "fd00::/64"], `+spec+"}}"), &o); err != nil {
		t.Fatal(err)
	}
	return ParseNetwork(&o)
}

const routesWithGateway = `gateway: {addresses: [10.0.0.1, "fd00::1"]}, routes: `

func TestRoutesAreParsed(t *testing.T) {
	n, list := parseRouted(t, routesWithGateway+`[{to: "::/0", via: ["fe80::2", "FD00::2"]}, {to: 0.0.0.0/0, via: [10.0.0.3, 10.0.0.2], spread: true}, {to: 10.0.0.0/8, via: [10.0.0.2]}]`)
	const want = "[{::/0 [fe80::2 fd00::2] false} {0.0.0.0/0 [10.0.0.3 10.0.0.2] true} {10.0.0.0/8 [10.0.0.2] false}] [10.0.0.2 10.0.0.3 fd00::2 fe80::2]"
	if got := fmt.Sprint(n.Routes, n.NextHops); len(list) > 0 || got != want || n.Gateway.MAC != model.ReservedMAC() {
		t.Errorf("got %s with the gateway MAC %s and the problems %v", got, n.Gateway.MAC, list)
	}
}

func TestWrongRouteGetsOneErrorWithItsRemedy(t *testing.T) {
	route := func(to, via string) string { return fmt.Sprintf("%s[{to: %q, via: [%s]}]", routesWithGateway, to, via) }
	for _, c := range []struct{ spec, want string }{
		{route("default", "10.0.0.2"), `[0].to: "default" is not a prefix: write a prefix`},
		{route("10.9.0.1/16", "10.0.0.2"), "[0].to: 10.9.0.1/16 has host bits set: write 10.9.0.0/16"},
		{route("224.0.0.0/4", "10.0.0.2"), "[0].to: 224.0.0.0/4 contains no host addresses: give a prefix of unicast"},
		{route("0.0.0.0/32", "10.0.0.2"), "[0].to: 0.0.0.0/32 contains no host addresses: write 0.0.0.0/0"},
		{route("::/128", `"fd00::2"`), "[0].to: ::/128 contains no host addresses: write 0.0.0.0/0 or ::/0"},
		{route("169.254.0.0/16", "10.0.0.2"), "[0].to: 169.254.0.0/16 overlaps 169.254.192.0/19"},
		{route("169.254.192.1/32", "10.0.0.2"), "[0].to: 169.254.192.1/32 overlaps 169.254.192.0/19"},
		{route("fe80::ff:fe00:a/128", `"fd00::2"`), "[0].to: fe80::ff:fe00:a/128 has link-local addresses"},
		{route("fe80::/64", `"fd00::2"`), "[0].to: fe80::/64 has link-local addresses"},
		{route("10.0.0.0/24", "10.0.0.2"), "[0].to: 10.0.0.0/24 is inside the network's prefix 10.0.0.0/24: remove the route"},
		{route("fd00::8/128", `"fd00::2"`), "[0].to: fd00::8/128 is inside the network's prefix fd00::/64: remove the route"},
		{route("0.0.0.0/0", ""), "[0].via: the route to 0.0.0.0/0 has no next hop: list the address of a router"},
		{route("0.0.0.0/0", strings.Repeat("10.0.0.2,", 17)), "[0].via: the list has 17 entries: list at most 16"},
		{route("0.0.0.0/0", "10.0.0.2/24"), `[0].via[0]: "10.0.0.2/24" is not an IP address: write an IPv4 or IPv6 address without`},
		{route("::/0", `"fd00::2", "fd00:0::2"`), "[0].via[1]: fd00::2 is listed twice: list it once"},
		{route("0.0.0.0/0", `10.0.0.2, "fd00::2"`), "[0].via[1]: fd00::2 cannot be the next hop to 0.0.0.0/0: give a next hop of the same"},
		{route("0.0.0.0/0", "10.9.0.2, 10.9.0.3"), "[0].via[0]: 10.9.0.2 is outside the prefixes of network red: give the address that the router has"},
		{route("0.0.0.0/0", "10.0.0.1"), "[0].via[0]: 10.0.0.1 is the gateway's address"},
		{route("0.0.0.0/0", "10.0.0.255"), "[0].via[0]: 10.0.0.255 is the broadcast address"},
		{routesWithGateway + `[{to: "fd09::/64", via: ["fd00::2"]}, {to: "FD09::/64", via: ["fd00::3"]}]`,
			"[1].to: fd09::/64 is also the destination of spec.routes[0]: list all its next hops in one route"},
		{"routes: [{to: 10.8.0.0/16, via: [10.0.0.2]}, {to: 10.9.0.0/16, via: [10.0.0.2]}]",
			"[0].to: the route to 10.8.0.0/16 needs a gateway address of its family: add one to spec.gateway.addresses"},
		{`gateway: {addresses: [10.0.0.1]}, routes: [{to: "::/0", via: ["fd00::2"]}]`, "[0].to: the route to ::/0 needs a gateway address of its family"},
		{"gateway: {addresses: [10.0.0.l]}, routes: [{to: 0.0.0.0/0, via: [10.0.0.2]}]", "spec.gateway.addresses[0]: "},
		{"grants: [{namespaces: [Routers]}]", `spec.grants[0].namespaces[0]: "Routers" is not a namespace: write the name of a namespace`},
	} {
		if _, list := parseRouted(t, c.spec); len(list) != 1 || !strings.Contains(list[0].Error(), c.want) || !errors.Is(&list[0], model.ErrInvalid) {
			t.Errorf("%s:\n got %v\nwant one problem with %q", c.spec, list, c.want)
		}
	}
}
