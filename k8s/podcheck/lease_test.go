// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

func recordedInstance(t *testing.T, file string) *multus.VM {
	text, err := os.ReadFile("../apitest/testdata/kubevirt/" + file)
	testkit.Must(t, err)
	for document := range strings.SplitSeq(string(text), "\n---\n") {
		if strings.Contains(document, "\nkind: "+request.KindInstance+"\n") {
			return parseVM(t, document)
		}
	}
	t.Fatalf("%s has no instance", file)
	return nil
}

func TestBindingIsFoundByTheNameOfThePodsInterface(t *testing.T) {
	for _, c := range []struct {
		file, ifname string
		want         bool
	}{
		{"bridge.yaml", "pod094a367b026", true}, {"bridge.yaml", "net1", true}, {"bridge.yaml", "eth0", false},
		{"managedtap.yaml", "pod094a367b026", false}, {"default-network.yaml", "net1", false},
	} {
		if got := recordedInstance(t, c.file).Interface(c.ifname).Bridge; got != c.want {
			t.Errorf("%s of %s: Bridge is %t, want the opposite", c.ifname, c.file, got)
		}
	}
}

func TestOnlySettingsThatAGuestMissesAreDefects(t *testing.T) {
	prefix, addr := netip.MustParsePrefix, netip.MustParseAddr
	routes := func(count int, more ...string) func(*model.Network) {
		return func(n *model.Network) {
			for i := range count {
				more = append(more, fmt.Sprintf("172.16.%d.0/24", i))
			}
			for _, to := range more {
				n.SetRoutes(append(n.Routes, model.NetworkRoute{To: prefix(to), Via: []netip.Addr{addr("10.0.0.2")}}))
			}
		}
	}
	nameServer := func(a string) func(*model.Network) {
		return func(n *model.Network) { n.DHCP.DNSServers = []netip.Addr{addr(a)} }
	}
	for name, c := range map[string]struct {
		change func(*model.Network)
		want   string
	}{
		"no settings":                   {change: routes(0)},
		"a default route":               {change: routes(0, "0.0.0.0/0")},
		"a name server":                 {change: nameServer("10.0.0.53")},
		"an IPv6 name server":           {change: nameServer("fd00::53")},
		"a name server without a route": {change: nameServer("10.9.0.53"), want: "no route to its name server"},
		"many routes":                   {change: routes(40), want: "from 172.16.25.0/24 on"},
		"many routes and a default":     {change: routes(40, "0.0.0.0/0")},
	} {
		n := &model.Network{Prefixes: []netip.Prefix{prefix("10.0.0.0/24")}, Gateway: model.Gateway{Addresses: []netip.Addr{addr("10.0.0.1")}}}
		c.change(n)
		got := undeliveredToGuest(n, &model.Endpoint{Addresses: []netip.Addr{addr("10.0.0.9")}})
		found := len(got) == 1 && strings.Contains(got[0].Cause, c.want)
		if (c.want == "" && len(got) > 0) || (c.want != "" && !found) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}
