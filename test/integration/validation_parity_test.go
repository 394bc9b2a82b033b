// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"reflect"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/resolve"
)

// problemsOf returns the problems that an agent finds in an object.
func problemsOf[O, V any](t *testing.T, text string, parse func(*O) (V, []model.Problem)) []model.Problem {
	var o O
	testkit.Must(t, yaml.UnmarshalStrict([]byte(text), &o))
	_, list := parse(&o)
	return list
}

// testAgreement checks that the API server refuses every object that an agent would reject.
func testAgreement(t *testing.T, s *apitest.Server) {
	const (
		gateway = `prefixes: [%s], gateway: {mac: "02:00:00:00:00:fe", addresses: [%s]}`
		dual    = `10.0.0.0/24, "fd00::/64"`
		host    = `nodeName: n1, mac: "02:00:00:00:00:0a", addresses: `
		peer    = "isolation: {allow: [{from: [{outside: true}], to: [%s]}]}"
		locator = `locator: "2001:db8::/64", `
	)
	for _, c := range []struct {
		kind, head     string
		valid, invalid []string
	}{
		{v1alpha1.KindNetwork, "namespaceSelector: {}, id: 1, ", []string{
			fmt.Sprintf(gateway, dual, `10.0.0.1, "fd00::1", "fe80::1"`), fmt.Sprintf(gateway, dual, `"FD00::1"`),
			`prefixes: [0.0.0.0/0, "::/0", 169.254.0.0/16]`, "prefixes: [10.0.0.0/24, 10.0.0.0/16]", "mtu: 68",
			fmt.Sprintf(peer, "{sameNamespace: true}, {namespaceSelector: {}, podSelector: {matchLabels: {a: b}}, outside: false}"),
			fmt.Sprintf(peer, `{namespaceSelector: {matchLabels: {a.b/C_d: ""}, matchExpressions: [{key: a.b/C_d, operator: In, values: ["", A_b.c-9]}]}}`),
			"external: {device: eth1}", "dhcp: {server: Network}",
			`external: {device: eth1}, routes: [{to: 0.0.0.0/0, via: [192.168.7.1]}, {to: "::/0", via: ["fe80::1"]}]`,
			"external: {sharedWithNode: true}",
			"multicast: Groups", "multicast: GroupsAndBroadcasts", "multicast: None", "isolation: {allow: []}", "isolation: {deny: []}",
			"attachmentDefinitions: Generate", "attachmentDefinitions: None",
			"portDriver: AFPacket, bandwidth: {ingress: 1k, egress: 1P}", `bandwidth: {ingress: 2.5Gi, egress: "1000"}`,
			`grants: [{namespaces: [a], podLabels: {app: x}, roles: [Router, DHCPServer], portSecurity: None, bandwidth: {egress: 1G}}, {namespaces: ["*"], chooseAddress: None, chooseMAC: false}]`,
			`portSecurity: MAC, dhcp: {server: Network, routerAdvertisements: Picot, dnsServers: [10.9.0.53, "fd09::53"], searchDomains: [a.example], leaseSeconds: 20}`,
		}, []string{
			"grants: [{roles: [Router]}]", "grants: [{namespaces: []}]", "grants: [{namespaces: [Routers]}]", `grants: [{namespaces: ["*"], podLabels: {app: x}}]`,
			"grants: [{namespaces: [a], roles: [relay]}]", "grants: [{namespaces: [a], roles: [Router, Router]}]", "grants: [{namespaces: [a], portSecurity: macip}]",
			"grants: [{namespaces: [a], bandwidth: {egress: -1M}}]", "grants: [{namespaces: [a], chooseAddress: all}]", "allocation: {exclude: [10.0.0.1/24]}",
			`grants: [{namespaces: [a], podLabels: {tier: "batch-*"}}]`, `grants: [{namespaces: [a], podLabels: {"a b": c}}]`,
			"multicast: All", "isolation: {}", "isolation: {allow: null}", "isolation: {allow: [], deny: []}",
			"dhcp: {server: dnsmasq}", "dhcp: {routerAdvertisements: none}", "dhcp: {dnsServers: [127.0.0.53]}", "dhcp: {leaseSeconds: 19}",
			"dhcp: {searchDomains: [example.com.]}", "dhcp: {searchDomains: [Example.com]}", "dhcp: {searchDomains: [a, b, c, d, e, f, g]}",
			fmt.Sprintf(gateway, dual, "10.0.1.1"), fmt.Sprintf(gateway, dual, `10.0.0.1, "fd01::1"`),
			fmt.Sprintf(gateway, "10.0.0.0/24", `"fe80::1"`),
			fmt.Sprintf(gateway, dual, "169.254.0.1"), fmt.Sprintf(gateway, "", "10.0.0.1"), fmt.Sprintf(gateway, dual, ""),
			fmt.Sprintf(gateway, "0.0.0.0/0", "0.0.0.0"), fmt.Sprintf(gateway, "0.0.0.0/0", "255.255.255.255"),
			`gateway: {mac: "02:00:00:00:00:fe", addresses: [10.0.0.1]}`,
			"prefixes: [127.0.0.0/8]", "prefixes: [224.0.0.0/24]", `prefixes: ["ff02::/64"]`, `prefixes: ["::1/128"]`, "prefixes: [10.0.0.1/24]",
			`prefixes: ["fd00::/64", "FD00:0::/64"]`, "mtu: 67", "mtu: 32001", `prefixes: ["fd00::/64"], mtu: 1279`,
			fmt.Sprintf(gateway, dual, "10.0.0.1") + ", allocation: {ranges: [10.0.0.0/25]}, external: {device: eth1}",
			"external: {}", "external: {vlan: 5, sharedWithNode: false}",
			"portSecurity: strict", "portDriver: af-packet", "attachmentDefinitions: generate", "learning: {limits: {macs: 65536}}",
			fmt.Sprintf(peer, ""), fmt.Sprintf(peer, "{}"), fmt.Sprintf(peer, "{podSelector: {}}"), fmt.Sprintf(peer, "{outside: false}"),
			fmt.Sprintf(peer, "{outside: true, podSelector: {}}"), fmt.Sprintf(peer, "{outside: true, sameNamespace: true}"),
			fmt.Sprintf(peer, "{namespaceSelector: {matchExpressions: [{key: a, operator: In}]}}"),
			fmt.Sprintf(peer, `{namespaceSelector: {matchLabels: {team: "team-*"}}}`),
			fmt.Sprintf(peer, `{sameNamespace: true, podSelector: {matchLabels: {"a b": c}}}`),
			fmt.Sprintf(peer, `{namespaceSelector: {matchExpressions: [{key: "a*", operator: Exists}]}}`),
			fmt.Sprintf(peer, `{namespaceSelector: {matchExpressions: [{key: a, operator: NotIn, values: ["team-*"]}]}}`),
			`external: {device: eth1, nodeSelector: {matchLabels: {rack: "a*"}}}`,
			"bandwidth: {egress: 100m}", "bandwidth: {egress: 100Mbit}", "bandwidth: {ingress: 10K}", "bandwidth: {ingress: 0.9k}", "bandwidth: {egress: 1.1P}",
		}},
		{v1alpha1.KindNetworkEndpoint, "network: red, ", []string{
			host + `[10.0.0.1, 169.254.0.1, "fe80::1", "FD00::1"]`, "nodeName: a.example, interface: eth0.7_a-B, instanceID: b.example",
			host + `[10.0.0.1], virtualAddresses: [10.0.0.2, "fd00::2"], mtu: 1400`,
			`nodeName: n1, groups: [224.0.0.1, 239.1.1.1, "FF02::FB"]`,
			"nodeName: n1, gro: false, podLabels: {app: x}, requestedBandwidth: {ingress: 10M}",
			`nodeName: n1, hostname: vm-1, autoconfigureIPv6: true, routes: [{to: 0.0.0.0/0, via: 10.0.0.9}, {to: "fd09::/48"}]`,
		}, []string{
			"nodeName: n1, groups: [10.0.0.1]", "nodeName: n1, groups: [239.1.1.1, 239.1.1.1]", `nodeName: n1, groups: ["::ffff:239.1.1.1"]`,
			`nodeName: n1, groups: ["ff02::fb%net1"]`,
			"nodeName: n1, hostname: vm.example", "nodeName: n1, routes: [{to: 10.9.0.1/16}]", `nodeName: n1, routes: [{to: 10.9.0.0/16, via: "fd00::1"}]`,
			host + "[0.0.0.0]", host + "[127.0.0.1]", host + "[224.0.0.1]", host + "[255.255.255.255]", host + `["::"]`, host + `["ff02::1"]`,
			host + `["fd00::a", "FD00:0::A"]`, "nodeName: Node1", "nodeName: n1, instanceID: n_2", "nodeName: n1, addresses: [10.0.0.1]",
			`nodeName: n1, interface: ".."`, `nodeName: n1, interface: "a\vb"`, `nodeName: n1, interface: "\u00e4bcdefghijklmno"`,
			host + "[10.0.0.1], virtualAddresses: [10.0.0.1]", "nodeName: n1, virtualAddresses: [10.0.0.1]", "nodeName: n1, mtu: 67",
			"nodeName: n1, requestedBandwidth: {ingress: 0M}", `nodeName: n1, mac: "02:70:69:63:6f:74"`,
		}},
		{v1alpha1.KindSRv6Node, "", []string{
			locator + `nextHop: "fe80::1", via: ["2001:db8:1::1"]`, `locator: "fd00::/32", nextHop: 192.0.2.1`,
			locator + `addresses: [192.0.2.1, "2001:db8:ff::1"], uplink: "ens*,192.0.2.0/24"`,
		}, []string{
			`locator: "::/64"`, `locator: "fe80::/64"`, `locator: "ff02::/64"`, `locator: "2001:db8::/65"`,
			locator + `nextHop: "::1"`, locator + `nextHop: "ff02::2"`, locator + `via: ["::"]`, locator + "via: [192.0.2.1]",
			locator + `addresses: ["fe80::1"]`, locator + "addresses: [169.254.0.1]", locator + "addresses: [127.0.0.1]", locator + "addresses: [192.0.2.1/24]",
		}},
	} {
		for i, spec := range append(c.valid, c.invalid...) {
			text := fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: %s\nmetadata: {name: %s, namespace: default}\nspec: {%s%s}\n", c.kind, unique("x"), c.head, spec)
			var list []model.Problem
			switch c.kind {
			case v1alpha1.KindNetwork:
				list = problemsOf(t, text, resolve.ParseNetwork)
			case v1alpha1.KindNetworkEndpoint:
				list = problemsOf(t, text, resolve.ParseEndpoint)
			default:
				list = problemsOf(t, text, resolve.ParseNode)
			}
			if err, valid := s.TryApply(t, text), i < len(c.valid); (err == nil) != valid || (len(list) == 0) != valid {
				t.Errorf("%s {%s}: want valid: %t; the API server returns %v, the agent %v", c.kind, spec, valid, err, list)
			}
		}
	}
}

// testDefaults checks that the API server fills in the defaults that the agent assumes for a manifest.
func testDefaults(t *testing.T, s *apitest.Server) {
	n := network(unique("net"), 1, "10.0.0.0/24")
	n.Spec.Gateway = &v1alpha1.Gateway{Addresses: []v1alpha1.IPAddress{"10.0.0.1"}}
	n.Spec.DHCP = &v1alpha1.DHCP{}
	n.Spec.Learning = &v1alpha1.Learning{}
	manifest, _ := resolve.ParseNetwork(n)
	testkit.Must(t, create(s.Client(t), n))
	d := n.Spec.DHCP
	hasDHCPDefaults := d.Server != "" && d.RouterAdvertisements != "" && d.LeaseSeconds != 0
	if n.Spec.Gateway.MAC == "" || !hasDHCPDefaults || n.Spec.Learning.Enabled == nil {
		t.Fatalf("a default is missing: %+v, %+v, %+v", n.Spec.Gateway, d, n.Spec.Learning)
	}
	if s := n.Spec; s.MTU == 0 || s.PortSecurity == "" || s.PortDriver == "" || s.Multicast == "" {
		t.Fatalf("a default is missing: %+v", s)
	}
	stored, problems := resolve.ParseNetwork(n)
	manifest.Generation = 1 // only the API server counts generations
	manifest.DHCP.LeaseSeconds = int(manifest.DHCP.Lease().Seconds())
	if len(problems) > 0 || !reflect.DeepEqual(stored, manifest) {
		t.Errorf("with the API server's defaults: %+v, %v; want %+v", stored, problems, manifest)
	}
}
