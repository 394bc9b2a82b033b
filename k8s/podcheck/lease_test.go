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
	cniapi "picot.dev/picot/k8s/cni/api"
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
		before, after func(*model.Network) // these functions change the Network before and after the pod starts
		want          string
	}{
		"no settings":                    {},
		"a default route":                {before: routes(0, "0.0.0.0/0")},
		"the VM's own name server":       {before: nameServer("10.0.0.53")},
		"an IPv6 name server":            {before: nameServer("fd00::53")},
		"another name server":            {before: nameServer("10.0.0.54"), after: routes(1)},
		"a later name server":            {after: nameServer("10.0.0.54"), want: "pod's name servers"},
		"a later route":                  {after: routes(1), want: "from the start of the pod"},
		"a later server":                 {after: func(n *model.Network) { n.DHCP.ServerInNetwork = true }, want: "competes"},
		"many routes":                    {before: routes(40), want: "from 172.16.25.0/24 on"},
		"many routes and a default":      {before: routes(40, "0.0.0.0/0")},
		"many routes after a split":      {before: routes(20, "10.0.0.0/8"), want: "has no room"},
		"a gateway in the second prefix": {before: func(n *model.Network) { n.Gateway.Addresses[0] = addr("10.0.1.1") }, want: "before the route to its next hop"},
	} {
		n := &model.Network{Prefixes: []netip.Prefix{prefix("10.0.0.0/24")}, Gateway: model.Gateway{Addresses: []netip.Addr{addr("10.0.0.1")}}}
		if strings.Contains(name, "second prefix") {
			n.Prefixes = append(n.Prefixes, prefix("10.0.1.0/24"))
		}
		e := &model.Endpoint{Addresses: []netip.Addr{addr("10.0.0.9")}}
		instance := recordedInstance(t, "bridge.yaml")
		instance.DNS.Nameservers = []string{"10.0.0.53"}
		if c.before != nil {
			c.before(n)
		}
		lease := request.PrepareLauncher(&cniapi.Attachment{Interface: "net1"}, n, e, instance)
		if c.after != nil {
			c.after(n)
		}
		got := append(undeliveredToGuest(n, e), disagreements(lease, n, e)...)
		found := len(got) == 1 && strings.Contains(got[0].cause, c.want)
		if (c.want == "" && len(got) > 0) || (c.want != "" && !found) {
			t.Errorf("%s: got %v, want %q", name, got, c.want)
		}
	}
}

func TestKubeVirtsServerIsBlockedOnlyIfTheGuestGetsOtherNameServers(t *testing.T) {
	for server, want := range map[string]bool{"": false, "fd00::53": false, "10.0.0.53": true} {
		n := &model.Network{Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
		if server != "" {
			n.DHCP.DNSServers = []netip.Addr{netip.MustParseAddr(server)}
		}
		a := &cniapi.Attachment{Interface: "net1"}
		instance := recordedInstance(t, "bridge.yaml")
		instance.DNS.Nameservers = nil
		request.PrepareLauncher(a, n, &model.Endpoint{Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.9")}}, instance)
		if a.BlockPodDHCP != want {
			t.Errorf("with the name server %q, BlockPodDHCP is %t", server, a.BlockPodDHCP)
		}
	}
}
