// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"bytes"
	"fmt"
	"net/netip"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

var noAddress = Addr("0.0.0.0")

func discover(t testing.TB) []byte {
	return DHCPFrame(t, packet.Broadcast, MACA, MACA, noAddress, AllHosts, 67)
}

func solicit(t testing.TB) []byte {
	return UDPTo(t, packet.MAC{0x33, 0x33, 0, 1, 0, 2}, Addr("ff02::1:2"), 547)
}

func routerSolicitation(t testing.TB, dst packet.MAC, to netip.Addr) []byte {
	return ICMP6Frame(t, dst, MACA, MACA.LinkLocal().Addr(), to, 133, make([]byte, 4))
}

func toAllRouters(t testing.TB) []byte {
	return routerSolicitation(t, packet.MAC{0x33, 0x33, 0, 0, 0, 2}, Addr("ff02::2"))
}

// red returns the network of port A.
func (x scene) red() model.Network {
	s := x.Snapshot()
	return s.Networks[s.Ports[x.PortA.Index()].Net].Network
}

// withAndWithoutGateway runs a test twice, in a network with a gateway and in one without. Port A has the strictest
// port security, and its guest uses IPv6 autoconfiguration.
func withAndWithoutGateway(t *testing.T, test func(*testing.T, scene)) {
	for name, node := range map[string]func(testing.TB) *Node{"gateway": FullNode, "no gateway": NewNode} {
		t.Run(name, func(t *testing.T) {
			x := scene{node(t), walk.New(16, walk.DefaultLimits())}
			x.changePort(x.PortA, func(p *table.Port) {
				p.Security = model.SecurityMACAndIP
				p.Guest.AutoconfigureIPv6 = true
			})
			test(t, x)
		})
	}
}

func TestRequestsForPicotReachTheAgent(t *testing.T) {
	withAndWithoutGateway(t, func(t *testing.T, x scene) {
		n := x.red()
		id, _ := n.ServerID(IPA)
		renewal := func(from, to netip.Addr) []byte { return DHCPFrame(t, n.ServerMAC(), MACA, MACA, from, to, 67) }
		for name, c := range map[string]struct {
			frame []byte
			kind  walk.Punt
		}{
			"discover":                           {discover(t), walk.DHCPv4},
			"discover with a VLAN tag":           {Tagged(discover(t), 5), walk.DHCPv4},
			"renewal":                            {renewal(IPA, id), walk.DHCPv4},
			"renewal at the link-local address":  {renewal(IPA, n.ServerLinkLocal4()), walk.DHCPv4},
			"renewal at KubeVirt's server":       {renewal(IPA, Addr("169.254.75.11")), walk.DHCPv4},
			"renewal of a wrong address":         {renewal(IPB, id), walk.DHCPv4},
			"renewal of another network's lease": {renewal(Addr("192.0.2.9"), Addr("192.0.2.1")), walk.DHCPv4},
			"DHCPv6":                             {solicit(t), walk.DHCPv6},
			"DHCPv6 by unicast":                  {UDPTo(t, n.ServerMAC(), n.ServerLinkLocal6(), 547), walk.DHCPv6},
			"solicitation":                       {toAllRouters(t), walk.RouterSolicitation},
			"solicitation by unicast":            {routerSolicitation(t, n.ServerMAC(), n.ServerLinkLocal6()), walk.RouterSolicitation},
		} {
			f, got := x.fromPort(c.frame), x.w.Punts[c.kind].Take()
			if f.Verdict != walk.Answered || !f.ToAgent() || len(got) != 1 {
				t.Errorf("%s: %v %v, and the agent got %d requests", name, f.Verdict, f.Reason, len(got))
			} else if r := &got[0]; r.Port != x.PortA || r.Kind != c.kind || !bytes.Equal(r.Frame(), c.frame) {
				t.Errorf("%s: the agent got kind %d from port %d: %x", name, r.Kind, r.Port, r.Frame())
			}
		}
	})
}

// picot's server has an address only for the endpoint's MAC, whichever host of the guest asks for it.
func TestARequestForTheEndpointFromAnotherMACReachesTheAgent(t *testing.T) {
	withAndWithoutGateway(t, func(t *testing.T, x scene) {
		x.changePort(x.PortA, func(p *table.Port) { p.Security = model.SecurityNone })
		for client, want := range map[packet.MAC]bool{MACA: true, MACUnknown: false, MACB: false} {
			if f := x.fromPort(DHCPFrame(t, packet.Broadcast, MACUnknown, client, noAddress, AllHosts, 67)); f.ToAgent() != want {
				t.Errorf("client %v: got %v %v; the agent must get the request: %t", client, f.Verdict, f.Reason, want)
			}
		}
	})
}

func TestOtherRequestsDoNotReachTheAgent(t *testing.T) {
	withAndWithoutGateway(t, func(t *testing.T, x scene) {
		pod := func(p *table.Port) { p.Guest.AutoconfigureIPv6 = false }
		fragment := discover(t)
		fragment[20] |= 0x20
		for _, c := range []Case{
			{Name: "DHCPv6 of a pod", Frame: solicit(t), Change: pod, Reason: walk.ReasonGroupDHCP},
			{Name: "solicitation of a pod", Frame: toAllRouters(t), Change: pod, Verdict: walk.Consumed, Reason: walk.ReasonGroupND},
			{Name: "no IPv4 address", Frame: discover(t), Change: func(p *table.Port) { p.IPs = p.IPs[1:] }, Reason: walk.ReasonGroupDHCP},
			{Name: "fragment", Frame: fragment, Reason: walk.ReasonGroupDHCP},
			{Name: "too long", Frame: append(discover(t), make([]byte, walk.MaxPuntLen)...), Reason: walk.ReasonGroupDHCP},
			{Name: "foreign MAC", Frame: DHCPFrame(t, packet.Broadcast, MACVM, MACVM, noAddress, AllHosts, 67), Reason: walk.ReasonSpoofedMAC},
			{Name: "to a host", Frame: DHCPFrame(t, MACB, MACA, MACA, IPA, IPB, 67), Verdict: walk.Local},
			{Name: "to a host from a wrong address", Frame: DHCPFrame(t, MACB, MACA, MACA, IPD, IPB, 67), Reason: walk.ReasonSpoofedIP},
			{Name: "to an unknown host", Frame: DHCPFrame(t, MACUnknown, MACA, MACA, IPA, AllHosts, 67), Reason: walk.ReasonUnknownUnicast},
		} {
			if f := x.run(c); f.Verdict != c.Verdict || f.Reason != c.Reason || len(punted(x.w)) != 0 {
				t.Errorf("%s: got %v %v, want %v %v and nothing for the agent", c.Name, f.Verdict, f.Reason, c.Verdict, c.Reason)
			}
		}
	})
}

// picot answers multicast and unicast ARP and NDP requests for the addresses of its built-in DHCP server. A Neighbor
// object for one of these addresses has no effect.
func TestA9N11_TheServersAddressesResolve(t *testing.T) {
	withAndWithoutGateway(t, func(t *testing.T, x scene) {
		n := x.red()
		v4 := n.ServerLinkLocal4()
		v6 := n.ServerLinkLocal6()
		mac := n.ServerMAC()
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: v4, MAC: MACB}))
		x.Must(x.SetNeighbor(Red, table.NeighborEntry{IP: v6, MAC: MACB}))
		group, solicited := Solicited(v6)
		for i, frame := range [][]byte{
			ARPFrame(t, packet.Broadcast, MACA, 1, IPA, v4), ARPFrame(t, mac, MACA, 1, IPA, v4),
			NSFrame(t, group, MACA, IP6A, solicited, v6), NSFrame(t, mac, MACA, IP6A, v6, v6),
		} {
			f := x.fromPort(frame)
			if from := packet.MAC(f.Bytes()[6:]); f.Verdict != walk.Answered || from != mac {
				t.Errorf("request %d: %v %v from %s, want an answer from %s", i, f.Verdict, f.Reason, from, mac)
			} else if i >= 2 && f.Bytes()[58]&0x80 == 0 {
				t.Errorf("request %d: the answer lacks the Router flag, so the host would drop its default route", i)
			}
		}
	})
}

// Workers pass DHCP requests and Router Solicitations to the agent in queues. Each queue accepts the request of a quiet
// port, even if many other ports flood the queue and the agent reads nothing. At most 32 requests, plus one for each
// flooding port, are ahead of the quiet port's request.
func TestAFloodOfRequestsDelaysNoOtherPort(t *testing.T) {
	const (
		ports   = 256
		burst   = 50
		backlog = 32
	)
	requests := [][]byte{discover(t), solicit(t), toAllRouters(t)}
	s := NewNode(t).Snapshot()
	for _, flooding := range []int{1, ports - 1} {
		t.Run(fmt.Sprint(flooding), func(t *testing.T) {
			w := walk.New(ports+1, walk.DefaultLimits())
			send := func(port int, frame []byte) bool {
				p := s.Ports[1]
				p.ID = table.NewPortID(port, 1)
				p.Guest.AutoconfigureIPv6 = true
				f := Run(t, s, p, w, Case{Frame: frame})
				if !f.ToAgent() && f.Reason != walk.ReasonRequestRate {
					t.Fatalf("port %d: got %v %v, want the request passed to the agent or rate-limited", port, f.Verdict, f.Reason)
				}
				return f.ToAgent()
			}
			for round := range 2 {
				w.Now += 10e9
				for i := range flooding * 60 {
					send(1+i/60, requests[i%len(requests)])
				}
				for i, frame := range requests {
					if !send(ports, frame) {
						t.Fatalf("round %d: request %d of the quiet port was dropped", round, i)
					}
				}
				for kind, queue := range w.Punts {
					if n := len(queue.Take()); n > backlog+flooding+1 {
						t.Errorf("round %d: %d requests of kind %d were waiting", round, n, kind)
					}
				}
			}
			// If the agent reads the queue in time, the agent first gets a full burst of a port's requests. After that,
			// the port's rate limit decides how many requests the agent gets.
			for _, c := range []struct {
				after int64
				want  int
			}{{10e9, burst}, {1e9, 20}} {
				w.Now += c.after
				got := 0
				for range 2 * burst {
					send(1, requests[0])
					got += len(punted(w))
				}
				if got != c.want {
					t.Errorf("the agent got %d requests, want %d", got, c.want)
				}
			}
		})
	}
}

// punted removes and returns the frames of all kinds that wait for the agent.
func punted(w *walk.Walk) (all []walk.Punted) {
	for _, queue := range w.Punts {
		all = append(all, queue.Take()...)
	}
	return all
}
