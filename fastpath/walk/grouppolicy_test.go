// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"net/netip"
	"testing"
	"time"

	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

func pods(apps ...string) model.Peer { return model.Peer{Pods: Apps(apps...)[0].Pods} }

func block(prefix string, except ...netip.Addr) model.Peer {
	p := model.Peer{Block: netip.MustParsePrefix(prefix)}
	for _, a := range except {
		p.Except = append(p.Except, netip.PrefixFrom(a, a.BitLen()))
	}
	return p
}

// allowing returns the rules for one direction of a policy. The rules allow traffic with the peers on one UDP port, or
// on all ports and protocols if port is 0.
func allowing(port uint16, peers ...model.Peer) model.Direction {
	r := model.PolicyRule{Peers: peers}
	if port != 0 {
		r.Ports = []model.PolicyPort{{Protocol: packet.ProtoUDP, First: port, Last: port}}
	}
	return model.Direction{Isolates: true, Rules: []model.PolicyRule{r}}
}

func (c *club) allow(host byte, ingress, egress model.Direction) {
	c.Must(c.SetPolicy(Red, &model.Policy{
		Namespace: "default", Name: string(host), Pods: pods(string(host)).Pods, Ingress: ingress, Egress: egress,
	}))
}

// blocks returns the prefix of all addresses and the prefix of all multicast groups, in the test's address family.
func (c *club) blocks() (all, groups string) {
	if c.group.Is4() {
		return "0.0.0.0/0", "224.0.0.0/4"
	}
	return "::/0", "ff00::/8"
}

func TestPoliciesDecideEachCopy(t *testing.T) {
	const out, in = "policy_egress", "policy_ingress"
	inBothClubs(t, func(c *club) {
		all, groups := c.blocks()
		frame := c.to(c.group, 'a', udp(1, 2))
		for _, x := range []struct {
			name   string
			egress model.Direction
			want   string
		}{
			{"labels", allowing(2, pods("b", "d", "f", "g")), "b " + out + " " + out + " node2/f"},
			{"another port", allowing(3, pods("b", "f")), out + " " + out + " " + out + " " + out},
			{"the group's block", allowing(2, block(groups)), "b c node2/e node2/f"},
			{"a block with exceptions", allowing(2, block(all, c.address('b'), c.address('f'))), out + " c node2/e " + out},
			{"only ingress is isolated", notIsolated, "b c node2"},
		} {
			c.allow('a', nothing, x.egress)
			c.want(x.name, 'a', frame, x.want)
		}
		c.allow('b', allowing(2, pods("e")), notIsolated)
		c.want("ingress", 'a', frame, in+" c node2")
		c.want("ingress from another node", 'e', c.to(c.group, 'e', udp(1, 2)), in+" b c")
		c.want("a copy is no reply", 'e', c.to(c.group, 'e', udp(2, 1)), in+" "+in+" c")
	})
	c := newClub(t, "239.1.1.1")
	c.allow('a', notIsolated, allowing(9, block("10.0.0.0/24", c.address('b'), c.address('g'))))
	c.want("broadcast", 'a', c.to(Addr("10.0.0.255"), 'a', udp(1, 9)), out+" c d node2/e node2/f "+out+" node3/h")
}

func TestAMembersUnicastAnswerIsAReply(t *testing.T) {
	for name, egress := range map[string]func(c *club) model.Direction{
		"egress is free": func(*club) model.Direction { return notIsolated },
		"by label":       func(*club) model.Direction { return allowing(0, pods("b", "d", "f", "g")) },
		"by group": func(c *club) model.Direction {
			_, groups := c.blocks()
			return allowing(0, block(groups))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothClubs(t, func(c *club) {
				x, answer := &talk{own: c.group}, udp(2, 1)
				c.allow('a', nothing, egress(c))
				c.allow('b', allowing(0, pods("a")), nothing)
				c.want("before the request", 'b', c.unicast('b', 'a', answer), "policy_egress")
				c.want("before the request", 'f', c.unicast('f', 'a', answer), "policy_ingress")
				c.fates('a', c.to(c.group, 'a', udp(1, 2)))
				c.fates('a', c.to(c.group, 'a', x.ping(1)))
				for _, from := range []byte("bf") {
					for _, m := range []message{answer, answer.part(8, false), x.pong(1)} {
						c.want("answer", from, c.unicast(from, 'a', m), "a")
					}
				}
				c.want("to another host", 'b', c.unicast('b', 'c', answer), "policy_egress")
				c.want("to another port", 'f', c.unicast('f', 'a', udp(2, 3)), "policy_ingress")
				c.want("a request in the other direction", 'f', c.unicast('f', 'a', x.ping(1)), "policy_ingress")
				c.want("from a local host that was not asked", 'd', c.unicast('d', 'a', answer), "policy_ingress")
				c.want("from a remote host that was not asked", 'g', c.unicast('g', 'a', answer), "policy_ingress")
				c.want("with a member's source MAC", 'g', c.unicast('f', 'a', answer), "policy_ingress")
				c.want("with another host's source address", 'f', answer.frame(c.T, hostMAC('a'), hostMAC('f'), c.address('g'), c.address('a')), "policy_ingress")
				c.allow('a', nothing, nothing)
				c.want("without the rule", 'f', c.unicast('f', 'a', answer), "policy_ingress")
				c.allow('a', nothing, egress(c))
				c.w.Now += int64(5 * time.Minute)
				c.want("late", 'f', c.unicast('f', 'a', answer), "policy_ingress")
			})
		})
	}
}

func TestAnAnnouncementToAGroupIsNoQuestion(t *testing.T) {
	for name, m := range map[string]message{
		"VRRP":                {protocol: 112, data: make([]byte, 16)},
		"OSPF":                {protocol: 89, data: make([]byte, 16)},
		"an unknown protocol": {protocol: 253, data: make([]byte, 16)},
		"HSRP":                udp(1985, 1985),
	} {
		t.Run(name, func(t *testing.T) {
			inBothClubs(t, func(c *club) {
				c.allow('a', allowing(0, pods("e")), notIsolated)
				c.allow('c', notIsolated, nothing)
				c.want("the announcement", 'a', c.to(c.group, 'a', m), "b c node2")
				c.want("an allowed member", 'e', c.unicast('e', 'a', m), "a")
				c.want("a denied local member", 'b', c.unicast('b', 'a', m), "policy_ingress")
				c.want("a denied remote member", 'f', c.unicast('f', 'a', m), "policy_ingress")
				c.want("a member that may not send", 'c', c.unicast('c', 'a', m), "policy_egress")
			})
		})
	}
}

func TestOnlyTheAskedHostMayAnswerAFrameWithoutIP(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	c.allow('a', nothing, notIsolated)
	c.want("request", 'a', pppoe(hostMAC('b'), hostMAC('a')), "b")
	c.want("its answer", 'b', pppoe(hostMAC('a'), hostMAC('b')), "a")
	c.want("another host", 'c', pppoe(hostMAC('a'), hostMAC('c')), "policy_ingress")
}
