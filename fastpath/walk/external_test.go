// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// Hosts X and Y are on the physical network.
var (
	macX        = packet.MAC{2, 0, 0, 0, 9, 1}
	ipX         = Addr("10.0.0.201")
	ip6X        = Addr("fd00:10::201")
	macY        = packet.MAC{2, 0, 0, 0, 9, 2}
	ipY         = Addr("10.0.0.202")
	ip6Y        = Addr("fd00:10::202")
	allNodesMAC = packet.MAC{0x33, 0x33, 0, 0, 0, 1}
)

// wire is a test setup in which this node has the external port of network red. That port connects red to a
// physical network.
type wire struct {
	scene
	port table.PortID
}

func newWire(t testing.TB) wire {
	x := wire{scene: newScene(t)}
	x.changeRed(func(n *model.Network) {
		n.External = model.External{Device: "eth1"}
		n.Learning.Enabled = true
		n.MTU = 1446
	})
	var err error
	x.port, err = x.NewPortID()
	x.Must(err)
	x.Must(x.SetPort(table.Port{ID: x.port, Name: "eth1", Network: Red, MTU: 1500, Packet: true, External: true}))
	return x
}

func (x wire) changeRed(change func(*model.Network)) {
	n := x.red()
	change(&n)
	x.Must(x.SetNetwork(n))
}

func (x wire) fromOutside(frame []byte) walk.Frame {
	s := x.Snapshot()
	return Run(x.T, s, s.Ports[x.port.Index()], x.w, Case{Frame: frame})
}

// fromPort is like that of scene. If picot copies the frame, it returns the first copy, which is that for the LAN.
func (x wire) fromPort(frame []byte) walk.Frame {
	f := x.scene.fromPort(frame)
	s := x.Snapshot()
	var copies []walk.Frame
	eachCopy(x.w, s, s.PortByID(x.PortA), 0, &f, func(c *walk.Frame) { copies = append(copies, *c) })
	return copies[0]
}

// where returns the drop reason of the frame f. If f is not dropped, it returns the destination of f.
func (x wire) where(f walk.Frame) string {
	to := "node"
	if f.Port != 0 {
		to = x.Snapshot().Ports[f.Port].Name
	}
	switch {
	case f.SendsError():
		return f.Reason.String() + ", ICMP"
	case f.Reason != walk.ReasonNone:
		return f.Reason.String()
	case f.Verdict == walk.Answered:
		return "answered"
	}
	return to
}

func (x wire) expect(f walk.Frame, want string) {
	x.T.Helper()
	if got := x.where(f); got != want {
		x.T.Errorf("got %q, want %q", got, want)
	}
}

// learned returns the addresses that were reported for learning since the last call. It leaves out the reports that
// cannot create a binding.
func (x wire) learned() (list []string) {
	for _, o := range x.w.Observations.Take() {
		if o.Class > arpnd.Weak {
			list = append(list, fmt.Sprint(o.IP, " ", o.MAC))
		}
	}
	return list
}

// request returns an ARP request or Neighbor Solicitation. If "from" is the zero address, the request is a probe for
// duplicate addresses.
func request(t testing.TB, src packet.MAC, from, target netip.Addr) []byte {
	switch {
	case target.Is4() && from.IsValid():
		return ARPFrame(t, packet.Broadcast, src, 1, from, target)
	case target.Is4():
		return ARPFrame(t, packet.Broadcast, src, 1, Addr("0.0.0.0"), target)
	}
	mc, group := Solicited(target)
	if from.IsValid() {
		return NSFrame(t, mc, src, from, group, target)
	}
	return ICMP6Frame(t, mc, src, Addr("::"), group, 135, append(make([]byte, 4), target.AsSlice()...))
}

// reply returns an ARP reply or Neighbor Advertisement for ip, with the source MAC src and the destination MAC dst.
func reply(t testing.TB, dst, src packet.MAC, ip netip.Addr) []byte {
	if ip.Is4() {
		return ARPFrame(t, dst, src, 2, ip, IPA)
	}
	return ICMP6Frame(t, dst, src, ip, IP6A, 136, slices.Concat([]byte{0x60, 0, 0, 0}, ip.AsSlice(), []byte{2, 1}, src[:]))
}

func announcement(t testing.TB, src packet.MAC, ip netip.Addr) []byte {
	if ip.Is4() {
		return ARPFrame(t, packet.Broadcast, src, 1, ip, ip)
	}
	return naFrame(t, src, ip, 0x20)
}

func datagram(t testing.TB, dst, src packet.MAC, from, to netip.Addr) []byte {
	return slices.Concat(dst[:], UDPFrom(t, src, from, to)[6:])
}

func withMACs(frame []byte, dst, src packet.MAC) []byte {
	return slices.Concat(dst[:], src[:], frame[12:])
}

type outsideFamily struct{ a, d, x, y, gateway, far netip.Addr }

func inBothFamilies(t *testing.T, test func(*testing.T, outsideFamily)) {
	t.Run("v4", func(t *testing.T) { test(t, outsideFamily{IPA, IPD, ipX, ipY, GatewayIP, Addr("192.0.2.1")}) })
	t.Run("v6", func(t *testing.T) { test(t, outsideFamily{IP6A, IP6D, ip6X, ip6Y, GatewayIP6, Addr("2001:db8:77::1")}) })
}

type wireCase struct {
	frame []byte
	want  string
}

func framesFromOutside(t testing.TB, f outsideFamily) map[string]wireCase {
	const foreign = "external_not_for_network"
	var none netip.Addr
	return map[string]wireCase{
		"to a local pod":         {datagram(t, MACA, macY, f.y, f.a), "a"},
		"to a remote pod":        {datagram(t, MACD, macX, f.x, f.d), foreign},
		"from a routed source":   {datagram(t, MACA, macX, f.far, f.a), "a"},
		"with a priority tag":    {Tagged(datagram(t, MACA, macX, f.x, f.a), 0), "a"},
		"of another VLAN":        {Tagged(datagram(t, MACA, macX, f.x, f.a), 5), foreign},
		"to an unknown host":     {datagram(t, macY, macX, f.x, f.y), foreign},
		"from a static MAC":      {datagram(t, MACA, MACD, f.y, f.a), "external_inside_source"},
		"from a learned MAC":     {datagram(t, MACA, MACDenied, f.y, f.a), "external_inside_source"},
		"routed from a member":   {datagram(t, MACA, macY, f.d, f.a), "a"},
		"claims a pod's address": {announcement(t, macY, f.d), "external_inside_source"},
		"a returning request":    {request(t, MACA, f.a, f.y), "external_inside_source"},
		"another node's request": {request(t, MACD, f.d, f.a), "external_not_flooded"},
		"another node's unicast": {datagram(t, macX, MACD, f.d, f.x), foreign},
		"asks for a local pod":   {request(t, macY, f.y, f.a), "a"},
		"asks for a remote pod":  {request(t, macY, f.y, f.d), foreign},
		"probes a pod's address": {request(t, macY, none, f.a), "answered"},
		"probes a free address":  {request(t, macY, none, f.y), foreign},
		"asks for another host":  {request(t, macY, f.y, f.x), foreign},
		"asks a pod by unicast":  {withMACs(request(t, macY, f.y, f.a), MACA, macY), "a"},
		"broadcast":              {datagram(t, packet.Broadcast, macX, f.x, f.a), "external_not_flooded"},
		"DHCP request":           {DHCPFrame(t, packet.Broadcast, macY, macY, Addr("0.0.0.0"), AllHosts, 67), "external_not_flooded"},
		"DHCP offer":             {DHCPFrame(t, packet.Broadcast, macX, MACA, ipX, AllHosts, 68), "external_not_flooded"},
		"unicast DHCP offer":     {DHCPFrame(t, MACA, macX, MACA, ipX, IPA, 68), "rogue_dhcp"},
		"advertisement":          {outsideRA(t, allNodesMAC), "external_not_flooded"},
		"unicast advertisement":  {outsideRA(t, MACA), "rogue_router"},
	}
}

func outsideRA(t testing.TB, dst packet.MAC) []byte {
	return ICMP6Frame(t, dst, macX, Addr("fe80::1"), Addr("ff02::1"), packet.ICMPv6RouterAdvert, []byte{64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0})
}

func TestFramesFromOutside(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for name, c := range framesFromOutside(t, f) {
			x := newWire(t)
			makeAllStrict(x.Node)
			if got := x.where(x.fromOutside(c.frame)); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
			if got := x.learned(); len(got) > 0 || len(punted(x.w)) > 0 {
				t.Errorf("%s: the frame reached the agent, and claims %v", name, got)
			}
		}
	})
}

func TestOnlyFramesOfLocalMembersGoOutside(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for name, c := range map[string]struct {
			frame []byte
			want  string
		}{
			"unknown MAC":       {datagram(t, macY, MACA, f.a, f.y), "eth1"},
			"unknown address":   {request(t, MACA, f.a, f.y), "eth1"},
			"probe":             {request(t, MACA, netip.Addr{}, f.y), "eth1"},
			"VLAN tag":          {Tagged(datagram(t, macX, MACA, f.a, f.x), 5), "external_vlan_tag"},
			"tagged request":    {Tagged(request(t, MACA, f.a, f.y), 5), "unanswered_unknown_address"},
			"to this locator":   {datagram(t, macX, MACA, IP6A, ownSID), "external_locator"},
			"to another one":    {datagram(t, macY, MACA, IP6A, Addr("2001:db8:0:2::1")), "external_locator"},
			"from a locator":    {datagram(t, macX, MACA, Addr("2001:db8:0:2::1"), Addr("2001:db8:ff::1")), "external_locator"},
			"broadcast":         {datagram(t, packet.Broadcast, MACA, f.a, f.y), "not_flooded_other"},
			"another's address": {announcement(t, MACA, f.d), "spoofed_ip"},
			"asks for a member": {request(t, MACA, f.a, f.d), "answered"},
			"to a member":       {datagram(t, MACD, MACA, f.a, f.d), "node"},
			"DHCP":              {discover(t), "answered"},
		} {
			x := newWire(t)
			local := x.where(x.fromPort(c.frame))
			remote := x.where(x.fromUplink(Outer(t, c.frame, nil, uint32(Red), 7)))
			if local != c.want || remote == "eth1" {
				t.Errorf("%s: got %q, want %q; from another node it gets %q", name, local, c.want, remote)
			}
		}
	})
}

func TestIsolationRulesApplyToTheOutside(t *testing.T) {
	x := newWire(t)
	x.changeRed(func(n *model.Network) {
		both := append(Apps("open"), model.IsolationPeer{Outside: true})
		n.Isolation.Rules = []model.IsolationRule{{From: both, To: both}}
	})
	x.expect(x.fromOutside(datagram(t, MACA, macX, ipX, IPA)), "segment_denied")
	x.expect(x.fromOutside(datagram(t, MACDeniedHere, macX, ipX, IPA)), "denied")
	x.expect(x.fromPort(datagram(t, macY, MACA, IPA, ipY)), "segment_denied")
	x.expect(x.fromPort(request(t, MACA, IPA, ipY)), "unanswered_unknown_address")
}

func TestARouterOutsideDoesNotLeadAroundTheIsolationRules(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		for app, want := range map[string]struct{ out, in string }{"open": {"eth1", "a"}, "other": {"segment_denied", "segment_denied"}} {
			x := newWire(t)
			x.Must(x.SetMember(Red, "node2", 7, Member(app)))
			outside := []model.IsolationPeer{{Outside: true}}
			x.changeRed(func(n *model.Network) {
				n.Isolation = model.Isolation{DefaultDeny: true, Rules: []model.IsolationRule{
					{From: Apps("open", "other"), To: outside},
					{From: outside, To: Apps("open", "other")},
					{From: Apps("open"), To: Apps("open")},
				}}
			})
			x.expect(x.fromPort(datagram(t, macX, MACA, f.a, f.d)), want.out)
			x.expect(x.fromOutside(datagram(t, MACA, macX, f.d, f.a)), want.in)
		}
	})
}

func TestAMemberItselfAnswersTheOutsideForALearnedAddress(t *testing.T) {
	inBothFamilies(t, func(t *testing.T, f outsideFamily) {
		x := newWire(t)
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: f.y, MAC: MACA}))
		x.expect(x.fromOutside(request(t, macX, f.x, f.y)), "a")
		x.expect(x.fromOutside(request(t, macX, netip.Addr{}, f.y)), "a")
	})
}

func TestRepliesToTheOutsideComeFromTheMembersMAC(t *testing.T) {
	x := newWire(t)
	x.changeRed(func(n *model.Network) { n.Gateway = model.Gateway{} })
	for name, frame := range map[string][]byte{
		"ARP":        request(t, macX, netip.Addr{}, IPA),
		"ND":         request(t, macX, netip.Addr{}, IP6A),
		"ICMP error": DontFragment(UDPFrame(MACA, macX, false, 1, 1490)),
	} {
		got := x.fromOutside(frame)
		if from := packet.MAC(got.Bytes()[6:]); got.Next != walk.Back || from != MACA {
			t.Errorf("%s: %s from %s", name, x.where(got), from)
		}
	}
}

func TestRequestsToTheOutsideAreRateLimited(t *testing.T) {
	x := newWire(t)
	ask := request(t, MACA, IPA, ipY)
	for range 1024 {
		x.expect(x.fromPort(ask), "eth1")
	}
	x.expect(x.fromPort(ask), "external_rate_limit")
}

func TestTheOutsideServesDHCPAndRouterAdvertisements(t *testing.T) {
	x := newWire(t)
	x.addServers()
	x.changePort(x.PortA, func(p *table.Port) { p.Guest.AutoconfigureIPv6 = true })
	for _, frame := range [][]byte{discover(t), solicit(t), toAllRouters(t)} {
		if _, to := x.recipients(frame); len(to) < 2 || to[0] != packet.MAC(frame) || !slices.Contains(to, MACD) {
			t.Errorf("%x went to %v, want the link and the servers inside", frame, to)
		}
	}
	x.expect(x.fromOutside(DHCPFrame(t, packet.Broadcast, macX, MACD, ipX, AllHosts, 68)), "external_not_flooded")
	x.expect(x.fromOutside(DHCPFrame(t, packet.Broadcast, macX, MACA, ipX, AllHosts, 68)), "a")
	x.expect(x.fromOutside(DHCPFrame(t, MACA, macX, MACA, ipX, IPA, 68)), "a")
	x.expect(x.fromOutside(DHCPFrame(t, packet.Broadcast, macX, macY, ipX, AllHosts, 68)), "external_not_flooded")
	for range 10 {
		x.expect(x.fromOutside(outsideRA(t, allNodesMAC)), "a")
	}
	x.expect(x.fromOutside(outsideRA(t, allNodesMAC)), "external_rate_limit")
	_, copied := x.w.NextCopy(x.Snapshot())
	x.expect(x.fromOutside(copied), "b")
}

func TestAWorkloadCannotGuessTheLinkLocalAddressOfAnOutsideHost(t *testing.T) {
	x := newWire(t)
	x.changePort(x.PortA, func(p *table.Port) { p.Security = model.SecurityMACAndIP })
	for ip, want := range map[netip.Addr]string{
		Addr("fe80::1"): "spoofed_ip", macY.LinkLocal().Addr(): "spoofed_ip", Addr("fe80::1c2d:3e4f:5a6b:7c8d"): "eth1",
	} {
		x.expect(x.fromPort(request(t, MACA, ip, ip6Y)), want)
	}
}

func TestTheExternalPortDoesNotAllocate(t *testing.T) {
	x := newWire(t)
	x.addServers()
	s, frames := x.Snapshot(), []walk.Frame{{}}
	buf := make([]byte, 4096)
	cases := framesFromOutside(t, outsideFamily{IP6A, IP6D, ip6X, ip6Y, GatewayIP6, Addr("2001:db8:77::1")})
	cases["announced"] = wireCase{frame: announcement(t, macY, ipY)}
	cases["asked"] = wireCase{frame: request(t, MACA, netip.Addr{}, ipY)}
	for name, c := range cases {
		if n := testing.AllocsPerRun(10, func() {
			x.w.Now += int64(5 * time.Second)
			for _, port := range []table.PortID{x.port, x.PortA} {
				frames[0] = walk.Frame{Buf: buf, Off: walk.Headroom, Len: copy(buf[walk.Headroom:], c.frame)}
				x.w.FromPort(s, &s.Ports[port.Index()], frames)
				if frames[0].Next == walk.Members {
					x.w.BeginGroup(s, &s.Ports[port.Index()], 0, &frames[0])
					for x.w.NextOfGroup(s, &frames[0]) {
					}
				}
			}
		}); n != 0 {
			t.Errorf("%s: %v allocations, want 0", name, n)
		}
	}
}
