// SPDX-License-Identifier: Apache-2.0

package remedy_test

import (
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func all(changes ...change) change {
	return func(n *model.Network, p *table.Port) {
		for _, c := range changes {
			c(n, p)
		}
	}
}

func prefixes(list ...string) change {
	return func(n *model.Network, _ *table.Port) {
		n.Gateway = model.Gateway{}
		n.Prefixes = nil
		for _, p := range list {
			n.Prefixes = append(n.Prefixes, netip.MustParsePrefix(p))
		}
	}
}

func noAddresses(_ *model.Network, p *table.Port)   { p.Addresses = nil }
func autoconfigure(_ *model.Network, p *table.Port) { p.Guest.AutoconfigureIPv6 = true }
func noSecurity(_ *model.Network, p *table.Port)    { p.Security = model.SecurityNone }
func isVM(_ *model.Network, p *table.Port)          { p.Migratable = true }
func isServer(_ *model.Network, p *table.Port)      { p.Roles = model.RoleDHCPServer }
func relays(n *model.Network, _ *table.Port)        { n.DHCP.ServerInNetwork = true }
func hasLAN(n *model.Network, _ *table.Port)        { n.External.Device = "eth1" }

func carriesBroadcasts(n *model.Network, _ *table.Port) {
	n.Multicast.Enabled = true
	n.Multicast.Broadcasts = true
}

func grantsServer(n *model.Network, _ *table.Port) {
	n.Grants = []model.Grant{{Namespaces: []string{"infra"}, Roles: model.RoleDHCPServer}}
}

func discover(t *testing.T, from packet.MAC) []byte {
	return DHCPFrame(t, packet.Broadcast, from, from, Addr("0.0.0.0"), AllHosts, 67)
}

// dhcp6 returns a DHCPv6 message of the given type from the link-local address of host A.
func dhcp6(t *testing.T, kind byte) []byte {
	const source, message = 22, 62 // offsets in the frame
	frame := udp(t, "ff02::1:2", 547)
	copy(frame[source:], MACA.LinkLocal().Addr().AsSlice())
	frame[message] = kind
	return frame
}

func TestUnansweredDHCPRequestNamesTheMissingSettings(t *testing.T) {
	const relay, grant = "set spec.dhcp.server: Network in Network red", "roles: [DHCPServer]"
	v4, v6 := discover(t, MACA), dhcp6(t, 1)
	plain := all(prefixes(), noAddresses)
	for name, c := range map[string]struct {
		frame       []byte
		change      change
		names, omit string
	}{
		"no prefixes":                  {v4, plain, relay + "; and add {namespaces: [NAMESPACE], " + grant, "LAN"},
		"no prefixes, picot's server":  {v4, plain, "add an IPv4 prefix to spec.prefixes", "spec.addresses"},
		"no prefixes, DHCPv6":          {v6, all(plain, autoconfigure), grant, "IPv4"},
		"no prefixes, but an address":  {v4, prefixes(), relay, "LAN"},
		"a VM's requested address":     {v4, all(prefixes(), isVM), "add an IPv4 prefix to spec.prefixes", "LAN"},
		"port security MACAndIP":       {v4, plain, "spec.portSecurity: MAC", "LAN"},
		"port security None":           {v4, all(plain, noSecurity), relay, "portSecurity"},
		"broadcasts are carried":       {v4, all(plain, carriesBroadcasts), relay, "spec.multicast"},
		"groups are carried":           {v6, all(plain, carriesBroadcasts), relay, "spec.multicast"},
		"only the grant":               {v4, all(plain, grantsServer), relay, grant},
		"no grant":                     {v4, relays, grant, relay},
		"no grant, DHCPv6":             {v6, relays, grant, relay},
		"the grant selects nobody":     {v4, all(relays, grantsServer), "start the server", "infra"},
		"a LAN without the relay":      {v4, all(plain, hasLAN), relay, grant},
		"prefixes, no address":         {v4, noAddresses, "spec.addresses", "spec.prefixes"},
		"prefixes, no IPv6 address":    {v6, all(noAddresses, autoconfigure), relay, "autoconfigure"},
		"no autoconfiguration":         {v6, nil, "picot.dev/autoconfigure-ipv6", "spec.prefixes"},
		"a client behind the endpoint": {discover(t, MACUnknown), noSecurity, "only to the MAC in the endpoint's spec.mac", "spec.prefixes"},
	} {
		got, trace := explain(t, c.frame, c.change)
		if !strings.HasPrefix(got, "BroadcastDropped a DHCP") || !strings.Contains(got, c.names) || strings.Contains(got, c.omit) {
			t.Errorf("%s: %s gets %q, want %q without %q", name, trace.Reason, got, c.names, c.omit)
		}
	}
}

func TestDHCPRequestInACorrectNetworkGetsNoAdvice(t *testing.T) {
	v4, v6 := discover(t, MACA), dhcp6(t, 1)
	for name, c := range map[string]struct {
		frame  []byte
		change change
	}{
		"picot's server":                   {v4, nil},
		"picot's DHCPv6 server":            {v6, autoconfigure},
		"an Information-request":           {dhcp6(t, 11), all(noAddresses, autoconfigure)},
		"the LAN's server":                 {v4, all(prefixes(), noAddresses, hasLAN, relays)},
		"the LAN's DHCPv6 server":          {v6, all(prefixes(), noAddresses, hasLAN, relays)},
		"DHCPv6 in an IPv4 Network":        {v6, all(prefixes("10.0.0.0/24"), autoconfigure)},
		"DHCP in an IPv6 Network":          {v4, all(prefixes("fd00:10::/64"), noAddresses)},
		"the only server is also a client": {v4, all(relays, isServer)},
	} {
		if got, trace := explain(t, c.frame, c.change); got != "" {
			t.Errorf("%s: %s gets %q, want no advice", name, trace.Reason, got)
		}
	}
}

func TestDHCPServerThatIsolationHidesIsExplained(t *testing.T) {
	for _, isolated := range []bool{false, true} {
		n := FullNode(t)
		network := n.Snapshot().Networks[n.Snapshot().PortByID(n.PortA).Net].Network
		network.DHCP.ServerInNetwork = true
		network.Isolation.DefaultDeny = isolated
		n.Must(n.SetNetwork(network))
		s := n.Snapshot()
		p := s.PortByID(n.PortA)
		s.Networks[p.Net].Recipients.DHCPServers = []packet.MAC{MACB}
		a, advised := remedy.For(s, p, walk.DroppedFlow{Cause: walk.CauseNoDHCP, MAC: MACA})
		if advised != isolated || strings.Contains(a.Remedy, "spec.isolation") != isolated {
			t.Errorf("with isolation %t, the advice is %+v (%t)", isolated, a, advised)
		}
	}
}
