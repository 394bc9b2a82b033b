// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/test/lab"
)

// The UDP transport sends from the node's configured address, and NAT rules do not affect the transport's packets. In
// this test node1's kernel prefers another source address, which node2's firewall rejects. Both nodes also have DNAT
// rules for picot's port, like those that a Service would create.
func TestUDPComesFromTheNodesAddress(t *testing.T) {
	t.Parallel()
	for ip, c := range map[string]struct {
		families lab.Families
		other    string
	}{"ip": {lab.IPv4, "198.18.0.77"}, "ip6": {lab.IPv6, "2001:db8:f::77"}} {
		t.Run(ip, func(t *testing.T) {
			p := newPair(t, lab.Options{Transport: model.UDP, Underlay: lab.Shared, Families: c.families})
			p.on(p.n1, "ip address add "+c.other+" dev up0 nodad", fmt.Sprintf("ip route add %s dev up0 src %s", p.n2.Addresses[0], c.other))
			p.on(p.n2, fmt.Sprintf(`nft 'table inet firewall { chain input { type filter hook input priority 0
				%s saddr %s udp dport 4754 ct state new accept; meta l4proto udp reject; }; }'`, ip, p.n1.Addresses[0]))
			for _, n := range p.Nodes() {
				p.on(n, `for hook in prerouting output; do
					nft "table inet proxy { chain $hook { type nat hook $hook priority -100; udp dport 4754 dnat to :9; }; }"; done`)
			}
			p.start(1)
			p.carriesTCP()
			p.bothUse(model.UDP)
		})
	}
}
