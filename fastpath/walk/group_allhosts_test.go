// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"slices"
	"testing"
	"time"

	"picot.dev/picot/fastpath/group"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// allMembers lists the copies of a frame from host a that reaches all members of a club.
const allMembers = "b c d node2 node3"

func notIP(to, from packet.MAC, header ...byte) []byte {
	return slices.Concat(to[:], from[:], header, make([]byte, 46))
}

func pppoe(to, from packet.MAC) []byte { return notIP(to, from, 0x88, 0x63) }

func isis(from packet.MAC) []byte {
	return notIP(packet.MAC{1, 0x80, 0xc2, 0, 0, 0x15}, from, 0, 49, 0xfe, 0xfe, 3)
}

func TestLinkControlGroupsNeedNoReport(t *testing.T) {
	for _, to := range []string{"224.0.0.5", "224.0.0.18", "224.0.0.255", "ff02::5", "ff02::12", "ff02::1:6"} {
		c := newClub(t, map[bool]string{true: "239.1.1.1", false: "ff05::1:1"}[Addr(to).Is4()])
		c.change('a', func(p *table.Port) { p.Security = model.SecurityMACAndIP })
		c.want(to, 'a', c.to(Addr(to), 'a', udp(1, 2)), allMembers)
		c.want(to+" from another node", 'e', c.to(Addr(to), 'e', udp(1, 2)), "a b c d")
		c.allow('b', nothing, notIsolated)
		c.want(to+" with a policy", 'e', c.to(Addr(to), 'e', udp(1, 2)), "a policy_ingress c d")
	}
}

func TestOtherFramesToAllHostsCrowdOutNoHeartbeat(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	mdns := c.to(Addr("224.0.0.251"), 'a', udp(5353, 5353))
	hsrp := c.to(Addr("224.0.0.102"), 'a', udp(1985, 1985))
	passed := 0
	for range 100 {
		n, _ := c.passed(mdns, 100, 100*time.Millisecond)
		c.want("a heartbeat during a flood", 'a', hsrp, allMembers)
		passed += n
	}
	if passed > 200+10*100+1 {
		t.Errorf("%d frames reached all hosts in 10 s", passed)
	}
}

// A router sends the heartbeats of all its instances at once.
func TestHeartbeatsOfHonestRoutersAllPass(t *testing.T) {
	const hsrp = 1985
	inClubsOnALAN(t, true, func(c *club) {
		for _, x := range []struct {
			instances int
			every     time.Duration
		}{{130, time.Second}, {30, 250 * time.Millisecond}, {510, time.Second}, {20, 10 * time.Millisecond}} {
			for _, router := range []byte("ax") {
				heartbeat := c.to(c.allHosts(), router, udp(hsrp, hsrp))
				for range 5 * time.Second / x.every {
					c.w.Now += int64(x.every)
					for range x.instances {
						if got := c.fates(router, heartbeat); got == "group_rate_limit" {
							c.T.Fatalf("%c with %d instances every %v loses a heartbeat", router, x.instances, x.every)
						}
					}
				}
			}
		}
	})
}

func TestAFloodOfHeartbeatsIsLimitedAndCrowdsOutNothing(t *testing.T) {
	const furtherCopies = 6 // for the club's own members
	for members, want := range map[int]int{0: 2000 + 2000, 97: (16_000 + 100_000) / (97 + furtherCopies)} {
		c := newClub(t, "239.1.1.1")
		c.addMembers(members)
		hsrp := c.to(Addr("224.0.0.102"), 'a', udp(1985, 1985))
		if passed, _ := c.passed(hsrp, 10_000, time.Second); passed < want*99/100 || passed > want*101/100 {
			t.Errorf("%d more members: %d heartbeats passed in a second, want %d", members, passed, want)
		}
		if passed, _ := c.passed(c.to(Addr("224.0.0.251"), 'a', udp(5353, 5353)), 50, 0); passed != 50 {
			t.Errorf("%d more members: %d of 50 other frames passed", members, passed)
		}
	}
}

func TestDroppedHeartbeatsAreReported(t *testing.T) {
	inClubsOnALAN(t, true, func(c *club) {
		for _, host := range []byte("ax") {
			for _, port := range []uint16{2, 1985} {
				for range 3000 {
					c.fates(host, c.to(c.allHosts(), host, udp(1, port)))
				}
			}
			got := c.w.DroppedFlows.Take()
			if host == 'a' && len(got) > 0 {
				got = got[1:] // a member's other frames are reported too
			}
			if len(got) != 1 || got[0].Port != c.ports[host] || got[0].Cause != walk.CauseGroupRate || !got[0].Protocol.IsHeartbeat() {
				c.T.Errorf("the flood of %c is reported as %+v", host, got)
			}
		}
	})
}

func TestAStreamToAGroupCrowdsOutNoHeartbeat(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	stream := c.to(c.group, 'a', udp(1, 2))
	c.passed(stream, 10_000, 0)
	c.want("the stream", 'a', stream, "group_rate_limit")
	c.want("a heartbeat", 'a', c.to(Addr("224.0.0.102"), 'a', udp(1985, 1985)), allMembers)
	corosync := c.to(c.group, 'a', udp(5405, 5405))
	c.passed(corosync, 10_000, 0)
	c.want("a flood of heartbeats", 'a', corosync, "group_rate_limit")
}

func TestFramesWithoutIPPassOnlyBetweenPortsWithoutSecurity(t *testing.T) {
	for name, from := range map[string]func(packet.MAC) []byte{
		"IS-IS": isis,
		"PPPoE": func(from packet.MAC) []byte { return Tagged(pppoe(packet.Broadcast, from), 7) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newClub(t, "239.1.1.1")
			c.want("all ports are off", 'a', from(hostMAC('a')), allMembers)
			c.want("another host's MAC", 'a', from(hostMAC('e')), "static_mac_conflict")
			c.change('b', func(p *table.Port) { p.Security = model.SecurityMAC })
			c.change('c', func(p *table.Port) { p.Security = model.SecurityMACAndIP })
			c.want("strict receivers", 'a', from(hostMAC('a')), "d node2 node3")
			c.want("strict receivers, from another node", 'e', from(hostMAC('e')), "a d")
			c.want("a sender with MAC", 'b', from(hostMAC('b')), "not_flooded_other")
			c.want("a sender with MACAndIP", 'c', from(hostMAC('c')), "not_flooded_other")
			c.network.Isolation.Rules = []model.IsolationRule{{From: Apps("a"), To: Apps("d", "h")}}
			c.Must(c.SetNetwork(c.network))
			c.want("isolation", 'a', from(hostMAC('a')), "node2")
			c.w.Now += int64(time.Second)
			_, passed := c.passed(from(hostMAC('a')), 10_000, time.Second)
			want := map[string]int{"IS-IS": 4000, "PPPoE": 300}[name] // IS-IS has the limit of heartbeats
			if passed < want-1 || passed > want+1 {
				t.Errorf("%d frames passed in a second, want %d", passed, want)
			}
			c.network.Multicast = model.Multicast{}
			c.Must(c.SetNetwork(c.network))
			c.want("multicast is disabled", 'a', from(hostMAC('a')), "not_flooded_other")
			c.want("multicast is disabled, from another node", 'e', from(hostMAC('e')), "inner_multicast")
		})
	}
}

func TestPoliciesDecideEachCopyWithoutIP(t *testing.T) {
	const out = "policy_egress"
	const none = out + " " + out + " " + out + " " + out + " " + out + " " + out + " " + out
	for _, to := range []packet.MAC{packet.Broadcast, {1, 0x1b, 0x19, 0, 0, 0}} {
		c := newClub(t, "239.1.1.1")
		request := pppoe(to, hostMAC('a'))
		c.allow('a', nothing, allowing(0, block("0.0.0.0/0")))
		c.want("an ipBlock", 'a', request, none)
		c.allow('a', nothing, allowing(0, pods("b", "f")))
		c.allow('b', allowing(0, pods("a")), nothing)
		c.want("a policy cannot read LLC", 'a', isis(hostMAC('a')), none)
		c.want("before the request", 'f', pppoe(hostMAC('a'), hostMAC('f')), "policy_ingress")
		c.want("labels", 'a', request, "b "+out+" "+out+" "+out+" node2/f "+out+" "+out)
		c.want("a local answer", 'b', pppoe(hostMAC('a'), hostMAC('b')), "a")
		c.want("a remote answer", 'f', pppoe(hostMAC('a'), hostMAC('f')), "a")
		c.want("an answer to another host", 'b', pppoe(hostMAC('c'), hostMAC('b')), out)
		c.want("a host that was not asked", 'g', pppoe(hostMAC('a'), hostMAC('g')), "policy_ingress")
		c.want("another EtherType", 'f', notIP(hostMAC('a'), hostMAC('f'), 0x88, 0xb5), "policy_ingress")
		c.want("ingress", 'e', pppoe(to, hostMAC('e')), "policy_ingress policy_ingress c d")

		sent := pppoe(to, hostMAC('e'))
		narrowed := group.AppendTrailer(slices.Clone(sent))
		group.Narrow(narrowed, 'c')
		c.want("addressed to one member", 'e', narrowed, "c")
		c.want("addressed to one member by a workload", 'd', narrowed, "not_flooded_other")
		c.each(c.Snapshot(), 'e', narrowed, func(f *walk.Frame) {
			if !slices.Equal(f.Bytes(), sent) {
				t.Errorf("the member got %x for %x", f.Bytes(), sent)
			}
		})
	}
}

func TestEqualSegmentsOfTwoNodesAreTwoMembers(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	c.Must(c.SetMember(Red, "node2", 'h', Member("g")))
	c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('g'), Node: "node2", Segment: 'h'}))
	c.Must(c.SetFDB(Red, table.FDBEntry{MAC: hostMAC('h'), Node: "node3", Segment: 'h', Groups: []packet.IP{ipOf(c.group)}}))
	c.allow('a', nothing, notIsolated)
	c.want("request", 'a', c.to(c.group, 'a', udp(1, 2)), "b c node2 node3")
	c.want("answer from node2", 'h', c.unicast('g', 'a', udp(2, 1)), "policy_ingress")
}
