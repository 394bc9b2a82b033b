// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// onAMixedLAN is like inClubsOnALAN, with multicast. The members a and b are relaxed, and c and d are strict.
func onAMixedLAN(t *testing.T, test func(c *club)) {
	inClubsOnALAN(t, true, func(c *club) {
		makeAllStrict(c.Node)
		c.change('a', func(p *table.Port) { p.Security = model.SecurityNone })
		c.change('b', func(p *table.Port) { p.Security = model.SecurityMAC })
		c.network.PortSecurity = model.SecurityMAC
		c.network.Learning.Enabled = true
		c.Must(c.SetNetwork(c.network))
		suppressor, err := snoop.NewSuppressor(snoop.DefaultSuppressorOptions())
		c.Must(err)
		c.w.Snoop(c.ports['a'], suppressor)
		test(c)
	})
}

func makeAllStrict(n *Node) {
	for _, p := range n.Snapshot().Ports {
		if p.ID != 0 && !p.External {
			p.Security = model.SecurityMACAndIP
			n.Must(n.SetPort(p))
		}
	}
}

// asks returns a host's request for the address of "owner".
func (c *club) asks(host, owner byte) []byte {
	return request(c.T, hostMAC(host), c.address(host), c.address(owner))
}

// wantTargets is like want, for a request whose destination MAC may change.
func (c *club) wantTargets(what string, from byte, frame []byte, want string) {
	c.T.Helper()
	var all []string
	s := c.Snapshot()
	c.each(s, from, frame, func(f *walk.Frame) {
		if f.Verdict == walk.Local {
			all = append(all, s.Ports[f.Port].Name)
		} else {
			all = append(all, f.Verdict.String())
		}
	})
	if got := strings.Join(all, " "); got != want {
		c.T.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func (c *club) learnAddress(address, owner byte) {
	c.Must(c.SetNeighbor(Red, table.NeighborEntry{IP: c.address(address), MAC: hostMAC(owner)}))
}

func (c *club) killNode2() {
	s := c.Snapshot()
	node := s.Node(s.FDB(s.PortByID(c.ports['a']).Net, hostMAC('e').Uint64())).Node
	node.Alive = false
	c.Must(c.SetNode(node))
}

func (c *club) deny(from, to []model.IsolationPeer) {
	c.network.Isolation.Rules = []model.IsolationRule{{From: from, To: to}}
	c.Must(c.SetNetwork(c.network))
}

func (c *club) removePrefixes() {
	c.network.Prefixes = nil
	c.Must(c.SetNetwork(c.network))
}

func (c *club) otherSubnet() netip.Addr {
	if c.group.Is4() {
		return Addr("192.0.2.1")
	}
	return Addr("2001:db8:77::1")
}

func TestRelaxedMembersGetTheLANsRequestsForUnknownAddresses(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.want("unknown", 'x', c.asks('x', 'v'), "a b")
		c.wantConsumed("static on another node", 'x', c.asks('x', 'e'))
		c.learnAddress('v', 'b')
		c.wantTargets("learned here", 'x', c.asks('x', 'v'), "b")
		c.learnAddress('v', 'e')
		c.wantConsumed("learned on another node", 'x', c.asks('x', 'v'))
		c.killNode2()
		c.want("learned on a dead node", 'x', c.asks('x', 'v'), "a b")
		c.wantConsumed("static on a dead node", 'x', c.asks('x', 'e'))

		far := request(c.T, hostMAC('x'), c.address('x'), c.otherSubnet())
		c.wantConsumed("outside the prefixes", 'x', far)
		c.removePrefixes()
		c.want("without prefixes", 'x', far, "a b")
		c.deny([]model.IsolationPeer{{Outside: true}}, Apps("a"))
		c.want("one is isolated", 'x', far, "b")
	})
}

// addRelaxed adds ports with port security MAC.
func (c *club) addRelaxed(count int) {
	for i := range count {
		id, err := c.NewPortID()
		c.Must(err)
		c.Must(c.SetPort(table.Port{ID: id, Name: fmt.Sprint("guest", i), Network: Red, MTU: 1500, Security: model.SecurityMAC}))
	}
}

// scan sends a request from the LAN many times, and returns the number of copies that members get.
func (c *club) scan(requests int, gap time.Duration) (copies int) {
	s := c.Snapshot()
	frame := c.asks('x', 'v')
	for range requests {
		c.w.Now += int64(gap)
		c.each(s, 'x', frame, func(f *walk.Frame) {
			if f.Verdict == walk.Local {
				copies++
			}
		})
	}
	return copies
}

func TestAScanReachesEveryRelaxedMember(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.addRelaxed(18)
		if got := c.scan(1024, 0); got != 1024*20 {
			c.T.Errorf("20 members got %d copies of 1,024 requests", got)
		}
	})
}

func TestAFloodOfRequestsCausesFewCopiesAndLeavesRoomForOthers(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.removePrefixes()
		if got := c.scan(13000, 0); got != 25600 {
			c.T.Errorf("a burst has caused %d copies, want 25,600", got)
		}
		c.want("another host", 'y', c.asks('y', 'v'), "a b")
		c.want("a member", 'a', c.asks('a', 'v'), "lan b")
		c.wantTargets("a known address", 'x', c.asks('x', 'c'), "c")
		c.want("multicast", 'x', c.to(c.allHosts(), 'x', udp(1, 2)), "a b c d")
		c.addRelaxed(18)
		if got := c.scan(1000, time.Millisecond); got != 2500 {
			c.T.Errorf("the next second has caused %d copies, want 2,500", got)
		}
	})
}

func TestAMemberHearsEachAskerWhoseAddressIsNotStatic(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		fromLease := func(owner byte) []byte { return request(c.T, hostMAC('b'), c.address('v'), c.address(owner)) }
		c.wantTargets("an outside host", 'x', c.asks('x', 'c'), "c")
		c.wantTargets("a guest", 'b', fromLease('c'), "c")
		c.wantTargets("a guest on another node", 'b', fromLease('e'), "remote")
		c.wantTargets("a MAC that is not learned yet", 'a', c.asks('z', 'c'), "answered")
		c.wantTargets("a static address", 'b', c.asks('b', 'c'), "answered")
		c.wantTargets("another's static address", 'b', request(c.T, hostMAC('b'), c.address('e'), c.address('c')), "answered")
		for _, host := range []byte("xb") {
			c.wantTargets("a check for duplicates", host, request(c.T, hostMAC(host), netip.Addr{}, c.address('c')), "answered")
		}
		c.deny(Apps("c"), append(Apps("b"), model.IsolationPeer{Outside: true}))
		c.wantTargets("it may not answer the host", 'x', c.asks('x', 'c'), "answered")
		c.wantTargets("it may not answer the guest", 'b', fromLease('c'), "answered")
	})
}

func TestWithoutPrefixesOnlyARPAndNDTeachAnAddress(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.removePrefixes()
		forwarded := c.otherSubnet()
		own := forwarded.Next()
		c.want("packet", 'a', datagram(c.T, hostMAC('x'), hostMAC('a'), forwarded, c.address('x')), "lan")
		c.fates('a', request(c.T, hostMAC('a'), own, forwarded))
		if got := c.w.Observations.Take(); len(got) != 1 || got[0].IP.Addr() != own {
			c.T.Errorf("got the observations %+v, want only %s", got, own)
		}
	})
}

func TestAGuestThatTakesAnAddressOutsideThePrefixesIsReported(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.fates('b', request(c.T, hostMAC('b'), netip.Addr{}, c.address('v')))
		c.fates('b', request(c.T, hostMAC('b'), netip.Addr{}, c.otherSubnet()))
		if got := c.w.Refusals.Take(); len(got) != 1 || got[0].IP.Addr() != c.otherSubnet() {
			c.T.Errorf("got the refusals %+v, want only %s", got, c.otherSubnet())
		}
	})
}

func TestALearnedAddressGivesWayToTheLAN(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.learnAddress('v', 'b')
		c.want("request for a local owner", 'a', c.asks('a', 'v'), "lan b")
		c.want("the former owner asks", 'b', c.asks('b', 'v'), "lan")
		c.learnAddress('v', 'e')
		c.wantTargets("request for a remote owner", 'a', c.asks('a', 'v'), "lan remote")
		c.wantTargets("a strict member asks", 'c', c.asks('c', 'v'), "remote")
		c.want("announcement", 'x', c.announces('x', 'v'), "a b")
		c.want("answer", 'x', reply(c.T, hostMAC('a'), hostMAC('x'), c.address('v')), "a")
		c.want("answer to a strict member", 'x', reply(c.T, hostMAC('c'), hostMAC('x'), c.address('v')), "external_inside_source")

		c.killNode2()
		c.want("the node is down", 'x', c.announces('x', 'v'), "a b")
		c.want("a request after that", 'a', c.asks('a', 'v'), "lan b")
		c.want("a static address", 'x', c.announces('x', 'e'), "external_inside_source")
		c.deny([]model.IsolationPeer{{Outside: true}}, Apps("e"))
		c.want("the owner is isolated", 'x', c.announces('x', 'v'), "external_inside_source")
	})
}

func TestTheLANCannotTakeALinkLocalAddressThatAStrictMemberMayHave(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		for ip, want := range map[string]string{"fe80::1c2d:3e4f:5a6b:7c8d": "external_inside_source", "fe80::1": "a b"} {
			c.Must(c.SetNeighbor(Red, table.NeighborEntry{IP: Addr(ip), MAC: hostMAC('e')}))
			c.want(ip, 'x', announcement(c.T, hostMAC('x'), Addr(ip)), want)
		}
	})
}

func TestALearnedMACOfAnotherNodeGivesWayToTheLAN(t *testing.T) {
	for name, row := range map[string]struct {
		paths string // the ways by which an announcement arrives: x is the LAN, and e the underlay
		want  string
	}{
		"returned by the switch":         {"ex", "node2"},
		"returned before its first copy": {"xe", "node2"},
		"from an outside host":           {"x", "lan"},
		"repeated by an outside host":    {"xxx", "lan"},
	} {
		onAMixedLAN(t, func(c *club) {
			c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('v'), Node: "node2", Segment: 'e'}))
			toMAC := c.unicast('a', 'v', udp(1, 2))
			for _, path := range []byte(row.paths) {
				c.fates(path, c.announces('v', 'v'))
				c.want(name+", at first", 'a', toMAC, "node2")
			}
			c.w.Now += int64(time.Second / 4)
			c.want(name, 'a', toMAC, row.want)
			c.want("a strict sender", 'c', c.unicast('c', 'v', udp(1, 2)), "node2")

			c.want("the owner sends again", 'e', c.unicast('v', 'a', udp(1, 2)), "a")
			c.want("after that", 'a', toMAC, "node2")
			c.want("unicast from the LAN", 'x', c.unicast('v', 'a', udp(1, 2)), "a")
			c.want("the same to a strict member", 'x', c.unicast('v', 'c', udp(1, 2)), "external_inside_source")
			c.want("its answer", 'a', toMAC, "lan")
			c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('v'), Node: "node3", Segment: 'h'}))
			c.want("a new owner", 'a', toMAC, "node3")
		})
	}
}

func TestWithoutMulticastAnAnnouncementThatTheUnderlayLosesClaimsNoMAC(t *testing.T) {
	inClubsOnALAN(t, false, func(c *club) {
		c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('v'), Node: "node2", Segment: 'e'}))
		c.wantConsumed("its copy on the LAN", 'x', c.announces('v', 'v'))
		c.w.Now += int64(time.Second)
		c.want("unicast to its sender", 'a', c.unicast('a', 'v', udp(1, 2)), "node2")
	})
}

func TestTheReturnedFramesOfAnIsolatedMemberClaimNothing(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('v'), Node: "node2", Segment: 'e'}))
		c.deny(Apps("a", "b", "e"), Apps("a", "b", "e"))
		for range 2 {
			c.wantConsumed("announcement", 'x', c.announces('v', 'v'))
			c.w.Now += int64(time.Second)
		}
		c.wantConsumed("multicast", 'x', c.to(c.allHosts(), 'v', udp(1, 2)))
		c.want("unicast to it", 'a', c.unicast('a', 'v', udp(1, 2)), "segment_denied")
	})
}

func TestWithoutPrefixesPoliciesTrustOnlyKnownAddresses(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.removePrefixes()
		c.allow('a', allowing(2, model.Peer{}), nothing)
		answer := ICMP6Frame(c.T, macX, hostMAC('a'), ip6Y, ip6X, packet.ICMPv6NeighAdvert, append([]byte{0x40, 0, 0, 0}, ip6Y.AsSlice()...))
		c.want("ND that a router may forward", 'a', answer, "policy_egress")
		c.fates('x', request(c.T, macX, ip6X, ip6Y))
		c.want("ND for a neighbour", 'a', answer, "lan")

		c.change('b', func(p *table.Port) { p.Member.Router = true })
		c.want("a router's own packet", 'b', c.unicast('b', 'a', udp(1, 2)), "a")
		forwarded := udp(1, 2).frame(c.T, hostMAC('a'), hostMAC('b'), c.otherSubnet(), c.address('a'))
		c.want("a packet that it forwards", 'b', forwarded, "policy_ingress")
	})
}

func TestAGuestHearsTheRouterWithWhichItSharesAMAC(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('v'), Port: c.ports['a']}))
		heartbeat := func(host byte) []byte {
			const hsrp = 1985
			frame := c.to(c.allHosts(), host, udp(1, hsrp))
			return withMACs(frame, packet.MAC(frame), hostMAC('v'))
		}
		c.fates('a', heartbeat('a'))
		c.wantConsumed("its own, returned", 'x', heartbeat('a'))
		c.want("before the other's", 'b', c.unicast('b', 'v', udp(1, 2)), "a")
		c.want("the other's", 'x', heartbeat('x'), "a b")
		c.want("after the other's", 'b', c.unicast('b', 'v', udp(1, 2)), "lan")
	})
}

func TestARangeHidesOutsideHostsOnlyFromStrictMembers(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.network.Allocation.Ranges = c.network.Prefixes
		c.Must(c.SetNetwork(c.network))
		c.want("request", 'b', c.asks('b', 'x'), "lan a")
		c.want("packet", 'b', c.unicast('b', 'x', udp(1, 2)), "lan")
		c.want("multicast", 'x', c.to(c.allHosts(), 'x', udp(1, 2)), "a b")
		c.wantTargets("the host asks", 'x', c.asks('x', 'b'), "b")
		c.want("the host asks for a strict member", 'x', c.asks('x', 'c'), "external_inside_source")
		c.want("the host has a member's address", 'x', c.announces('x', 'b'), "external_inside_source")

		event := func(member, address byte, cause walk.Cause) walk.DroppedFlow {
			return walk.DroppedFlow{
				Port: c.ports[member], Peer: packet.IPFromAddr(c.address(address)), MAC: hostMAC('x'),
				Cause: cause, Reason: walk.ReasonExternalSource, Inbound: true,
			}
		}
		want := []walk.DroppedFlow{event('c', 'x', walk.CauseHostInRange), event('b', 'b', walk.CauseConflict)}
		if got := c.w.DroppedFlows.Take(); !slices.Equal(got, want) {
			c.T.Errorf("the agent gets %+v, want %+v", got, want)
		}
	})
}

func TestTheFirstAnnouncementOfABackupRouterCorrectsTheMembersCaches(t *testing.T) {
	onAMixedLAN(t, func(c *club) {
		c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('v'), Node: "node2", Segment: 'e'}))
		c.learnAddress('v', 'v')
		c.wantConsumed("the members have the virtual MAC", 'x', c.announces('v', 'v'))
		c.learnAddress('v', 'h')
		c.wantConsumed("a failover between nodes", 'x', c.announces('v', 'v'))
		c.learnAddress('v', 'e')
		c.want("they have the MAC of the guest's card", 'x', c.announces('v', 'v'), "a b")
		c.fates('e', c.announces('v', 'v'))
		c.wantConsumed("the guest's own, returned", 'x', c.announces('v', 'v'))
	})
}
