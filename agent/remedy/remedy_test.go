// SPDX-License-Identifier: Apache-2.0

package remedy_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/agent/remedy"
	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// toGroup returns a frame from host A to a multicast or broadcast address.
func toGroup(t *testing.T, address string, proto layers.IPProtocol, payload ...byte) []byte {
	to, mac := Addr(address), packet.Broadcast
	if to.IsMulticast() {
		mac = group.MAC(packet.IPFromAddr(to))
	}
	data := gopacket.Payload(append(payload, make([]byte, 16-len(payload))...))
	if to.Is4() {
		return Serialize(t, Ether(mac, MACA, layers.EthernetTypeIPv4), IP4(IPA, to, proto), data)
	}
	return Serialize(t, Ether(mac, MACA, layers.EthernetTypeIPv6), IP6(IP6A, to, proto), data)
}

func udp(t *testing.T, address string, port uint16) []byte {
	return toGroup(t, address, layers.IPProtocolUDP, 0xc0, 0, byte(port>>8), byte(port), 0, 16)
}

func raw(to, from packet.MAC, rest ...byte) []byte {
	return slices.Concat(to[:], from[:], rest, make([]byte, 102))
}

func announcement(t *testing.T, address string) []byte {
	return ARPFrame(t, packet.Broadcast, MACA, 1, Addr(address), Addr(address))
}

type change func(*model.Network, *table.Port)

// explain returns the advice for a frame from port A. The port has the port security MACAndIP, unless c changes that
// setting.
func explain(t *testing.T, frame []byte, c change) (text string, trace walk.Trace) {
	n := FullNode(t)
	p := n.Snapshot().Ports[n.PortA.Index()]
	network := n.Snapshot().Networks[p.Net].Network
	p.Security = model.SecurityMACAndIP
	p.Member.Namespace = "shop"
	if c != nil {
		c(&network, &p)
	}
	n.Must(n.SetNetwork(network))
	n.Must(n.SetPort(p))
	if network.External.Enabled() {
		id, err := n.NewPortID()
		n.Must(err)
		n.Must(n.SetPort(table.Port{ID: id, Name: "eth1", Network: Red, MTU: 1500, Packet: true, External: true}))
	}
	n.Must(n.SetNeighbor(Red, table.NeighborEntry{IP: IPB, MAC: MACB, Static: true}))
	n.Must(n.SetNeighbor(Red, table.NeighborEntry{IP: Addr("10.0.0.99"), MAC: MACB, Static: true, Virtual: true}))
	s := n.Snapshot()
	port := s.PortByID(n.PortA)
	trace, err := walk.TracePort(s, port, walk.DefaultLimits(), frame)
	testkit.Must(t, err)
	for _, d := range trace.Dropped {
		if a, ok := remedy.For(s, port, d); ok {
			text += a.Reason + " " + a.Frames + ": " + a.Cause + "; " + a.Remedy
		}
	}
	return text, trace
}

func TestEachCauseNamesItsProtocolAndSetting(t *testing.T) {
	const multicast, annotation = "set spec.multicast: Groups in Network red", "picot.dev/virtual-addresses: red="
	const broadcasts = "set spec.multicast: GroupsAndBroadcasts in Network red"
	carries := func(n *model.Network, _ *table.Port) {
		n.Multicast.Enabled = true
	}
	excludes := func(n *model.Network, _ *table.Port) {
		n.Allocation.Exclude = []netip.Prefix{netip.MustParsePrefix("10.0.0.100/32")}
	}
	allNodes := group.MAC(packet.IPFromAddr(Addr("ff02::1")))
	vip6 := Addr("fd00:10::100")
	advertisement := ICMP6Frame(t, allNodes, MACA, MACA.LinkLocal().Addr(), Addr("ff02::1"), 134, make([]byte, 12))
	discovery := raw(packet.Broadcast, MACA, 0x88, 0x63)
	offer := DHCPFrame(t, packet.Broadcast, MACA, MACB, IPA, AllHosts, 68)
	for _, c := range []struct {
		frame          []byte
		change         change
		frames, remedy string
	}{
		{toGroup(t, "224.0.0.18", 112), nil, "MulticastDropped VRRP to 224.0.0.18", multicast},
		{toGroup(t, "224.0.0.18", layers.IPProtocolAH), nil, "MulticastDropped VRRP", multicast},
		{Tagged(toGroup(t, "ff02::12", 112), 7), nil, "MulticastDropped VRRP to ff02::12", multicast},
		{toGroup(t, "224.0.0.5", 89), nil, "MulticastDropped OSPF", multicast},
		{toGroup(t, "ff02::5", 89), nil, "MulticastDropped OSPF", multicast},
		{toGroup(t, "ff02::1", layers.IPProtocolICMPv6, 128), nil, "MulticastDropped ping to ff02::1", multicast},
		{toGroup(t, "239.1.1.1", 253), nil, "MulticastDropped IP protocol 253", multicast},
		{udp(t, "224.0.0.251", 5353), nil, "MulticastDropped mDNS", multicast},
		{udp(t, "ff02::1:3", 5355), nil, "MulticastDropped LLMNR", multicast},
		{udp(t, "239.255.255.250", 1900), nil, "MulticastDropped SSDP", multicast},
		{udp(t, "239.192.1.1", 5405), nil, "MulticastDropped corosync", multicast},
		{udp(t, "239.1.1.1", 5001), nil, "MulticastDropped UDP to 239.1.1.1 on port 5001", multicast},
		{udp(t, "10.0.0.255", 9), nil, "BroadcastDropped wake-on-LAN", broadcasts},
		{udp(t, "255.255.255.255", 694), carries, "BroadcastDropped UDP", broadcasts},
		{udp(t, "10.0.0.127", 7), carries, "BroadcastDropped wake-on-LAN", "send it to 255.255.255.255"},
		{raw(packet.Broadcast, MACA, 8, 0x42), carries, "BroadcastDropped wake-on-LAN", "without -b"},
		{discovery, nil, "BroadcastDropped PPPoE", multicast + "; and only if"},
		{discovery, carries, "BroadcastDropped PPPoE", `receiver; only if all members trust the namespace's workloads, put {namespaces: [shop], portSecurity: None}`},
		{discovery, func(_ *model.Network, p *table.Port) { p.Security = model.SecurityNone }, "BroadcastDropped PPPoE", "receiver; " + multicast},
		{raw(packet.MAC{1, 0x80, 0xc2, 0, 0, 0x15}, MACA, 0, 105, 0xfe, 0xfe, 3), carries, "BroadcastDropped IS-IS", `portSecurity: None`},
		{toGroup(t, "10.0.0.255", layers.IPProtocolICMPv4, 8), nil, "BroadcastDropped ping", broadcasts},
		{toGroup(t, "10.0.0.127", layers.IPProtocolICMPv4, 8), nil, "BroadcastDropped ping", "ping each host"},
		{announcement(t, "10.0.0.100"), nil, "PortSecurityDenied frames from 10.0.0.100", "address; give each pod"},
		{announcement(t, "10.0.0.99"), nil, "PortSecurityDenied frames from 10.0.0.99", annotation + "10.0.0.99"},
		{ICMP6Frame(t, allNodes, MACA, vip6, Addr("ff02::1"), 136, append([]byte{0x20, 0, 0, 0}, vip6.AsSlice()...)), nil,
			"PortSecurityDenied frames from fd00:10::100", annotation + "fd00:10::100"},
		{UDPFrom(t, MACA, Addr("10.0.0.100"), IPB), carries, "PortSecurityDenied frames from 10.0.0.100", annotation + "10.0.0.100"},
		{announcement(t, "10.0.0.100"), excludes, "PortSecurityDenied", "{namespaces: [shop], chooseAddress: Any} first in spec.grants"},
		{announcement(t, "10.0.0.100"), func(n *model.Network, _ *table.Port) {
			n.Grants = []model.Grant{{Namespaces: []string{"*"}, ChooseAddress: model.ChooseNone}}
		}, "PortSecurityDenied", "chooseAddress: Pool"},
		{announcement(t, "192.0.2.1"), nil, "PortSecurityDenied", "add the subnet of 192.0.2.1 to spec.prefixes"},
		{announcement(t, IPB.String()), nil, "PortSecurityDenied", "use a free address"},
		{raw(MACB, packet.MAC{0, 0, 0x5e, 0, 1, 51}, 0x88, 0xb5), nil, "PortSecurityDenied frames from the virtual MAC", "remove use_vmac"},
		{ARPFrame(t, packet.Broadcast, MACUnknown, 1, IPA, IPB), nil, "PortSecurityDenied frames from another MAC", "portSecurity: None"},
		{ARPFrame(t, packet.Broadcast, MACB, 1, IPA, IPB), nil, "PortSecurityDenied frames from another MAC", "fail_over_mac=active"},
		{raw(MACB, MACA, 0x88, 0x47), nil, "PortSecurityDenied MPLS", "portSecurity: MAC}"},
		{Tagged(raw(MACB, MACA, 8, 0x42), 0, 0, 0), nil, "PortSecurityDenied a frame with a third VLAN tag", `portSecurity: None`},
		{advertisement, nil, "PortSecurityDenied a Router", "roles: [Router]} first in spec.grants of Network red, and set spec.dhcp.routerAdvertisements: Network"},
		{advertisement, func(_ *model.Network, p *table.Port) { p.Roles = model.RoleRouter }, "PortSecurityDenied a Router", "members, set spec.dhcp.routerAdvertisements"},
		{offer, nil, "PortSecurityDenied a DHCP answer", "roles: [DHCPServer]"},
		{offer, func(_ *model.Network, p *table.Port) { p.Roles = model.RoleDHCPServer }, "PortSecurityDenied a DHCP answer", "members, set spec.dhcp.server: Network"},
	} {
		if got, trace := explain(t, c.frame, c.change); !strings.HasPrefix(got, c.frames) || !strings.Contains(got, c.remedy) {
			t.Errorf("%s gets %q, want %q with %q", trace.Reason, got, c.frames, c.remedy)
		}
	}
}

func TestTaggedFramesForTheLANAdviseANetworkForEachVLAN(t *testing.T) {
	withoutLAN := func(n *model.Network, p *table.Port) {
		n.DHCP.ServerInNetwork = true
		p.Security = model.SecurityMAC
	}
	onLAN := func(n *model.Network, p *table.Port) {
		withoutLAN(n, p)
		n.External.Device = "eth1"
	}
	host6 := Addr("fd00:10::201")
	solicitedMAC, solicited := Solicited(host6)
	for name, c := range map[string]struct {
		frame   []byte
		advised bool
	}{
		"ARP request":              {ARPFrame(t, packet.Broadcast, MACA, 1, Addr("192.0.2.2"), Addr("192.0.2.1")), true},
		"Neighbor Solicitation":    {NSFrame(t, solicitedMAC, MACA, IP6A, solicited, host6), true},
		"DHCP request":             {DHCPFrame(t, packet.Broadcast, MACA, MACA, Addr("0.0.0.0"), AllHosts, 67), true},
		"unicast":                  {raw(MACUnknown, MACA, 0x88, 0xb5), true},
		"unicast to a member":      {raw(MACB, MACA, 0x88, 0xb5), false},
		"ARP request for a member": {ARPFrame(t, packet.Broadcast, MACA, 1, IPA, IPB), false},
	} {
		got, trace := explain(t, Tagged(c.frame, 7), onLAN)
		if strings.Contains(got, "a Network for each VLAN") != c.advised {
			t.Errorf("%s: %s gets %q, want advice: %t", name, trace.Reason, got, c.advised)
		}
		if got, _ := explain(t, Tagged(c.frame, 7), withoutLAN); got != "" && !strings.HasPrefix(got, "BroadcastDropped a DHCP request") {
			t.Errorf("%s without a LAN: unexpected advice %q", name, got)
		}
		if got, _ := explain(t, c.frame, onLAN); got != "" {
			t.Errorf("%s without a tag: unexpected advice %q", name, got)
		}
	}
}

func TestAnIdleKernelsFramesGetNoAdvice(t *testing.T) {
	solicitedMAC, solicited := Solicited(Addr("fd00:10::100"))
	frames := map[string][]byte{
		"own address":                 announcement(t, IPA.String()),
		"link-local address":          announcement(t, "169.254.3.4"),
		"ARP probe":                   ARPFrame(t, packet.Broadcast, MACA, 1, Addr("0.0.0.0"), Addr("10.0.0.100")),
		"duplicate address detection": ICMP6Frame(t, solicitedMAC, MACA, Addr("::"), solicited, 135, append(make([]byte, 4), Addr("fd00:10::100").AsSlice()...)),
		"IGMP":                        toGroup(t, "224.0.0.22", layers.IPProtocolIGMP, 0x22),
		"MLD":                         toGroup(t, "ff02::16", layers.IPProtocolICMPv6, 143),
		"ICMP Router Solicitation":    toGroup(t, "224.0.0.2", layers.IPProtocolICMPv4, 10),
		"multicast router discovery":  toGroup(t, "ff02::2", layers.IPProtocolICMPv6, 152),
		"LLDP":                        raw(packet.MAC{1, 0x80, 0xc2, 0, 0, 0xe}, MACA, 0x88, 0xcc),
		"LLTD":                        raw(packet.Broadcast, MACA, 0x88, 0xd9),
		"KubeVirt's DHCP server":      DHCPFrame(t, packet.Broadcast, MACUnknown, MACA, Addr("169.254.75.10"), AllHosts, 68),
	}
	for name, frame := range frames {
		for _, level := range []model.PortSecurity{model.SecurityNone, model.SecurityMAC, model.SecurityMACAndIP} {
			for _, enabled := range []bool{false, true} {
				if _, trace := explain(t, frame, func(n *model.Network, p *table.Port) {
					n.Multicast.Enabled = enabled
					p.Security = level
				}); len(trace.Dropped) > 0 {
					t.Errorf("%s with port security %s, multicast %t: unexpected drop report %+v", name, level, enabled, trace.Dropped)
				}
			}
		}
	}
}

func TestPortSecurityPassesUnicastWakeOnLAN(t *testing.T) {
	for to, want := range map[packet.MAC]walk.Verdict{MACB: walk.Local, MACD: walk.Remote} {
		if _, trace := explain(t, raw(to, MACA, 8, 0x42), nil); trace.Verdict != want {
			t.Errorf("to %s: %s %s, want %s", to, trace.Verdict, trace.Reason, want)
		}
		if _, trace := explain(t, raw(to, MACUnknown, 8, 0x42), nil); trace.Reason != walk.ReasonSpoofedMAC {
			t.Errorf("to %s from another MAC: got %s %s, want a drop for a spoofed MAC", to, trace.Verdict, trace.Reason)
		}
	}
}

// The report of dropped frames includes a frame that was sent only once, even while picot drops many frames of other
// programs.
func TestBusyProgramsHideNoSingleFrame(t *testing.T) {
	n, w := FullNode(t), walk.New(16, walk.DefaultLimits())
	s := n.Snapshot()
	send := func(frame []byte) { Run(t, s, s.Ports[n.PortA.Index()], w, Case{Frame: frame}) }
	for second := range 200 {
		w.Now += 1e9
		for _, port := range []uint16{123, 520, 1900, 1985, 3702, 5353, 5355, 5405, 6696, uint16(20000 + second)} {
			send(udp(t, "239.1.1.1", port))
			send(udp(t, "ff05::7", port))
		}
		if got := w.DroppedFlows.Take(); len(got) != 10 && second == 0 {
			t.Fatalf("%d reports for 10 causes, want 10: %+v", len(got), got)
		}
		if second%7 == 0 {
			send(udp(t, "10.0.0.255", uint16(1000+second)))
			if got := w.DroppedFlows.Take(); len(got) != 1 {
				t.Fatalf("after %d seconds, want one report for a single frame, got %+v", second, got)
			}
		}
	}
	frame := udp(t, "239.1.1.1", 5353)
	frames := make([]walk.Frame, 1)
	if allocs := testing.AllocsPerRun(100, func() {
		frames[0] = walk.Frame{Buf: frame, Len: len(frame)}
		w.FromPort(s, &s.Ports[n.PortA.Index()], frames)
	}); allocs != 0 {
		t.Errorf("%v allocations for a dropped frame", allocs)
	}
}

func TestACarriedGroupReportsIsolationAndItsRateLimit(t *testing.T) {
	n, w := FullNode(t), walk.New(16, walk.DefaultLimits())
	network := n.Snapshot().Networks[n.Snapshot().PortByID(n.PortA).Net].Network
	network.Multicast.Enabled = true
	network.Isolation = model.Isolation{DefaultDeny: true}
	n.Must(n.SetNetwork(network))
	s := n.Snapshot()
	p, frame := s.PortByID(n.PortA), udp(t, "ff02::1", 5001)
	trace, err := walk.TracePort(s, p, walk.DefaultLimits(), frame)
	if err != nil || len(trace.Dropped) != 1 || trace.Dropped[0].Reason != walk.ReasonGroupIsolated {
		t.Errorf("%s is reported as %+v (%v)", trace.Reason, trace.Dropped, err)
	}
	for range 1000 {
		w.FromPort(s, p, []walk.Frame{{Buf: frame, Len: len(frame)}})
	}
	if got := w.DroppedFlows.Take(); len(got) != 1 || got[0].Cause != walk.CauseGroupRate {
		t.Errorf("a flood is reported as %+v", got)
	}
}

func TestDroppedHeartbeatsHaveTheirOwnAdvice(t *testing.T) {
	n, w := FullNode(t), walk.New(16, walk.DefaultLimits())
	network := n.Snapshot().Networks[n.Snapshot().PortByID(n.PortA).Net].Network
	network.Multicast.Enabled = true
	n.Must(n.SetNetwork(network))
	s := n.Snapshot()
	p, frame := s.PortByID(n.PortA), udp(t, "ff02::66", 2029)
	for range 3000 {
		w.FromPort(s, p, []walk.Frame{{Buf: frame, Len: len(frame)}})
	}
	got := w.DroppedFlows.Take()
	if len(got) != 1 {
		t.Fatalf("a flood is reported as %+v", got)
	}
	if a, ok := remedy.For(s, p, got[0]); !ok || !strings.HasPrefix(a.Frames, "HSRP") || !strings.Contains(a.Cause, "heartbeats") {
		t.Errorf("the advice is %+v", a)
	}
}
