// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// securedDuo starts two nodes with two pods each, in a Network with the given level of port security. Pods with the
// label app=router may act as routers.
func securedDuo(t *testing.T, options lab.Options, level string, pod func(*lab.PodOptions)) *duo {
	return newDuo(t, options, fmt.Sprintf("portSecurity: %q\ngrants: [{namespaces: [default], podLabels: {app: router}, roles: [Router]}]", level), pod)
}

func (d *duo) port(n *lab.Node, p *lab.Pod) status.Port {
	d.t.Helper()
	return portOf(d.t, statusOf(d.t, n), p.Device)
}

// linkLocal returns the IPv6 link-local address that a pod's kernel derives from its MAC.
func linkLocal(t *testing.T, p *lab.Pod) netip.Addr {
	return packet.MAC(macBytes(t, p.MAC)).LinkLocal().Addr()
}

// arpMessage returns an ARP frame from one pod to the MAC of another.
func arpMessage(t *testing.T, from, to *lab.Pod, op uint16, spa, tpa netip.Addr) []byte {
	b := make([]byte, packet.ARPLen)
	m := packet.ARP(b)
	m.SetHeader()
	m.SetOp(op)
	m.SetSender(packet.MAC(macBytes(t, from.MAC)), packet.IPFromAddr(spa))
	m.SetTarget(packet.MAC{}, packet.IPFromAddr(tpa))
	return ether(t, from, to, packet.EtherTypeARP, b)
}

// ndMessage returns a Neighbor Discovery frame from one pod to the MAC of another. The body begins with the ICMPv6
// type.
func ndMessage(t *testing.T, from, to *lab.Pod, src, dst netip.Addr, body ...byte) []byte {
	b := make([]byte, packet.IPv6Len, packet.IPv6Len+len(body))
	h := packet.IPv6(b)
	h.SetVersion(0, 0)
	h.SetPayloadLen(len(body))
	h.SetNextHeader(packet.ProtoICMPv6)
	h.SetHopLimit(255)
	h.SetSource(packet.IPFromAddr(src))
	h.SetDestination(packet.IPFromAddr(dst))
	pseudo := packet.PseudoHeader6(h.Source(), h.Destination(), packet.ProtoICMPv6, len(body))
	binary.BigEndian.PutUint16(body[2:], 0)
	binary.BigEndian.PutUint16(body[2:], ^packet.Fold(packet.Add(pseudo, packet.Sum(body))))
	return ether(t, from, to, packet.EtherTypeIPv6, append(b, body...))
}

// neighbourAdvert returns a Neighbor Advertisement in which the sending pod claims the target address for its own MAC.
func neighbourAdvert(t *testing.T, from, to *lab.Pod, target netip.Addr) []byte {
	body := append([]byte{packet.ICMPv6NeighAdvert, 0, 0, 0, 0x20, 0, 0, 0}, target.AsSlice()...)
	body = append(append(body, 2, 1), macBytes(t, from.MAC)...)
	return ndMessage(t, from, to, linkLocal(t, from), to.IP6(), body...)
}

// cameFrom counts the incoming frames in a capture that have pod p's source MAC and for which keep returns true.
func cameFrom(t *testing.T, k *capture, p *lab.Pod, keep func([]byte) bool) int {
	mac := macBytes(t, p.MAC)
	return len(k.all(func(f captured) bool {
		return !f.outgoing && len(f.data) >= 14 && bytes.Equal(f.data[6:12], mac) && keep(f.data)
	}))
}

func isTagged(f []byte) bool { return f[12] == 0x81 && f[13] == 0 }

// VLAN tags with ID 0 cannot hide spoofed addresses from port security (CVE-2021-27853). Linux removes any number of
// such tags, so the receiver would accept a spoofed frame that has three of them. Port security must drop such frames.
func TestVLAN0TagsDoNotHideClaimsFromPortSecurity(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"None", "MACAndIP"} {
		t.Run(level, func(t *testing.T) {
			d := securedDuo(t, defaults, level, nil)
			for _, target := range []struct{ at, victim *lab.Pod }{{d.c, d.b}, {d.b, d.c}} {
				seen := startCapture(t, target.at.Netns(), lab.PodDevice)
				for _, p := range []*lab.Pod{target.at, target.victim} {
					d.run(p, "ip", "neigh", "flush", "all") // remove the entries from the previous iteration
				}
				testkit.Must(t, pingBoth(testkit.Context(t), target.at, target.victim, "-c", "2", "-W", pingPatience))
				v4 := ipFrame(t, target.victim, target.at, false, 253, 0, []byte("claims"))
				copy(v4[6:12], macBytes(t, d.a.MAC))
				frames := [][]byte{v4,
					ndMessage(t, d.a, target.at, target.victim.IP6(), target.at.IP6(), 200, 0, 0, 0, 1, 2, 3, 4), // ICMPv6 type 200 is for experiments
					arpMessage(t, d.a, target.at, packet.ARPReply, target.victim.IP4(), target.at.IP4()),
					neighbourAdvert(t, d.a, target.at, target.victim.IP6())}
				tag := vlanTag{cTag, 0}
				const rounds = 3
				before := d.port(d.n1, d.a).Drops["unsupported_encapsulation"]
				for range rounds {
					time.Sleep(1100 * time.Millisecond) // Linux does not replace an ARP entry younger than 1 s (locktime)
					for _, f := range frames {
						sendRaw(t, d.a.Netns(), lab.PodDevice, withTags(f, tag, tag, tag))
					}
				}
				want, dropped := rounds*len(frames), uint64(0)
				if level == "MACAndIP" {
					want, dropped = 0, uint64(rounds*len(frames))
				}
				testkit.Eventually(t, "all frames are delivered or dropped", func() error {
					got := d.port(d.n1, d.a).Drops["unsupported_encapsulation"] - before
					if came := cameFrom(t, seen, d.a, isTagged); came != want || got != dropped {
						return fmt.Errorf("%d arrived, want %d; %d dropped as unsupported_encapsulation, want %d", came, want, got, dropped)
					}
					return nil
				})
				for _, f := range families {
					out := d.run(target.at, "ip", "neigh", "show", f.of(target.victim).String())
					if stolen := strings.Contains(out, d.a.MAC); stolen != (level == "None") {
						t.Errorf("%s: the victim's neighbour entry is %q, want the attacker's MAC only with port security None", f.name, out)
					}
				}
			}
		})
	}
}

// A host that is running duplicate address detection (DAD) gives up its address if it receives another host's probe for
// that address. So picot answers such probes itself and does not deliver them, even if they are sent by unicast to the
// host's MAC.
func TestUnicastProbeTakesNoAddress(t *testing.T) {
	testUnicastProbeTakesNoAddress(t, defaults)
}

func testUnicastProbeTakesNoAddress(t *testing.T, options lab.Options) {
	t.Parallel()
	d := securedDuo(t, options, "MACAndIP", func(o *lab.PodOptions) { o.DAD = true })
	for _, victim := range []*lab.Pod{d.b, d.c} {
		seen := startCapture(t, victim.Netns(), lab.PodDevice)
		own := victim.IP6().As16()
		group := netip.AddrFrom16([16]byte{0: 0xff, 1: 2, 11: 1, 12: 0xff, 13: own[13], 14: own[14], 15: own[15]})
		dad := ndMessage(t, d.a, victim, netip.IPv6Unspecified(), group, append([]byte{packet.ICMPv6NeighSolicit, 0, 0, 0, 0, 0, 0, 0}, own[:]...)...)
		probe := arpMessage(t, d.a, victim, packet.ARPRequest, netip.IPv4Unspecified(), victim.IP4())
		before := d.port(d.n1, d.a).Answered
		address := victim.IP6().String() + "/64"
		d.run(victim, "ip", "-6", "addr", "del", address, "dev", lab.PodDevice)
		d.run(victim, "ip", "-6", "addr", "add", address, "dev", lab.PodDevice)
		sent := uint64(0)
		// DAD takes one second, plus a random delay of up to one second (RFC 4862 section 5.4.2).
		testkit.Eventually(t, "the address of "+victim.Name+" passes duplicate address detection", func() error {
			for range 5 {
				sendRaw(t, d.a.Netns(), lab.PodDevice, dad, probe)
				sent += 2
			}
			out := d.run(victim, "ip", "-6", "addr", "show", "dev", lab.PodDevice, "to", victim.IP6().String())
			if strings.Contains(out, "dadfailed") {
				t.Fatalf("the owner lost its address:\n%s", out)
			}
			if strings.Contains(out, "tentative") {
				return fmt.Errorf("addresses:\n%s", out)
			}
			return nil
		})
		testkit.Eventually(t, "the probes are answered", func() error {
			if got := d.port(d.n1, d.a).Answered - before; got < sent {
				return fmt.Errorf("%d of %d", got, sent)
			}
			return nil
		})
		if n := cameFrom(t, seen, d.a, func(f []byte) bool { return isARP(f) || icmp6(f) == packet.ICMPv6NeighSolicit }); n != 0 {
			t.Errorf("%d probes reached pod %s", n, victim.Name)
		}
	}
}

// With port security, only a pod with the role Router can become another pod's default router (CVE-2020-10749). The
// test sends the Router Advertisements directly to the victim's MAC.
func TestOnlyADeclaredRouterBecomesTheDefaultRoute(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		level, spec string
		route       bool
	}{{"None", "", true}, {"MAC", "", false}, {"MACAndIP", "", false}, {"MAC", "podLabels: {app: router}", true}, {"MACAndIP", "podLabels: {app: router}", true}} {
		t.Run(c.level+" "+c.spec, func(t *testing.T) {
			d := securedDuo(t, defaults, c.level, func(o *lab.PodOptions) {
				if o.Name == "a" {
					o.Spec = c.spec
				}
			})
			router := linkLocal(t, d.a)
			for _, victim := range []*lab.Pod{d.b, d.c} {
				for _, s := range []string{"accept_ra=2", "accept_ra_defrtr=1"} {
					d.run(victim, "sysctl", "-qw", "net.ipv6.conf."+lab.PodDevice+"."+s)
				}
				seen := startCapture(t, victim.Netns(), lab.PodDevice)
				ra := []byte{packet.ICMPv6RouterAdvert, 0, 0, 0, 64, 0, 0x07, 0x08, 0, 0, 0, 0, 0, 0, 0, 0}
				var frames [][]byte
				for _, to := range []netip.Addr{linkLocal(t, victim), netip.IPv6LinkLocalAllNodes()} {
					f := ndMessage(t, d.a, victim, router, to, ra...)
					frames = append(frames, f, withTags(f, vlanTag{cTag, 0}), withTags(f, vlanTag{cTag, 0}, vlanTag{cTag, 0}))
				}
				before := d.port(d.n1, d.a)
				sendRaw(t, d.a.Netns(), lab.PodDevice, frames...)
				want, dropped := len(frames), uint64(0)
				if !c.route {
					want, dropped = 0, uint64(len(frames))
				}
				testkit.Eventually(t, "all Router Advertisements are delivered or dropped", func() error {
					got := d.port(d.n1, d.a).Drops["rogue_router"] - before.Drops["rogue_router"]
					came := cameFrom(t, seen, d.a, func(f []byte) bool { return isTagged(f) || icmp6(f) == packet.ICMPv6RouterAdvert })
					if came != want || got != dropped {
						return fmt.Errorf("%d arrived, want %d; %d dropped, want %d", came, want, got, dropped)
					}
					return nil
				})
				testkit.Eventually(t, "the default route of "+victim.Name, func() error {
					out := d.run(victim, "ip", "-6", "route", "show", "default")
					if strings.Contains(out, router.String()) != c.route {
						return fmt.Errorf("the default routes are %q; want a route via %v: %t", out, router, c.route)
					}
					return nil
				})
			}
		})
	}
}

// At every level of port security, picot drops ARP replies and Neighbor Advertisements in which a pod claims the static
// address of another pod or of the gateway.
func TestNoLevelLetsAMemberClaimAStaticAddress(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"None", "MAC", "MACAndIP"} {
		t.Run(level, func(t *testing.T) {
			d := newDuo(t, defaults, fmt.Sprintf("portSecurity: %q\ndhcp: {server: Network}\ngateway: {addresses: [10.0.0.254, 'fd00:10::fe']}", level), nil)
			var frames [][]byte
			for _, v4 := range []netip.Addr{d.b.IP4(), netip.MustParseAddr("10.0.0.254")} {
				frames = append(frames, arpMessage(t, d.a, d.c, packet.ARPReply, v4, d.c.IP4()))
			}
			for _, v6 := range []netip.Addr{d.b.IP6(), linkLocal(t, d.b), netip.MustParseAddr("fd00:10::fe")} {
				frames = append(frames, neighbourAdvert(t, d.a, d.c, v6))
			}
			sendRaw(t, d.a.Netns(), lab.PodDevice, frames...)
			testkit.Eventually(t, "all claims are dropped", func() error {
				if got := d.port(d.n1, d.a).Drops["spoofed_ip"]; got != uint64(len(frames)) {
					return fmt.Errorf("%d of %d", got, len(frames))
				}
				return nil
			})
		})
	}
}

// The lab's endpoints are written by hand, and this Network names no level of port security.
func TestEndpointWrittenByHandCannotSpoofByDefault(t *testing.T) {
	t.Parallel()
	d := newDuo(t, defaults, "", nil)
	d.run(d.a, "ip", "addr", "add", d.b.IP4().String()+"/32", "dev", lab.PodDevice)
	d.run(d.a, "ip", "neigh", "replace", d.c.IP4().String(), "lladdr", d.c.MAC, "dev", lab.PodDevice)
	testkit.Until(t, "a packet from the neighbour's address to be dropped", func() bool {
		_, _ = d.a.Run(t.Context(), "ping", "-c1", "-W0.1", "-I", d.b.IP4().String(), d.c.IP4().String())
		return d.port(d.n1, d.a).Drops["spoofed_ip"] > 0
	})
}
