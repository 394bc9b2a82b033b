// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// searchLab returns two nodes with the network 10.0.0.0/16. Each has ten pods with the given port security, which are
// named "pod0.net1" to "pod9.net1".
func searchLab(t *testing.T, ofNetwork, ofPods model.PortSecurity) *sim {
	return searchLabWith(t, 10, ofNetwork, ofPods)
}

func searchLabWith(t *testing.T, pods int, ofNetwork, ofPods model.PortSecurity) *sim {
	s := newSim(t, Options{}, "A", "B")
	s.setNetwork(model.Network{
		Name: modelNet, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")},
		Learning: model.Learning{Enabled: true}, PortSecurity: ofNetwork,
	})
	for _, n := range s.nodes {
		for i := range pods {
			s.setEndpoint(n, model.Endpoint{
				Namespace: "default", Name: podN(i),
				Network: modelNet, MAC: macN(100*n.index + i + 1), PortSecurity: ofPods,
			})
			s.setPort(n, podN(i), true)
		}
	}
	return s
}

func podN(i int) string { return fmt.Sprint("pod", i, ".net1") }

func TestNetworkWithStrictPortSecurityIsNotSearched(t *testing.T) {
	s := searchLab(t, model.SecurityMACAndIP, model.SecurityMACAndIP)
	s.signal(s.nodes[0], podN(0), snoop.Unknown, macN(1), ipN(100))
	s.pump()
	if probes := s.nodes[0].core.Stats().Probes; probes != 0 || s.notices != 0 {
		t.Errorf("%d probes and %d notices, want none", probes, s.notices)
	}
}

// Eight ports scan a /16, or on a plain switch a /8. Meanwhile each request of another port finds its host at once.
func TestScansAreBoundedAndDelayNoOtherPort(t *testing.T) {
	t.Run("prefix", func(t *testing.T) {
		testScans(t, searchLab(t, model.SecurityMAC, model.SecurityMAC), 1)
	})
	t.Run("plain switch", func(t *testing.T) { testScans(t, plainSwitchLab(t), 255) })
}

// plainSwitchLab is like searchLab, for a network without prefixes whose members choose their addresses.
func plainSwitchLab(t *testing.T) *sim {
	s := searchLab(t, model.SecurityMAC, model.SecurityMAC)
	s.setNetwork(model.Network{Name: modelNet, Learning: model.Learning{Enabled: true}, PortSecurity: model.SecurityMAC})
	return s
}

// testScans scans addresses that are "step" apart.
func testScans(t *testing.T, s *sim, step uint32) {
	const seconds, scanners = 20, 8
	a, b := s.nodes[0], s.nodes[1]
	writes := s.ops
	next := uint32(10<<24 | 1<<8)
	for i := range seconds {
		for range 400 {
			for scanner := range scanners {
				next += step
				s.signal(a, podN(scanner), snoop.Unknown, macN(scanner+1), packet.IPFrom4(next))
			}
			s.advance(time.Second / 400)
		}
		s.hosts[host{"B", podN(0), macN(101), ipN(i + 1)}] = true
		s.signal(a, podN(9), snoop.Unknown, macN(10), ipN(i+1))
		s.pump()
		if got := s.store[model.IPKey(modelNet, ipN(i+1))].MAC; got != macN(101) {
			t.Fatalf("after %d s of scans, a request has not found its host", i+1)
		}
		writes[model.OpCreate]++
	}
	if probes := b.core.Stats().Probes; probes > 600*seconds || s.notices > scanners*70*seconds || s.ops != writes {
		t.Errorf("%d probes on the other node, %d notices, and the write counts %v, want bounded numbers and %v", probes, s.notices, s.ops, writes)
	}
}

// Other ports ask for missing hosts all the time, on nodes with many guests. Meanwhile a port finds each host at once.
func TestRequestsInVainDelayNoOtherPort(t *testing.T) {
	const guests = 80
	missing := func(i int) packet.IP { return packet.IPFrom4(uint32(10<<24 | 1<<8 + i)) }
	for name, ask := range map[string]func(s *sim, step int){
		"a slow scan": func(s *sim, step int) {
			s.signal(s.nodes[0], podN(1), snoop.Unknown, macN(2), missing(step))
		},
		"many clients of one host": func(s *sim, _ int) {
			for pod := 1; pod < guests; pod++ {
				s.signal(s.nodes[0], podN(pod), snoop.Unknown, macN(pod+1), missing(0))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := searchLabWith(t, guests, model.SecurityMAC, model.SecurityMAC)
			for step := range 60 {
				ask(s, step)
				s.hosts[host{"B", podN(0), macN(101), ipN(step + 1)}] = true
				s.signal(s.nodes[0], podN(0), snoop.Unknown, macN(1), ipN(step+1))
				s.pump()
				if got := s.store[model.IPKey(modelNet, ipN(step+1))].MAC; got != macN(101) {
					t.Fatalf("request %d has not found its host", step+1)
				}
				s.advance(askCost)
			}
		})
	}
}

// Two ports answer a search. Linux does that on all cards of one machine.
func TestOnlyTwoWorkloadsAreADuplicate(t *testing.T) {
	for name, c := range map[string]struct {
		names, instances [2]string
		duplicate        bool
	}{
		"one VM":   {names: [2]string{"x", "y"}, instances: [2]string{"vm", "vm"}},
		"one pod":  {names: [2]string{"x.net1", "x.net2"}},
		"two VMs":  {names: [2]string{"x", "y"}, instances: [2]string{"vm", "other"}, duplicate: true},
		"two pods": {names: [2]string{"x.net1", "y.net1"}, duplicate: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := rivals{sim: searchLab(t, model.SecurityMAC, model.SecurityMAC)}
			b := r.nodes[1]
			for i, card := range c.names {
				r.setEndpoint(b, model.Endpoint{
					Namespace: "default", Name: card,
					Network: modelNet, MAC: macN(200 + i), PortSecurity: model.SecurityMAC, InstanceID: c.instances[i],
				})
				r.setPort(b, card, true)
				r.sim.hosts[host{"B", card, macN(200 + i), ipN(100)}] = true
			}
			r.signal(r.nodes[0], podN(0), snoop.Unknown, macN(1), ipN(100))
			r.pump()
			r.advance(20 * time.Second)
			if _, found := r.store[model.IPKey(modelNet, ipN(100))]; !found || r.reported() != c.duplicate {
				t.Errorf("found: %t, reported: %t; want true and %t", found, r.reported(), c.duplicate)
			}
		})
	}
}

// A host that checks an address takes an ARP request for it from 0.0.0.0 as a conflict.
func TestSearchesNeverComeFromTheUnspecifiedAddress(t *testing.T) {
	s := searchLab(t, model.SecurityMAC, model.SecurityMAC)
	a := s.nodes[0]
	linkLocal := packet.IPFromAddr(a.nets[0].ServerLinkLocal4())
	for round, want := range []packet.IP{ipN(0), linkLocal, ipN(0), linkLocal} {
		s.advance(findPause)
		s.signal(a, podN(0), snoop.Unknown, macN(1), ipN(100))
		probes := a.core.Take().Probes
		if len(probes) != 9 {
			t.Fatalf("got %d probes, want one for each other port", len(probes))
		}
		for _, p := range probes {
			if p.From != want {
				t.Errorf("search %d: the probe to %v comes from %v, want %v", round+1, p.MAC, p.From, want)
			}
		}
	}
}

func TestSearchProbesOnlyThePortsOfItsNetwork(t *testing.T) {
	x := newTenantNode(t)
	x.plug(1, podIn("red", "shop", "a"))
	x.plug(2, podIn("red", "shop", "b"))
	x.plug(3, podIn("blue", "shop", "c"))
	x.plug(4, podIn("blue", "shop", "d"))
	dormant := podIn("red", "shop", "e")
	dormant.Standby = true
	x.plug(5, dormant)
	x.wantProbed(snoop.Signal{Kind: snoop.Unknown, Network: "red", Port: 1, IP: ipN(9)}, 2)
	x.wantProbed(snoop.Signal{Kind: snoop.Unknown, Network: "blue", Port: 3, IP: ipN(9)}, 4)
	x.wantProbed(snoop.Signal{Kind: snoop.Unknown, Network: "blue", Port: 3, IP: ipN(9), Tags: 5}, 4)
	x.wantProbed(snoop.Signal{Kind: snoop.Unknown, Network: "red", Node: "B", IP: ipN(10)}, 1, 2)
}

func TestScanInOneNetworkDelaysNoOtherNetwork(t *testing.T) {
	x := newTenantNode(t)
	x.plug(1, podIn("red", "shop", "a"))
	x.plug(2, podIn("blue", "shop", "b"))
	scan := snoop.Signal{Kind: snoop.Scan, Network: "red", Node: "B", IP: ipN(9)}
	for range probeBurst / scanProbeCost {
		x.Signal(scan, x.now)
		scan.Tags++
	}
	x.wantProbed(scan)
	scan.Network = "blue"
	x.wantProbed(scan, 2)
}

func TestSearchProbesOnlyThePortsThatItsSenderReaches(t *testing.T) {
	x := newTenantNode(t)
	x.isolateNamespaces()
	x.plug(1, podIn("red", "shop", "a"))
	x.plug(2, podIn("red", "shop", "b"))
	x.plug(3, podIn("red", "bank", "a"))
	x.plug(4, podIn("red", "bank", "b"))
	x.plug(5, podIn("blue", "bank", "c"))
	remote := podIn("red", "bank", "d")
	x.storeHost("B", remote, 1)
	remote.Profile = model.Endpoint{}.Profile
	x.storeHost("B", remote, 2)
	from := func(id table.PortID, node string, mac int) snoop.Signal {
		return snoop.Signal{Kind: snoop.Unknown, Network: "red", IP: ipN(9), Port: id, Node: node, MAC: macN(mac)}
	}
	x.wantProbed(from(1, "", 0), 2)
	x.wantProbed(from(3, "", 0), 4)
	x.wantProbed(from(5, "", 0)) // the port is in blue
	x.wantProbed(from(0, "B", 1), 3, 4)
	x.wantProbed(from(0, "C", 1)) // the host is on B
	x.wantProbed(from(0, "B", 2)) // its labels are unknown
}

func TestOnlyRoutersAreProbedForANextHop(t *testing.T) {
	x := newTenantNode(t)
	n := *x.networks["red"]
	n.NextHops = addrs(ipN(9))
	x.SetNetwork(n, x.now)
	router := podIn("red", "routers", "a")
	router.Roles = model.RoleRouter
	x.plug(1, router)
	x.plug(2, podIn("red", "shop", "a"))
	x.wantProbed(snoop.Signal{Kind: snoop.Unknown, Network: "red", Node: "B", IP: ipN(9)}, 1)
	x.storeHost("B", podIn("red", "routers", "b"), 9)
	x.wantProbed(snoop.Signal{Kind: snoop.Silent, Network: "red", Node: "B", IP: ipN(9), MAC: macN(9)}, 1)
}
