// SPDX-License-Identifier: Apache-2.0

package arpnd

import (
	"testing"

	"picot.dev/picot/internal/packet"
)

// held returns the result of the table lookups (the View) for an address of the host "owner", which is on another port.
func held() View { return View{Known: true, MAC: owner} }

func viewed(edit func(*View)) View {
	v := held()
	edit(&v)
	return v
}

// decision is one test case: a frame, the result of the table lookups, and the expected outcome.
type decision struct {
	name  string
	frame func(testing.TB) []byte
	view  View
	want  Outcome
}

func decide(t *testing.T, rows []decision) {
	t.Helper()
	for _, tc := range rows {
		t.Run(tc.name, func(t *testing.T) {
			_, m := mustParse(t, tc.frame(t))
			if got := Decide(&m, &tc.view); got != tc.want {
				t.Errorf("Decide = %v, want %v", got, tc.want)
			}
			if !NeedsView(&m) {
				bare := View{GatewayMAC: tc.view.GatewayMAC}
				if got := Decide(&m, &bare); got != tc.want {
					t.Errorf("Decide without a View, which NeedsView says is not needed = %v, want %v", got, tc.want)
				}
			}
		})
	}
}

func arpFrom(src, dst packet.MAC, spa, tpa packet.IP) func(testing.TB) []byte {
	return arp{op: 1, src: src, dst: dst, spa: spa, tpa: tpa}.frame
}

func nsWith(edit func(*nd)) func(testing.TB) []byte {
	n := ns()
	edit(&n)
	return n.frame
}

func dadWith(edit func(*nd)) func(testing.TB) []byte {
	n := dad()
	edit(&n)
	return n.frame
}

// picot does not answer a host's request for the host's own address (RFC 9161 3.3 (b)). The cases come from bugs in
// other projects. They are a probe or DAD NS from the owner's port (OVN 9fcb6a184), a request from the owner's MAC on
// another port (openwrt 14309), and the owner's own NS (OVN 005d3abfb).
func TestA3_NoReplyToOwnBinding(t *testing.T) {
	ownPort := viewed(func(v *View) { v.OwnPort = true })
	decide(t, []decision{
		{"probe from the owning port", arpFrom(owner, packet.Broadcast, none4, owner4), ownPort, UnansweredSamePort},
		{"DAD NS from the owning port", dadWith(func(n *nd) { n.src = owner }), ownPort, UnansweredSamePort},
		{"another MAC on the owning port", arpFrom(third, packet.Broadcast, asker4, owner4), ownPort, UnansweredSamePort},
		{"NS of another MAC on the owning port", ns().frame, ownPort, UnansweredSamePort},
		{"the owner asks from another port", arpFrom(owner, packet.Broadcast, none4, owner4), held(), UnansweredOwnAddress},
		{"the owner's DAD on another port", dadWith(func(n *nd) { n.src = owner }), held(), UnansweredOwnAddress},
		{"the owner's MAC only as sha", arp{op: 1, src: third, sha: owner, dst: packet.Broadcast, spa: none4, tpa: owner4}.frame, held(), UnansweredOwnAddress},
		{"the owner's MAC only as SLLAO", nsWith(func(n *nd) { n.opts = lladdr(1, owner) }), held(), UnansweredOwnAddress},
		{"own NS", nsWith(func(n *nd) {
			n.src = owner
			n.opts = lladdr(1, owner)
		}), ownPort, UnansweredSamePort},
		{"own port wins over down", ns().frame,
			viewed(func(v *View) {
				v.OwnPort = true
				v.OwnerDown = true
			}), UnansweredSamePort},
	})
}

// picot answers an ARP probe for an address that another host owns (RFC 5227 2.1.1, 2.5).
func TestA4_ProbeForAnothersAddress(t *testing.T) {
	decide(t, []decision{{"probe", arpFrom(asker, packet.Broadcast, none4, owner4), held(), Answer}})
}

// picot never forwards a unicast ARP probe or DAD NS, but answers or drops it itself. If such a probe reached a host
// that is probing for the same address, that host would give the address up (RFC 5227 2.1.1, RFC 4862 5.4.3).
func TestA4_N7_UnicastProbesAreDecidedHere(t *testing.T) {
	for _, dst := range []packet.MAC{owner, third} {
		for name, frame := range map[string]func(testing.TB) []byte{
			"ARP probe": arpFrom(asker, dst, none4, owner4), "DAD NS": dadWith(func(n *nd) { n.dst = dst }),
		} {
			decide(t, []decision{
				{name, frame, held(), Answer},
				{name + " for an unknown address", frame, View{}, UnansweredUnknown},
				{name + " for the asker's own", frame, viewed(func(v *View) { v.OwnPort = true }), UnansweredSamePort},
				{name + ", owner down", frame, viewed(func(v *View) { v.OwnerDown = true }), UnansweredPortDown},
			})
		}
	}
}

// picot answers neither an ARP announcement (RFC 5227 2.3) nor an unsolicited Neighbor Advertisement.
func TestA5_AnnouncementsAreNotAnswered(t *testing.T) {
	free := View{}
	decide(t, []decision{
		{"request form", arpFrom(asker, packet.Broadcast, asker4, asker4), free, Announcement},
		{"request form for another's address", arpFrom(asker, packet.Broadcast, owner4, owner4), held(), Announcement},
		{"reply form", arp{op: 2, src: asker, dst: packet.Broadcast, tha: packet.Broadcast, spa: asker4, tpa: asker4}.frame, free, Announcement},
		{"unsolicited NA", na().frame, held(), Announcement},
		{"unicast, to another host", arpFrom(asker, third, asker4, asker4), free, Forward},
		{"unicast, to our gateway", arpFrom(asker, gateway, asker4, asker4), View{GatewayMAC: gateway}, Announcement},
	})
}

// picot forwards a unicast ARP or ND request regardless of the tables, so that the sender gets only the owner's answer
// (RFC 9161 3.3 (c)). If the request goes to the gateway's MAC, picot itself handles it.
func TestA6_N6_UnicastRequests(t *testing.T) {
	toOwner := func(n *nd) { n.dst = owner }
	toGateway := func(n *nd) { n.dst = gateway }
	gw := View{Known: true, Gateway: true, GatewayMAC: gateway}
	alongside := viewed(func(v *View) { v.GatewayMAC = gateway })
	decide(t, []decision{
		{"ARP to the owner", arpFrom(asker, owner, asker4, owner4), held(), Forward},
		{"NS to the owner", nsWith(toOwner), held(), Forward},
		{"NUD by IP unicast", nsWith(func(n *nd) { n.dst, n.to = owner, owner6 }), held(), Forward},
		{"IPv6 group in an Ethernet unicast, RFC 6085", nsWith(toOwner), alongside, Forward},
		{"unknown target", arpFrom(asker, owner, asker4, owner4), View{}, Forward},
		{"own port", arpFrom(asker, owner, asker4, owner4), viewed(func(v *View) { v.OwnPort = true }), Forward},
		{"owner down", nsWith(toOwner), viewed(func(v *View) { v.OwnerDown = true }), Forward},
		{"ARP to the gateway", arpFrom(asker, gateway, asker4, owner4), gw, Answer},
		{"NS to the gateway", nsWith(toGateway), gw, Answer},
		{"to the gateway MAC for another's address", nsWith(toGateway), alongside, Answer},
		{"to the gateway MAC for no one's address", nsWith(toGateway), View{GatewayMAC: gateway}, UnansweredUnknown},
		{"no gateway, zero destination", arpFrom(asker, noMAC, asker4, owner4), held(), Forward},
	})
}

// picot does not answer for an endpoint that is down, or for an unknown address of the network's prefix. See kube-ovn
// 4145 and vpp 982 for such bugs.
func TestA7_Silence(t *testing.T) {
	for _, family := range []struct {
		name  string
		frame func(testing.TB) []byte
	}{{"ARP", request().frame}, {"NS", ns().frame}, {"DAD NS", dad().frame}} {
		decide(t, []decision{
			{family.name + " unknown", family.frame, View{}, UnansweredUnknown},
			{family.name + " owner down", family.frame, viewed(func(v *View) { v.OwnerDown = true }), UnansweredPortDown},
			{family.name + " node dead", family.frame, viewed(func(v *View) { v.NodeDead = true }), UnansweredNodeDown},
			{family.name + " all well", family.frame, held(), Answer},
		})
	}
}

// An ARP request is answered even if its sender MAC field differs from the Ethernet source. TestEvidence checks that
// picot learns nothing from such a request.
func TestA8_ShaDiffers(t *testing.T) {
	decide(t, []decision{
		{"ARP", arp{op: 1, src: asker, sha: third, dst: packet.Broadcast, spa: asker4, tpa: owner4}.frame, held(), Answer},
		{"NS", nsWith(func(n *nd) { n.opts = lladdr(1, third) }), held(), Answer},
	})
	frame := arp{op: 1, src: asker, sha: third, dst: packet.Broadcast, spa: asker4, tpa: owner4}.frame(t)
	l, m := mustParse(t, reply(t, frame, 0xff, owner, false))
	if m.EtherDst != asker || l.L3 != 14 {
		t.Errorf("the answer goes to %v, not to the host that asked", m.EtherDst)
	}
}

// The gateway's Neighbor Advertisement has the Router flag regardless of any Neighbor entry (RFC 9161 section 3.2.1).
func TestN5_RouterFlag(t *testing.T) {
	for _, tc := range []struct {
		name   string
		view   View
		mac    packet.MAC
		router bool
	}{
		{"host or unknown", held(), owner, false},
		{"router", viewed(func(v *View) { v.Router = true }), owner, true},
		{"gateway", viewed(func(v *View) {
			v.Gateway = true
			v.GatewayMAC = gateway
		}), gateway, true},
	} {
		mac, router := tc.view.Answer()
		if mac != tc.mac || router != tc.router {
			t.Errorf("%s: got the wrong MAC or Router flag: %v %v", tc.name, mac, router)
		}
		answer := reply(t, ns().frame(t), 0, mac, router)
		if _, m := mustParse(t, answer); m.Router != tc.router {
			t.Errorf("%s: R = %v in the NA", tc.name, m.Router)
		}
	}
}

// picot answers duplicate address detection for another host's address only while the owner's node is alive (RFC 4862
// section 5.4.3). Calico's PR 13199 describes a related bug.
func TestN7_DADDefended(t *testing.T) {
	decide(t, []decision{
		{"alive", dad().frame, held(), Answer},
		{"dead node", dad().frame, viewed(func(v *View) { v.NodeDead = true }), UnansweredNodeDown},
		{"for the gateway's address", dad().frame, View{Gateway: true, GatewayMAC: gateway}, Answer},
	})
}

// A request for a link-local address is answered like a request for any other address.
func TestN9_LinkLocal(t *testing.T) {
	ll := addr("fe80::ff:fe00:b")
	to, dst := solicitedNode(ll)
	target := func(n *nd) {
		n.target = ll
		n.to = to
		n.dst = dst
	}
	decide(t, []decision{
		{"NS", nsWith(target), held(), Answer},
		{"DAD NS", dadWith(target), held(), Answer},
		{"unknown target", nsWith(target), View{}, UnansweredUnknown},
	})
	_, m := mustParse(t, reply(t, nsWith(target)(t), 0xff, owner, false))
	if m.Target != ll || m.Sender != ll {
		t.Errorf("parsed %+v, want the link-local address as sender and target", m)
	}
}

func TestGateway(t *testing.T) {
	gw := View{Gateway: true, GatewayMAC: gateway}
	decide(t, []decision{
		{"broadcast", request().frame, gw, Answer},
		{"lives on every node", request().frame, View{Gateway: true, GatewayMAC: gateway, OwnerDown: true, NodeDead: true}, Answer},
		{"a host with the gateway's MAC asks", arpFrom(gateway, packet.Broadcast, none4, owner4), gw, UnansweredOwnAddress},
		{"addresses but no MAC", request().frame, View{Gateway: true}, UnansweredUnknown},
	})
}

func TestNotARequest(t *testing.T) {
	decide(t, []decision{
		{"ARP reply", arp{op: 2, src: owner, dst: asker, spa: owner4, tpa: asker4}.frame, held(), NotARequest},
		{"solicited NA", nd{typ: 136, src: owner, dst: asker, from: owner6, to: asker6, target: owner6, flags: 0x60}.frame, held(), NotARequest},
		{"RARP", arp{op: 3, src: asker, dst: packet.Broadcast, reverse: true, spa: none4, tpa: none4}.frame, held(), NotARequest},
		{"InARP", arp{op: 8, src: asker, dst: packet.Broadcast, spa: asker4, tpa: owner4}.frame, held(), NotARequest},
		{"RS", nd{typ: 133, src: asker, dst: packet.MAC{0x33, 0x33, 0, 0, 0, 2}, from: none6, to: addr("ff02::2"), fixed: make([]byte, 4)}.frame, held(), NotARequest},
	})
}

// Each value of these enumerations needs a distinct name, because counters and drop reasons use the names.
func TestNames(t *testing.T) {
	seen := map[string]bool{}
	check := func(s string) {
		if s == "" || s == "invalid" || seen[s] {
			t.Errorf("name %q is empty or taken", s)
		}
		seen[s] = true
	}
	for i := range NumOutcomes {
		check(Outcome(i).String())
	}
	for i := range NumMalformed {
		check(Malformed(i).String())
	}
	for i := range numOps {
		check(i.String())
	}
	if Outcome(200).String() != "invalid" || Class(9).String() != "invalid" {
		t.Error("a value out of range is not named invalid")
	}
}
