// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// wantPaths runs "ip route get" with each key of paths, and fails the test unless the output contains the key's value.
func wantPaths(t *testing.T, s *kubelab.Sandbox, paths map[string]string) {
	t.Helper()
	for args, want := range paths {
		s.WantPath(t, args, want)
	}
}

// With isDefaultGateway, picot's gateway overrides the pod's existing default routes. Packets from eth0's addresses
// still leave through eth0, and DEL restores the pod's routes and rules.
func TestCNIDefaultGatewayReplacesThatOfEth0(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, `gateway: {addresses: [10.0.0.1, "fd00:10::1"], mac: "02:00:00:00:00:fe"}`))
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	s := r.NewSandbox("a", "")
	for _, args := range []string{
		"link add eth0 type veth peer name far", "link set far addrgenmode none up", "link set eth0 addrgenmode none up",
		"address add 10.88.0.2/32 dev eth0", "address add fd88::2/64 dev eth0 nodad",
		"route add 169.254.1.1 dev eth0", "route add default via 169.254.1.1", "route add default via fd88::1", // Calico creates such routes
	} {
		s.IP(t, args)
	}
	before := s.Routing(t)
	list := r.Config("1.1.0", `"network": "red", "isDefaultGateway": true`)
	_, err := r.Add(list, s)
	testkit.Must(t, err)
	wantPaths(t, s, map[string]string{
		"8.8.8.8": "via 10.0.0.1 dev net1", "192.0.2.1": "via 10.0.0.1 dev net1", "2001:db8::1": "via fd00:10::1 dev net1", "fd99::1": "via fd00:10::1 dev net1",
		"192.0.2.1 from 10.88.0.2": "via 169.254.1.1 dev eth0", "2001:db8::1 from fd88::2": "via fd88::1 dev eth0", "fd88::7": "dev eth0",
	})
	testkit.Must(t, r.Configured(list, s), r.Del(list, s))
	if after := s.Routing(t); after != before {
		t.Errorf("after DEL:\n%s\nbefore ADD:\n%s", after, before)
	}
}

// Without Multus, a pod gets the addresses, the MAC and the routes that its annotation requests. This works even for
// two networks that have the same prefixes and routes.
func TestCNIAnnotationAsksForAddressesAndRoutes(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	for i, name := range []string{"red", "blue"} {
		testkit.Must(t, c.AddNetwork(name, 100+i, []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64", "fd00:11::/64"},
			`gateway: {addresses: [10.0.0.1, "fd00:10::1"], mac: "02:00:00:00:00:fe"}`))
	}
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	list := chainAfterPTP(r, "10.88.1.0/24")
	a := chainedSandbox(r, "a", `picot.dev/networks: '[{"name": "red", "interface": "data0", "mac": "02:00:00:00:00:05", "ips": ["10.0.0.5", "fd00:10::5/64"],`+
		`"routes": [{"dst": "10.9.0.0/16", "gw": "10.0.1.9"}, {"dst": "fd09::/64"}]},`+
		`{"name": "blue", "ips": ["10.0.0.6", "fd00:10::6"], "routes": [{"dst": "10.9.0.0/16"}], "default-route": ["10.0.0.254"]}]'`)
	b := chainedSandbox(r, "b", `picot.dev/networks: '[{"name": "blue", "ips": ["10.0.0.7", "fd00:10::7"], "default-route": []}]'`)
	for _, s := range []*kubelab.Sandbox{a, b} {
		_, err := r.Add(list, s)
		testkit.Must(t, err, r.Configured(list, s), r.Check(list, s)) // ptp checks eth0 and its routes
	}
	if out := a.IP(t, "address show data0"); !strings.Contains(out, "02:00:00:00:00:05") || !strings.Contains(out, "10.0.0.5/24") || !strings.Contains(out, "fd00:10::5/64") {
		t.Errorf("data0 lacks the requested MAC or addresses: %s", out)
	}
	wantPaths(t, a, map[string]string{
		"10.9.0.1": "via 10.0.1.9 dev data0", "10.9.0.1 from 10.0.0.6": "via 10.0.0.1 dev net2", "fd09::1": "via fd00:10::1 dev data0",
		"10.0.1.7": "via 10.0.0.1 dev data0", "fd00:11::7": "dev data0", "192.0.2.1": "via 10.0.0.254 dev net2",
	})
	wantPaths(t, b, map[string]string{"192.0.2.1": "via 10.0.0.1 dev net1", "2001:db8::1": "via fd00:10::1 dev net1"})
	pings(c, b, "10.0.0.6")
	pings(c, b, "fd00:10::6")
	testkit.Must(t, r.Del(list, a), r.Del(list, b))
	wantNothing(c)
}
