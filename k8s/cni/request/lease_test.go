// SPDX-License-Identifier: Apache-2.0

package request

import (
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// A guest with the binding bridge and an IPv4 address has exactly one DHCP server, in each kind of Network.
func TestKubeVirtsServerAnswersOnlyIfNoOtherDoes(t *testing.T) {
	address := netip.MustParsePrefix("10.0.0.9/24")
	prefixes := []netip.Prefix{address.Masked()}
	ownServer := model.DHCP{ServerInNetwork: true}
	for name, c := range map[string]struct {
		network model.Network
		onEth0  bool // KubeVirt's server answers if the interface is eth0
	}{
		"no settings":                     {network: model.Network{Prefixes: prefixes}},
		"an IPv4 name server":             {network: model.Network{Prefixes: prefixes, DHCP: model.DHCP{DNSServers: []netip.Addr{netip.MustParseAddr("10.0.0.53")}}}},
		"an IPv6 name server":             {network: model.Network{Prefixes: prefixes, DHCP: model.DHCP{DNSServers: []netip.Addr{netip.MustParseAddr("fd00::53")}}}},
		"its own server":                  {network: model.Network{Prefixes: prefixes, DHCP: ownServer}},
		"its own server, and no prefixes": {network: model.Network{DHCP: ownServer}},
		"no prefixes":                     {onEth0: true},
	} {
		for _, ifname := range []string{"eth0", "net1"} {
			for _, bridge := range []bool{true, false} {
				a := &cniapi.Attachment{Interface: ifname, Addresses: []netip.Prefix{address}}
				instance := &multus.VM{Interfaces: []multus.VMInterface{{Alias: ifname, Bridge: bridge}}}
				PrepareLauncher(a, &c.network, &model.Endpoint{Addresses: []netip.Addr{address.Addr()}}, instance)
				starts := bridge && slices.Contains(a.Addresses, address)
				if a.BlockPodDHCP && !starts { // the binding masquerade, for one, needs KubeVirt's server
					t.Errorf("%s, %s, bridge %t: the requests are blocked without need", name, ifname, bridge)
				}
				want := bridge && c.onEth0 && ifname == "eth0"
				if answers := starts && !a.BlockPodDHCP; answers != want {
					t.Errorf("%s, %s, bridge %t: KubeVirt's server answers: %t, want %t", name, ifname, bridge, answers, want)
				}
				if ifname == "eth0" && len(a.Addresses) == 0 {
					t.Errorf("%s, bridge %t: eth0 has no address", name, bridge)
				}
			}
		}
	}
}
