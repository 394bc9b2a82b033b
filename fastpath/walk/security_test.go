// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// levels lists all levels of port security, and secured lists all levels except None.
var (
	levels = []struct {
		name  string
		level model.PortSecurity
	}{{"None", model.SecurityNone}, {"MAC", model.SecurityMAC}, {"MACAndIP", model.SecurityMACAndIP}}
	secured = levels[1:]
)

// claims returns frames from host A to dst that use addresses of host B as their own.
func claims(t testing.TB, dst packet.MAC) map[string][]byte {
	na := append([]byte{0x20, 0, 0, 0}, IP6B.AsSlice()...)
	na = append(append(na, 2, 1), MACA[:]...)
	return map[string][]byte{
		"IPv4": Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv4), IP4(IPB, IPD, 253)),
		"IPv6": Serialize(t, Ether(dst, MACA, layers.EthernetTypeIPv6), IP6(IP6B, IP6D, 253)),
		"ARP":  ARPFrame(t, dst, MACA, 2, IPB, IPD),
		"NA":   ICMP6Frame(t, dst, MACA, Addr("fe80::ff:fe00:a"), IP6D, 136, na),
	}
}

// behind returns the frame with the given bytes inserted between the source MAC and the EtherType.
func behind(frame []byte, header ...byte) []byte {
	return append(append(append([]byte{}, frame[:12]...), header...), frame[12:]...)
}

// snap converts an Ethernet II frame into an 802.2 SNAP frame (RFC 1042).
func snap(frame []byte) []byte {
	length := binary.BigEndian.AppendUint16(nil, uint16(len(frame)-12+6))
	return behind(frame, append(length, 0xaa, 0xaa, 3, 0, 0, 0)...)
}

// If port security cannot parse a frame's encapsulation, it drops the frame, because a receiver might unwrap the frame.
// Linux strips any number of VLAN tags with ID 0, and other systems accept 802.2 SNAP (CVE-2021-27853). Level MACAndIP
// drops every unknown encapsulation. Level MAC drops only the encapsulations that are marked in the test cases below.
func TestPortSecurityDropsWhatItCannotRead(t *testing.T) {
	vlan, service := []byte{0x81, 0, 0, 0}, []byte{0x88, 0xa8, 0, 0}
	tags := func(all ...[]byte) func([]byte) []byte {
		return func(f []byte) []byte {
			for i := range all {
				f = behind(f, all[len(all)-1-i]...)
			}
			return f
		}
	}
	n := NewNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, e := range []struct {
		name    string
		wrap    func([]byte) []byte
		macAlso bool
	}{
		{"three tags", tags(vlan, vlan, vlan), true},
		{"seven tags", tags(vlan, vlan, vlan, vlan, vlan, vlan, vlan), true},
		{"three service tags", tags(service, service, service), true},
		{"service tag last", tags(vlan, vlan, service), true},
		{"SNAP", snap, true},
		{"tag and SNAP", func(f []byte) []byte { return behind(snap(f), vlan...) }, true},
		{"two tags and SNAP", func(f []byte) []byte { return behind(snap(f), append(vlan, vlan...)...) }, true},
		{"MPLS", func(f []byte) []byte { return append(behind(f[:12], 0x88, 0x47, 0, 0, 1, 64), f[14:]...) }, false},
		{"pre-standard QinQ", tags([]byte{0x91, 0, 0, 0}), false},
		{"Cisco tag", tags([]byte{0x89, 9, 1, 1, 0, 1, 0, 0}), false},
		{"PPPoE", tags([]byte{0x88, 0x64, 0x11, 0, 0, 1, 0, 50}), false},
		{"transparent Ethernet", func(f []byte) []byte { return append(behind(f[:12], 0x65, 0x58), f...) }, false},
	} {
		for _, level := range secured {
			for _, dst := range []packet.MAC{MACB, MACD} {
				for name, frame := range claims(t, dst) {
					c := Case{Frame: e.wrap(frame), Change: func(p *table.Port) { p.Security = level.level }}
					f := Run(t, s, s.Ports[n.PortA.Index()], w, c)
					want := walk.ReasonNone
					if e.macAlso || level.level == model.SecurityMACAndIP {
						want = walk.ReasonUnsupportedEncap
					}
					if f.Reason != want {
						t.Errorf("%s, %s, %s to %v: %v %v, want reason %v", level.name, e.name, name, dst, f.Verdict, f.Reason, want)
					}
				}
			}
		}
	}
}

// Port security also checks the addresses behind VLAN tags and IPv6 extension headers, because a receiver reads these
// addresses.
func TestPortSecurityReadsThroughTagsAndExtensionHeaders(t *testing.T) {
	option := []byte{0, 0, 1, 4, 0, 0, 0, 0} // a padding-only options header; extend sets its Next Header field
	extend := func(f []byte, kind byte, header []byte) []byte {
		h := append([]byte{}, header...)
		h[0] = f[20]
		out := append(append(append([]byte{}, f[:54]...), h...), f[54:]...)
		out[20] = kind
		binary.BigEndian.PutUint16(out[18:], uint16(len(out)-54))
		return out
	}
	n := NewNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	check := func(what string, frame []byte, want ...walk.DropReason) {
		t.Helper()
		for _, tags := range [][]uint16{nil, {0}, {0, 0}, {7, 9}} {
			c := Case{Frame: Tagged(frame, tags...), Change: func(p *table.Port) { p.Security = model.SecurityMACAndIP }}
			f := Run(t, s, s.Ports[n.PortA.Index()], w, c)
			ok := false
			for _, r := range want {
				ok = ok || f.Reason == r
			}
			if !ok {
				t.Errorf("%s behind tags %v: %v %v, want %v", what, tags, f.Verdict, f.Reason, want)
			}
		}
	}
	fragment := walk.ReasonNDFragment
	for _, dst := range []packet.MAC{MACB, MACD} {
		frames := claims(t, dst)
		for name, frame := range frames {
			check(name, frame, walk.ReasonSpoofedIP)
		}
		for _, name := range []string{"IPv6", "NA"} {
			f := frames[name]
			check(name+", hop-by-hop", extend(f, 0, option), walk.ReasonSpoofedIP)
			check(name+", destination options", extend(f, 60, option), walk.ReasonSpoofedIP)
			check(name+", both", extend(extend(f, 60, option), 0, option), walk.ReasonSpoofedIP)
			check(name+", routing", extend(f, 43, []byte{0, 0, 4, 0, 0, 0, 0, 0}), walk.ReasonSpoofedIP)
			check(name+", cut", extend(f, 60, []byte{0, 200, 1, 4, 0, 0, 0, 0}), walk.ReasonMalformed)
			check(name+", atomic fragment", extend(f, 44, []byte{0, 0, 0, 0, 0, 0, 0, 1}), walk.ReasonSpoofedIP, fragment)
			check(name+", first fragment", extend(f, 44, []byte{0, 0, 0, 1, 0, 0, 0, 1}), walk.ReasonSpoofedIP, fragment)
			check(name+", options in a fragment", extend(extend(f, 60, option), 44, []byte{0, 0, 0, 1, 0, 0, 0, 1}), walk.ReasonSpoofedIP, fragment)
			deep := f
			for range 9 {
				deep = extend(deep, 60, option)
			}
			check(name+", nine extension headers", deep, walk.ReasonMalformed)
		}
		// A first fragment that ends before its last header is always dropped (RFC 7112).
		na := frames["NA"]
		short := extend(extend(na, 60, []byte{0, 3, 1, 28, 0, 0, 0, 0}), 44, []byte{0, 0, 0, 1, 0, 0, 0, 1})[:54+8+8]
		binary.BigEndian.PutUint16(short[18:], 16)
		check("NA in the second fragment", short, walk.ReasonMalformed)
	}
}

// picot answers an ARP probe or DAD solicitation on behalf of the address's owner, even if the probe is unicast. picot
// must not forward the probe: a host that is probing for the same address would give the address up.
func TestUnicastProbesAreAnsweredForTheOwner(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	none4, none6 := netip.IPv4Unspecified(), netip.IPv6Unspecified()
	for _, level := range levels {
		for _, victim := range []struct {
			mac packet.MAC
			v4  netip.Addr
			v6  netip.Addr
		}{{MACB, IPB, IP6B}, {MACD, IPD, IP6D}, {MACB, Addr("10.0.0.99"), Addr("fd00:10::99")}} {
			_, group := Solicited(victim.v6)
			for name, frame := range map[string][]byte{
				"ARP probe": ARPFrame(t, victim.mac, MACA, 1, none4, victim.v4),
				"DAD NS":    NSFrame(t, victim.mac, MACA, none6, group, victim.v6),
			} {
				for _, tags := range [][]uint16{nil, {0}, {0, 0}} {
					c := Case{Frame: Tagged(frame, tags...), Change: func(p *table.Port) { p.Security = level.level }}
					f := Run(t, s, s.Ports[n.PortA.Index()], w, c)
					want, reason := walk.Answered, walk.ReasonNone
					if victim.v4 == Addr("10.0.0.99") {
						want, reason = walk.Consumed, walk.ReasonUnansweredFree
					}
					if f.Verdict != want || f.Reason != reason {
						t.Errorf("%s, %s for %v, tags %v: %v %v, want %v %v", level.name, name, victim.v4, tags, f.Verdict, f.Reason, want, reason)
					}
				}
			}
		}
	}
	// Only an ARP request may have the sender address 0.0.0.0. Any other ARP message with that address counts as
	// spoofed.
	for _, op := range []uint16{2, 9} {
		c := Case{Frame: ARPFrame(t, MACB, MACA, op, none4, IPB), Change: func(p *table.Port) { p.Security = model.SecurityMACAndIP }}
		if f := Run(t, s, s.Ports[n.PortA.Index()], w, c); f.Reason != walk.ReasonSpoofedIP {
			t.Errorf("ARP operation %d from 0.0.0.0: got %v %v, want a drop as spoofed", op, f.Verdict, f.Reason)
		}
	}
}

// dhcpFrames returns frames that a DHCP server or relay sends to a client.
func dhcpFrames(t testing.TB, dst packet.MAC, to4, to6 netip.Addr) map[string][]byte {
	return map[string][]byte{
		"DHCP": UDPTo(t, dst, to4, 68), "DHCP to all": UDPTo(t, dst, Addr("255.255.255.255"), 68), "DHCPv6": UDPTo(t, dst, to6, 546),
	}
}

// wrapped returns variants of a frame: unchanged, with one and with two VLAN tags, and for IPv6 with an extension
// header.
func wrapped(frame []byte) [][]byte {
	all := [][]byte{frame}
	if frame[12] == 0x86 {
		ext := append(append(append([]byte{}, frame[:54]...), frame[20], 0, 1, 4, 0, 0, 0, 0), frame[54:]...)
		ext[20] = packet.ProtoDestOpts
		binary.BigEndian.PutUint16(ext[18:], uint16(len(ext)-54))
		all = append(all, ext)
	}
	for _, f := range all {
		all = append(all, Tagged(f, 0), Tagged(f, 0, 0), Tagged(f, 7, 9))
	}
	return all
}

// With port security MAC or MACAndIP, only an endpoint with the matching role may act as a router or DHCP server (RFC
// 6105, RFC 7610). Without port security, any endpoint may act as a router or DHCP server.
func TestOnlyDeclaredEndpointsAreRoutersAndDHCPServers(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	w := walk.New(16, walk.DefaultLimits())
	for _, kind := range []struct {
		frames func(testing.TB, packet.MAC, netip.Addr, netip.Addr) map[string][]byte
		role   model.Roles
		reason walk.DropReason
	}{{RouterFrames, model.RoleRouter, walk.ReasonRogueRouter}, {dhcpFrames, model.RoleDHCPServer, walk.ReasonRogueDHCP}} {
		for _, to := range []struct {
			mac     packet.MAC
			v4, v6  netip.Addr
			verdict walk.Verdict
		}{{MACB, IPB, IP6B, walk.Local}, {MACD, IPD, IP6D, walk.Remote}} {
			for name, frame := range kind.frames(t, to.mac, to.v4, to.v6) {
				for i, f := range wrapped(frame) {
					for _, level := range levels {
						for roles := range model.RoleRouter | model.RoleDHCPServer + 1 {
							c := Case{Frame: f, Change: func(p *table.Port) {
								p.Security = level.level
								p.Roles = roles
							}}
							want, reason := to.verdict, walk.ReasonNone
							if level.level != model.SecurityNone && roles&kind.role == 0 {
								want, reason = walk.Dropped, kind.reason
							}
							if got := Run(t, s, s.Ports[n.PortA.Index()], w, c); got.Verdict != want || got.Reason != reason {
								t.Errorf("%s, wrapped %d, %s, roles %d: %v %v, want %v %v", name, i, level.name, roles, got.Verdict, got.Reason, want, reason)
							}
						}
					}
				}
			}
		}
	}
	// Every host may send UDP to DHCP servers, and to UDP ports that DHCP does not use.
	for _, frame := range [][]byte{
		UDPTo(t, MACB, IPB, 67), UDPTo(t, MACB, IP6B, 547), UDPTo(t, MACB, IPB, 546), UDPTo(t, MACB, IP6B, 68),
		ICMP6Frame(t, MACB, MACA, Addr("fe80::ff:fe00:a"), Addr("ff02::2"), packet.ICMPv6RouterSolicit, make([]byte, 4)),
		Serialize(t, Ether(MACB, MACA, layers.EthernetTypeIPv4), IP4(IPA, IPB, layers.IPProtocolICMPv4), &layers.ICMPv4{TypeCode: layers.CreateICMPv4TypeCode(8, 0)}),
	} {
		c := Case{Frame: frame, Change: func(p *table.Port) { p.Security = model.SecurityMACAndIP }}
		if f := Run(t, s, s.Ports[n.PortA.Index()], w, c); f.Verdict != walk.Local {
			t.Errorf("%x: got %v %v, want it forwarded", frame, f.Verdict, f.Reason)
		}
	}
	// A rogue DHCP reply is also dropped if it is fragmented, because the first fragment has the UDP ports. Fragmented
	// Router Advertisements need no check, because they are invalid (RFC 6980).
	for _, frame := range [][]byte{UDPTo(t, MACB, IPB, 68), UDPTo(t, MACB, IP6B, 546)} {
		if frame[12] == 8 {
			frame[20] = 0x20 // set the More Fragments flag
		} else {
			frame = append(append(append([]byte{}, frame[:54]...), frame[20], 0, 0, 1, 0, 0, 0, 1), frame[54:]...)
			frame[20] = packet.ProtoFragment
			binary.BigEndian.PutUint16(frame[18:], uint16(len(frame)-54))
		}
		c := Case{Frame: frame, Change: func(p *table.Port) { p.Security = model.SecurityMAC }}
		if f := Run(t, s, s.Ports[n.PortA.Index()], w, c); f.Reason != walk.ReasonRogueDHCP {
			t.Errorf("first fragment %x: got %v %v, want a drop as rogue DHCP", frame, f.Verdict, f.Reason)
		}
	}
}

// With port security MACAndIP, every link-layer address inside an ARP or ND message must be the sender's own (RFC 826,
// RFC 4861 section 4.6.1). The exception is a router's Redirect, which contains the link-layer address of another host.
func TestPortSecurityChecksLinkLayerAddressesInside(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	own := append([]byte{1, 1}, MACA[:]...)
	foreign := append([]byte{1, 1}, MACB[:]...)
	asked := append(make([]byte, 4), IP6D.AsSlice()...)
	ns := func(options ...byte) []byte {
		return ICMP6Frame(t, MACD, MACA, IP6A, IP6D, 135, append(append([]byte{}, asked...), options...))
	}
	na := func(target netip.Addr, mac packet.MAC) []byte {
		body := append(append([]byte{0x20, 0, 0, 0}, target.AsSlice()...), 2, 1)
		return ICMP6Frame(t, MACD, MACA, IP6A, IP6D, 136, append(body, mac[:]...))
	}
	arp := ARPFrame(t, MACD, MACA, 2, IPA, IPD)
	lying := append([]byte{}, arp...)
	copy(lying[22:], MACB[:])
	redirect := append(append(make([]byte, 4), IP6B.AsSlice()...), IP6B.AsSlice()...)
	redirect = append(append(redirect, 2, 1), MACB[:]...)
	for _, c := range []struct {
		name  string
		frame []byte
		want  walk.DropReason
	}{
		{"ARP", arp, walk.ReasonNone}, {"ARP with another host's MAC", lying, walk.ReasonSpoofedMAC},
		{"NS", ns(own...), walk.ReasonNone}, {"NS without a MAC option", ns(), walk.ReasonNone}, {"NS with another host's MAC", ns(foreign...), walk.ReasonSpoofedMAC},
		{"NS with another host's MAC in a second option", ns(append(own, foreign...)...), walk.ReasonSpoofedMAC},
		{"NA", na(IP6A, MACA), walk.ReasonNone}, {"NA with another host's MAC", na(IP6A, MACB), walk.ReasonSpoofedMAC},
		{"NA for another's address", na(IP6B, MACA), walk.ReasonSpoofedIP},
		{"Redirect", ICMP6Frame(t, MACD, MACA, Addr("fe80::ff:fe00:a"), IP6D, packet.ICMPv6Redirect, redirect), walk.ReasonNone},
	} {
		f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), Case{Frame: c.frame, Change: func(p *table.Port) {
			p.Security = model.SecurityMACAndIP
			p.Roles = model.RoleRouter
		}})
		if f.Reason != c.want || (c.want == walk.ReasonNone && f.Verdict != walk.Remote) {
			t.Errorf("%s: %v %v, want reason %v", c.name, f.Verdict, f.Reason, c.want)
		}
	}
}

// The port security level MAC drops SNAP frames, because they can carry IP. That level passes other LLC frames, and
// payloads that only look like a SNAP header.
func TestOnlySNAPIsDroppedAsSNAP(t *testing.T) {
	n := NewNode(t)
	s := n.Snapshot()
	p := s.Ports[n.PortA.Index()]
	p.Security = model.SecurityMAC
	for head, want := range map[[4]byte]walk.Verdict{
		{0, 46, 0xaa, 0xaa}: walk.Dropped, {0, 46, 0xaa, 0x42}: walk.Local, {0, 46, 0x42, 0xaa}: walk.Local, {0x06, 0, 0xaa, 0xaa}: walk.Local,
	} {
		frames := []walk.Frame{{Buf: slices.Concat(MACB[:], MACA[:], head[:], make([]byte, 44)), Len: 60}}
		walk.New(16, walk.DefaultLimits()).FromPort(s, &p, frames)
		if frames[0].Verdict != want {
			t.Errorf("%x: %v %v, want %v", head, frames[0].Verdict, frames[0].Reason, want)
		}
	}
}

// The bridge that KubeVirt puts into a VM's pod has its own MAC. picot drops the bridge's frames, but counts a frame as
// spoofed only if the frame claims an IP address.
func TestBridgeOfAPodRaisesNoAlert(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	own := MACUnknown.LinkLocal().Addr()
	group, solicited := Solicited(own)
	for _, c := range []Case{
		{Name: "DAD", Frame: ICMP6Frame(t, group, MACUnknown, netip.IPv6Unspecified(), solicited, 135, append(make([]byte, 4), own.AsSlice()...)), Reason: walk.ReasonGroupND},
		{Name: "RS", Frame: ICMP6Frame(t, group, MACUnknown, own, Addr("ff02::2"), 133, make([]byte, 4)), Reason: walk.ReasonGroupND},
		{Name: "MLD", Frame: ICMP6Frame(t, group, MACUnknown, own, Addr("ff02::16"), 143, make([]byte, 4)), Reason: walk.ReasonGroupMLD},
		{Name: "RA", Frame: ICMP6Frame(t, group, MACUnknown, own, Addr("ff02::1"), 134, make([]byte, 12)), Reason: walk.ReasonSpoofedMAC},
		{Name: "NS", Frame: NSFrame(t, group, MACUnknown, own, solicited, IP6B), Reason: walk.ReasonSpoofedMAC},
		{Name: "unicast RS", Frame: ICMP6Frame(t, MACB, MACUnknown, own, IP6B, 133, make([]byte, 4)), Reason: walk.ReasonSpoofedMAC},
	} {
		c.Change = func(p *table.Port) { p.Security = model.SecurityMACAndIP }
		if f := Run(t, s, s.Ports[n.PortA.Index()], walk.New(16, walk.DefaultLimits()), c); f.Reason != c.Reason {
			t.Errorf("%s: dropped as %v, want %v", c.Name, f.Reason, c.Reason)
		}
	}
}

func TestOpenPortCannotAnswerForAStaticAddress(t *testing.T) {
	c := newClubWithVM(t, model.SecurityNone)
	c.want("its other card's", 'a', reply(t, hostMAC('c'), hostMAC('a'), c.address('b')), "c")
	c.want("from a nested host", 'a', reply(t, hostMAC('c'), macY, c.address('b')), "spoofed_ip")
	c.want("another workload's", 'a', reply(t, hostMAC('c'), hostMAC('a'), c.address('d')), "spoofed_ip")
}
