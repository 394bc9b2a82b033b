// SPDX-License-Identifier: Apache-2.0

package model

import (
	"testing"
)

func TestRolesAddUpAndTheFirstGrantDecidesTheRest(t *testing.T) {
	type labels = map[string]string
	limit := Bandwidth{Ingress: 10, Egress: 10}
	n := &Network{PortSecurity: SecurityMACAndIP, Bandwidth: limit, Grants: []Grant{
		{Namespaces: []string{"infra"}, PodLabels: labels{"app": "dhcp", "on": ""}, Roles: RoleDHCPServer, PortSecurity: SecurityNone, Bandwidth: Bandwidth{Egress: 50}},
		{Namespaces: []string{"infra", "edge"}, Roles: RoleRouter, PortSecurity: SecurityMAC, ChooseAddress: ChooseAny},
		{Namespaces: []string{AllNamespaces}, ChooseAddress: ChooseNone, ChooseMAC: ChooseNone},
	}}
	dhcp := labels{"app": "dhcp", "on": "", "more": "x"}
	router := Rights{RoleRouter, SecurityMAC, Bandwidth{}, ChooseAny, ChooseNone}
	for name, c := range map[string]struct {
		namespace string
		labels    labels
		want      Rights
	}{
		"all grants":                      {"infra", dhcp, Rights{RoleRouter | RoleDHCPServer, SecurityNone, Bandwidth{Egress: 50}, ChooseAny, ChooseNone}},
		"a router has no default limit":   {"edge", nil, router},
		"an empty label is missing":       {"infra", labels{"app": "dhcp"}, router},
		"the labels in another namespace": {"tenant", dhcp, Rights{0, SecurityMACAndIP, limit, ChooseNone, ChooseNone}},
	} {
		if got := n.RightsOf(c.namespace, c.labels); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestRoleRouterStaysWithItsNamespaceAndLabels(t *testing.T) {
	n := Network{Grants: []Grant{
		{Namespaces: []string{"routers"}, PodLabels: map[string]string{"app": "router"}, Roles: RoleRouter},
		{Namespaces: []string{"shop"}},
	}}
	if n.RightsOf("routers", map[string]string{"app": "web"}).Roles != 0 {
		t.Error("a pod with another label is a router")
	}
	learnedIn := func(namespace string) *Binding {
		return &Binding{Endpoint: EndpointRef{EndpointKey: EndpointKey{Namespace: namespace, Name: "a"}}}
	}
	for _, c := range []struct {
		address, mac string
		want         bool
	}{{"routers", "routers", true}, {"shop", "shop", false}, {"shop", "routers", false}} {
		if n.AcceptsNextHop(learnedIn(c.address), learnedIn(c.mac)) != c.want {
			t.Errorf("wrong result for %+v", c)
		}
	}
}
