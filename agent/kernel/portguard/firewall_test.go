// SPDX-License-Identifier: Apache-2.0

package portguard_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

func inBothFamilies(t *testing.T, name string, test func(*testing.T, *underlay)) {
	testkit.RequireTool(t, "nft", "iptables", "ip6tables")
	for family, ipv6 := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name+"/"+family, func(t *testing.T) {
			t.Parallel()
			test(t, newUnderlay(t, ipv6))
		})
	}
}

// configure runs a script that sets up a firewall in ns. The script can call "only HOOK RULES" to add a chain that
// drops packets by default. That chain accepts neighbour discovery, packets inside VXLAN, and whatever RULES accept.
func (u *underlay) configure(t *testing.T, ns *testnet.NS, script string) {
	ip := "ip"
	if u.nodeAt.Addr().Is6() {
		ip = "ip6"
	}
	ns.Exec(t, "sh", "-ec", fmt.Sprintf(`ip=%s iptables=%s node=%s peer=%s pod=%s ports='udp dport { 4754, 4789 }'
		chain() { nft "table inet firewall { chain $1-$2 { type $1 hook $2 priority $3; $4; }; }"; }
		only() { chain filter $1 10 "policy drop; iifname overlay0 accept; oifname overlay0 accept; icmpv6 type 135-136 accept; $2"; }
		%s`, ip, u.iptables, u.nodeAt.Addr(), u.peerAt.Addr(), u.podAt, script))
}

// picot's UDP packets pass every firewall that VXLAN passes. Both nodes run the firewall, which treats picot's UDP port
// and VXLAN's UDP port alike. A VXLAN device shows that the firewall lets VXLAN through.
func TestPicotPassesTheFirewallsThatVXLANPasses(t *testing.T) {
	testnet.RequireDeviceType(t, "vxlan")
	const ufw = `for chain in INPUT OUTPUT; do
			$iptables -A $chain -p udp -m conntrack --ctstate INVALID -j DROP
			$iptables -A $chain -p udp -m multiport --dports 4754,4789 -m conntrack --ctstate NEW -j ACCEPT
			$iptables -A $chain -p udp ! --dport 9 -j REJECT
		done`
	for name, firewall := range map[string]string{
		"stateless":                   `only input "$ports accept"`,
		"new connections":             `only input "ct state established,related accept; $ports ct state new accept; reject"`,
		"no invalid or untracked":     `only input "ct state invalid,untracked drop; $ports accept"`,
		"an output policy":            `only output "ct state established,related accept; $ports ct state new accept"`,
		"only the nodes' addresses":   `only input "iifname eth0 $ip saddr { $node, $peer } $ports ct state new accept"`,
		"no translated connections":   `only input "ct status dnat drop; ct status snat drop; $ports accept"`,
		"a mark on the connection":    `chain filter prerouting mangle "$ports ct mark set 7"; only input "ct mark 7 accept"`,
		"tunnels are not tracked":     `chain filter prerouting raw "$ports notrack"; only input "ct state untracked accept"`,
		"tunnels have a zone":         `chain filter prerouting raw "$ports ct zone set 5"; only input "ct zone 5 accept"`,
		"a strict reverse path":       `echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter; only prerouting "fib saddr . mark . iif oif exists accept"`,
		"all packets are masqueraded": `chain nat postrouting srcnat "oifname eth0 masquerade fully-random"; only input "$ports ct state new accept"`,
		"iptables":                    ufw,
		"iptables-legacy":             "iptables=\"$iptables-legacy -w\"\n" + ufw,
	} {
		inBothFamilies(t, name, func(t *testing.T, u *underlay) {
			addresses := []netip.Addr{u.nodeAt.Addr(), u.peerAt.Addr()}
			for i, ns := range []*testnet.NS{u.node, u.peer} {
				u.configure(t, ns, firewall)
				keep(t, ns, port)
				ns.IP(t, fmt.Sprintf("link add overlay0 up type vxlan id 1 dstport 4789 local %s remote %s", addresses[i], addresses[1-i]))
				ns.Addr(t, "overlay0", fmt.Sprintf("10.9.0.%d/24", i+1))
			}
			for i, to := range []netip.AddrPort{netip.MustParseAddrPort("10.9.0.1:9"), u.nodeAt} {
				receiver := open(t, u.node, to, netip.AddrPort{})
				sender := open(t, u.peer, netip.AddrPortFrom(netip.Addr{}, udp.FirstSourcePort+uint16(i)), to)
				t.Log("sending to", to)
				// Send two packets, because only the first packet of a connection passes the NAT chains.
				for range 2 {
					send(t, sender, ofPicot)
					receive(t, receiver)
				}
			}
		})
	}
}

// firewalld accepts every connection whose destination was translated. picot protects its UDP port with a NAT rule.
// That rule must not make such a firewall accept packets that it would otherwise drop.
func TestGuardOpensNoFirewall(t *testing.T) {
	inBothFamilies(t, "firewalld", func(t *testing.T, u *underlay) {
		u.configure(t, u.node, `only input "ct state established,related accept; ct status dnat accept; $ports counter"`)
		keep(t, u.node, port)
		open(t, u.node, u.nodeAt, netip.AddrPort{})
		sender := open(t, u.peer, u.peerAt, u.nodeAt)
		send(t, sender, ofPicot)
		send(t, sender, ofPicot)
		testkit.Until(t, "the firewall drops both packets", func() bool {
			return strings.Contains(u.node.Exec(t, "nft", "list table inet firewall"), "counter packets 2 ")
		})
	})
}

// If a Service has a node's address and picot's UDP port, kube-proxy adds DNAT rules for that Service on every node.
// These rules must not affect picot's packets. The test's first packet proves that the rules work, and leaves a
// conntrack entry that points to the pod.
func TestDNATNeitherDivertsNorStopsPicotsPackets(t *testing.T) {
	const iptables = `for chain in PREROUTING OUTPUT; do $iptables -t nat -A $chain -d $node -p udp --dport 4754 -j DNAT --to-destination $pod; done`
	for name, service := range map[string]string{
		"nftables":        `for hook in prerouting output; do chain nat $hook -110 "$ip daddr $node $ports dnat $ip to $pod"; done`,
		"iptables":        iptables,
		"iptables-legacy": `iptables="$iptables-legacy -w"; ` + iptables,
	} {
		inBothFamilies(t, name, func(t *testing.T, u *underlay) {
			u.peer.IP(t, "route add default via "+u.nodeAt.Addr().String())
			for _, ns := range []*testnet.NS{u.node, u.peer} {
				u.configure(t, ns, service+`; only input "$ports ct state new accept"`)
			}
			agent := open(t, u.node, u.nodeAt, netip.AddrPort{})
			pod := open(t, u.pod, u.podAt, netip.AddrPort{})
			sender := open(t, u.peer, u.peerAt, u.nodeAt)
			send(t, sender, ofPicot)
			receive(t, pod)

			keep(t, u.node, port)
			keep(t, u.peer, port)
			send(t, sender, ofPicot)
			send(t, open(t, u.peer, netip.AddrPortFrom(u.peerAt.Addr(), udp.FirstSourcePort-1), u.nodeAt), ofOthers)
			if got := receive(t, pod); got != ofOthers {
				t.Fatalf("the Service's pod received %q, want the packet from another port", got)
			}
			receive(t, agent)
		})
	}
}
