// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/clusterwide"
)

const (
	otherIndex, otherName   = 11, "eth1"
	tunnelIndex, tunnelName = 12, "wg0"
	moveAfter               = 20 * time.Second // how long routes must prefer another device before it becomes the uplink
)

func parseAddrs(list string) (all []netip.Addr) {
	for a := range strings.FieldsSeq(list) {
		all = append(all, netip.MustParseAddr(a))
	}
	return all
}

// site is a simulated node whose agent runs without --uplink. The node has the device up0, which leads to node2, a
// second NIC and a tunnel. This node and node2 each have an address and a public key.
type site struct {
	*world
	state model.State
}

func inSite(t *testing.T, test func(*site)) {
	t.Helper()
	inWorld(t, func(w *world) {
		s := &site{w, good()}
		w.config.Uplinks = nil
		w.plug(otherIndex, otherName)
		for i := range w.links {
			w.links[i].Link.MAC = fmt.Sprintf("02:00:00:00:01:%02x", i)
			if l := &w.links[i].Link; strings.HasPrefix(l.Name, "v") {
				l.MTU = 1280 // with this MTU, the workloads' packets fit native SRv6
			}
		}
		w.plug(tunnelIndex, tunnelName)
		w.links[len(w.links)-1].Link.MTU = 1420
		w.routes.SetLinkAddresses(uplinkIndex, parseAddrs("192.0.2.1 fd00::1 fe80::1")...)
		w.routes.SetLinkAddresses(otherIndex, parseAddrs("198.51.100.1 198.51.100.77 fe80::11")...)
		w.routes.SetLinkAddresses(tunnelIndex, parseAddrs("10.9.0.1")...)
		s.edit("node1", func(n *model.Node) {
			n.Addresses = parseAddrs("192.0.2.1")
			n.PublicKey = testKey
		})
		s.edit("node2", func(n *model.Node) {
			n.Addresses = parseAddrs("192.0.2.2")
			n.NextHop = netip.Addr{}
			n.PublicKey = testKey
		})
		s.routeOver(uplinkIndex, "192.0.2.1")
		test(s)
	})
}

// edit changes an SRv6Node, and sends the change to the agent if one runs.
func (s *site) edit(name string, change func(*model.Node)) {
	n := s.state.Nodes[name]
	change(&n)
	s.state.Nodes[name] = n
	if s.agent != nil {
		s.say(model.Delta{Nodes: map[string]*model.Node{name: &n}})
		s.pass(time.Second)
	}
}

// routeOver sets the kernel's route to the address of node2, and notifies the agent if one runs.
func (s *site) routeOver(link int, source string) {
	s.routes.SetPath(netip.MustParseAddr("192.0.2.2"), routes.Path{Link: link, Source: netip.MustParseAddr(source), MTU: 1400, OnLink: true})
	if s.agent != nil {
		s.agent.routes <- struct{}{}
		s.pass(time.Second)
	}
}

// routeLocatorOver makes the kernel's route to the locator of node2 leave by another device.
func (s *site) routeLocatorOver(link int, name string) {
	gateway := netip.MustParseAddr("fe80::fe")
	s.routes.SetLink(link, routes.Link{Name: name, MAC: packet.MAC{2, 0, 0, 0, 1, 1}, MTU: 1600})
	s.routes.SetNeighbor(routes.Neighbor{Link: link, IP: gateway, MAC: packet.MAC{2, 0, 0, 0, 9, 8}, Usable: true})
	l, err := srv6.LocatorFrom(s.state.Nodes["node2"].Locator)
	if err != nil {
		s.t.Fatal(err)
	}
	s.routes.SetHops(srv6.NewSID(l, srv6.DefaultFunction, 0, 0).Addr(), routes.Hop{Link: link, Gateway: gateway, Weight: 1})
}

func (s *site) boot() {
	s.start()
	s.listLinks()
	s.say(all(s.state))
	s.pass(time.Second)
}

func (s *site) status() (st status.Status) {
	s.ask(func() { st = s.agent.status() })
	return st
}

// wantUplink fails the test unless the agent's uplink is the given device. If "idle" is empty, the uplink must be
// attached. Otherwise the agent must report why the uplink is not attached, and that reason must contain "idle".
func (s *site) wantUplink(device, idle string) {
	s.t.Helper()
	got := s.status().Uplinks
	if len(got) != 1 || got[0].Device != device || (got[0].Mode != "") != (idle == "") || !strings.Contains(got[0].Idle, idle) {
		s.t.Fatalf("the uplinks are %+v, want %s with the reason %q", got, device, idle)
	}
}

func (s *site) wantHealthy() {
	s.t.Helper()
	if st := s.status(); len(st.Findings.AtLeast(finding.Problem)) > 0 {
		s.t.Errorf("the agent reports %q", st.Findings)
	}
}

// published returns the addresses, the transport and the link-local address that the agent would write to its SRv6Node.
func (s *site) published() (text string) {
	s.ask(func() {
		if r := s.agent.node.Receives(); r != nil {
			text = fmt.Sprint(r.Addresses, " ", r.Transport, " ", r.LinkLocal)
		}
	})
	return strings.TrimSuffix(text, " invalid IP")
}

func TestAgentFindsItsUplinkAndAddress(t *testing.T) {
	self := func(addresses, uplink string) func(*site) {
		return func(s *site) {
			s.edit("node1", func(n *model.Node) {
				n.Addresses = parseAddrs(addresses)
				n.Uplink = uplink
			})
		}
	}
	flag := func(entry string) func(*site) { return func(s *site) { s.config.Uplinks = []string{entry} } }
	alone := func(s *site) {
		delete(s.state.Nodes, "node2")
		clear(s.state.FDB)
		clear(s.state.Neighbors)
	}
	udp := func(s *site) { s.config.Transport = model.UDP }
	tunnel := func(s *site) { s.routeOver(tunnelIndex, "10.9.0.1") }
	for _, c := range []struct {
		name                    string
		setup                   []func(*site)
		device, idle, published string
	}{
		{"the route to the other node decides", nil, uplinkName, "", "[192.0.2.1] native fe80::1"},
		{"both families", []func(*site){self("fd00::1 203.0.113.9 192.0.2.1", "")}, uplinkName, "", "[fd00::1 192.0.2.1] native fe80::1"},
		{"a tunnel that is not up yet", []func(*site){self("10.8.0.1", "")}, uplinkName, "", "[10.8.0.1] native fe80::1"},
		{"the flag does not bypass a missing tunnel", []func(*site){self("10.8.0.1", ""), flag(uplinkName)}, uplinkName, "", "[10.8.0.1] native fe80::1"},
		{"a typo keeps the published address", []func(*site){self("192.0.2.11", ""), func(s *site) {
			s.edit("node1", func(n *model.Node) {
				n.Receives = &model.Receives{Addresses: parseAddrs("192.0.2.1")}
			})
		}}, uplinkName, "", "[192.0.2.1] native fe80::1"},
		{"no address", []func(*site){self("", "")}, uplinkName, "", "[] native fe80::1"},
		{"a pattern", []func(*site){flag("e*")}, otherName, "", "[198.51.100.1] native fe80::11"},
		{"a pattern prefers the route", []func(*site){flag("*")}, uplinkName, "", "[192.0.2.1] native fe80::1"},
		{"a CIDR", []func(*site){flag("198.51.100.64/26")}, otherName, "", "[198.51.100.77] native fe80::11"},
		{"spec.uplink overrides the flag", []func(*site){flag("eth0"), self("192.0.2.1", otherName)}, otherName, "", "[198.51.100.1] native fe80::11"},
		{"alone", []func(*site){alone, self("198.51.100.1", "")}, otherName, "", "[198.51.100.1] native fe80::11"},
		{"alone without an address", []func(*site){alone, self("", ""), func(s *site) {
			s.routes.SetPath(netip.MustParseAddr("203.0.113.254"), routes.Path{Link: otherIndex})
		}}, otherName, "", "[] native fe80::11"},
		{"a tunnel", []func(*site){udp, tunnel, self("10.9.0.1", "")}, tunnelName, "set to udp", "[10.9.0.1] udp"},
		{"the flag does not bypass a tunnel", []func(*site){tunnel, self("10.9.0.1", ""), flag(uplinkName)}, uplinkName, "", "[10.9.0.1] native fe80::1"},
		{"IPv6 is off", []func(*site){udp, func(s *site) { s.routes.SetLinkAddresses(uplinkIndex, parseAddrs("192.0.2.1")...) }},
			uplinkName, "set to udp", "[192.0.2.1] udp"},
		{"a foreign program", []func(*site){udp, func(s *site) { s.devices.PlantForeign(uplinkIndex) }}, uplinkName, "set to udp", "[192.0.2.1] udp"},
		{"transport udp", []func(*site){udp}, uplinkName, "set to udp", "[192.0.2.1] udp"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inSite(t, func(s *site) {
				for _, setup := range c.setup {
					setup(s)
				}
				if c.device == otherName && len(s.state.Nodes) > 1 {
					s.routeLocatorOver(otherIndex, otherName)
				}
				s.boot()
				s.wantUplink(c.device, c.idle)
				if got := s.published(); got != c.published {
					t.Errorf("the agent publishes %q, want %q", got, c.published)
				}
				if waiting := s.waiting(); len(waiting) > 0 {
					t.Errorf("the agent waits for %q", waiting)
				}
				if n := s.devices.Tries("attach " + c.device); c.idle != "" && n > 0 {
					t.Errorf("the agent tried %d times to attach", n)
				}
			})
		})
	}
}

// A lack of file descriptors is temporary. The agent must attach the uplink afterwards, and must not detach a working
// uplink meanwhile.
func TestUplinkOutlastsALackOfFileDescriptors(t *testing.T) {
	inSite(t, func(s *site) {
		const attach, keep = "attach " + uplinkName, "keep " + uplinkName
		s.devices.FailWith(attach, 2, unix.EMFILE)
		s.boot()
		s.pass(time.Minute)
		s.wantUplink(uplinkName, "")
		attached, kept := s.devices.Tries(attach), s.devices.Tries(keep)
		s.devices.FailWith(keep, 2, unix.EMFILE)
		s.pass(5 * time.Minute)
		s.wantHealthy()
		if s.devices.Tries(keep) <= kept+2 || s.devices.Tries(attach) != attached {
			t.Errorf("the agent checked the uplink %d times and attached it %d times, want more than 2 and 0",
				s.devices.Tries(keep)-kept, s.devices.Tries(attach)-attached)
		}
	})
}

func TestUplinkFollowsOnlyALastingChangeOfTheRoute(t *testing.T) {
	inSite(t, func(s *site) {
		s.boot()
		for range 3 {
			s.routeOver(otherIndex, "198.51.100.1")
			s.pass(moveAfter / 2)
			s.routeOver(uplinkIndex, "192.0.2.1")
		}
		s.edit("node2", func(n *model.Node) { n.Dead = true })
		s.pass(2 * moveAfter)
		s.wantUplink(uplinkName, "")
		if n := s.devices.Tries("attach " + uplinkName); n != 1 {
			t.Errorf("the agent attached %d times, want 1", n)
		}
		s.edit("node2", func(n *model.Node) { n.Dead = false })
		s.routeOver(otherIndex, "198.51.100.1")
		s.pass(moveAfter)
		s.wantUplink(otherName, "")
		if ids, _ := s.devices.Attached(); ids[uplinkIndex] != 0 {
			t.Error("the previous uplink still has the XDP program")
		}
	})
}

func TestRestartKeepsTheUplinkUnlessTheTransportIsUDP(t *testing.T) {
	inSite(t, func(s *site) {
		s.config.Uplinks = []string{uplinkName}
		s.boot()
		before, ids := s.published(), s.devices.IDs()[uplinkName]
		s.die()
		s.config.Uplinks = nil
		s.boot()
		s.wantUplink(uplinkName, "")
		if got := s.published(); got != before || s.devices.IDs()[uplinkName] != ids {
			t.Errorf("the agent publishes %q instead of %q, or has replaced the XDP program", got, before)
		}
		s.die()
		s.config.Transport = model.UDP
		s.config.SweepGrace = time.Hour
		s.boot()
		if ids, _ := s.devices.Attached(); ids[uplinkIndex] != 0 {
			t.Error("the uplink still has the XDP program with --transport udp")
		}
	})
}

func TestUplinkThatIsDownKeepsItsPublishedValues(t *testing.T) {
	inSite(t, func(s *site) {
		s.edit("node1", func(n *model.Node) { n.Addresses = parseAddrs("fd00::1 192.0.2.1") })
		s.edit("node2", func(n *model.Node) {
			n.Receives = &model.Receives{Addresses: parseAddrs("192.0.2.2")}
		})
		s.boot()
		before := s.published()
		var r *model.Receives
		s.ask(func() { r = s.agent.node.Receives() })
		s.edit("node1", func(n *model.Node) { n.Receives = r })
		s.routes.SetLinkAddresses(uplinkIndex, parseAddrs("192.0.2.1")...)
		s.link(uplinkName, func(l *linkmon.Link) { l.Admin = false })
		s.pass(time.Minute)
		if got := s.published(); got != before {
			t.Errorf("the agent publishes %q, want %q", got, before)
		}
		if waiting := s.waiting(); len(waiting) != 1 || !strings.Contains(waiting[0], "up0: the uplink is set down") {
			t.Errorf("the agent waits for %q, want the uplink", waiting)
		}
	})
}

func TestNodeWithoutAttachedUplinkReportsUnreachableNodes(t *testing.T) {
	inSite(t, func(s *site) {
		s.config.Transport = model.UDP
		s.boot()
		s.edit("node2", func(n *model.Node) { n.Addresses = parseAddrs("192.0.2.99") })
		if got := s.told()["status"]; len(got) != 1 || !strings.Contains(got[0], "Node node2: it is unreachable") {
			t.Errorf("the agent reports %q, want node2", got)
		}
	})
}

func TestWrongOverrideChangesNothing(t *testing.T) {
	for value, want := range map[string]string{
		"eht1": "no device matches eht1", "203.0.113.0/24": "no device matches", "a/b": "invalid device name", "up0,eth1": "it has 2 entries",
		"v1": "no device matches v1",
	} {
		t.Run(value, func(t *testing.T) {
			inSite(t, func(s *site) {
				s.boot()
				s.edit("node1", func(n *model.Node) { n.Uplink = value })
				s.pass(2 * moveAfter)
				s.wantUplink(uplinkName, "")
				if st := s.status(); !st.Ready || len(st.Findings.Only(finding.Problem)) != 1 || !strings.Contains(st.Findings.Only(finding.Problem).Strings()[0], want) {
					t.Errorf("the agent reports %q, want only the problem %q", st.Findings, want)
				}
				s.edit("node1", func(n *model.Node) { n.Uplink = "" })
				s.wantHealthy()
			})
		})
	}
}

func TestUplinkFlagThatMatchesNothingIsAFault(t *testing.T) {
	for _, entry := range []string{"eht0", "ens*", "203.0.113.0/24"} {
		t.Run(entry, func(t *testing.T) {
			inSite(t, func(s *site) {
				s.boot()
				old := s.status()
				old.UDP = &status.Uplink{Device: "udp", Up: true, Queues: 1}
				s.die()
				s.config.Uplinks = []string{entry}
				s.boot()
				want := "--uplink " + entry + ": device does not exist"
				if waiting := s.waiting(); len(waiting) != 1 || !strings.Contains(waiting[0], want) {
					t.Errorf("the agent waits for %q, want %q", waiting, want)
				}
				s.ask(func() {
					if err := s.agent.node.CanReplace(&old, 0); err == nil || !strings.HasPrefix(err.Error(), want) {
						t.Errorf("CanReplace returned %v, want %q", err, want)
					}
				})
			})
		})
	}
}

// A merge patch leaves omitted fields unchanged. So the patch must explicitly clear every field that the node
// withdraws.
func TestStatusPatchRemovesWithdrawnFields(t *testing.T) {
	udp := &model.Receives{Transport: model.UDP, Addresses: parseAddrs("fd00::1"), UDPPort: 4754, PublicKey: testKey}
	native := &model.Receives{Transport: model.Native, Addresses: []netip.Addr{}, LinkLocal: netip.MustParseAddr("fe80::1")}
	for _, c := range []struct {
		receives *model.Receives
		want     string
	}{
		{nil, ``},
		{native, `"receives":{"addresses":null,"linkLocal":"fe80::1","publicKey":null,"transport":"Native","udpPort":null}`},
		{udp, `"receives":{"addresses":["fd00::1"],"linkLocal":null,"publicKey":"CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=","transport":"UDP","udpPort":4754}`},
	} {
		if got, want := statusPatch(c.receives), `{"status":{`+c.want+`}}`; got != want {
			t.Errorf("the patch is %s, want %s", got, want)
		}
	}
}

func TestLocatorPoolDefaultAppliesOnlyWithAnAPIServer(t *testing.T) {
	for _, c := range []struct{ pool, manifests, want string }{
		{clusterwide.DefaultLocatorPool, "", clusterwide.DefaultLocatorPool}, {"none", "", ""}, {clusterwide.DefaultLocatorPool, "/etc/picot", ""}, {"none", "/etc/picot", ""},
	} {
		config := DefaultConfig()
		config.LocatorPool = c.pool
		config.Manifests = c.manifests
		if err := config.ValidateValues(); err != nil || config.locatorPool() != c.want {
			t.Errorf("%+v: the pool is %q and the error %v", c, config.locatorPool(), err)
		}
	}
}

func TestMistypedAddressIsReported(t *testing.T) {
	inSite(t, func(s *site) {
		s.config.Transport = model.UDP
		s.edit("node1", func(n *model.Node) {
			n.Receives = &model.Receives{Addresses: parseAddrs("192.0.2.1")}
		})
		s.boot()
		for _, step := range []struct {
			address  string
			reported bool
		}{{"192.0.2.11", true}, {"192.0.2.1", false}} {
			s.edit("node1", func(n *model.Node) { n.Addresses = parseAddrs(step.address) })
			problems := strings.Join(s.status().Findings.Only(finding.Problem).Strings(), "\n")
			if strings.Contains(problems, "no device of this node has the address "+step.address) != step.reported {
				t.Errorf("with the address %s the problems are %q", step.address, problems)
			}
		}
	})
}
