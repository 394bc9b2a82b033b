// SPDX-License-Identifier: Apache-2.0

package router

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/nft"
	"picot.dev/picot/k8s/destinations"
)

const dnsPort = 53

// row is a row of the table that decides which destinations the members may reach.
type row struct {
	label    string // begins the names of the row's sets in the kernel
	prefixes []netip.Prefix
	passes   bool
	onlyDNS  bool // whether the row applies only to port 53 of TCP and UDP
	// The fault explains a rejection. The cause follows the destination's address.
	model.Fault
}

// notPublic is the row for all destinations that no other row has.
func notPublic() row {
	return row{
		Cause:  "is not a public address",
		Remedy: "if the members of all Networks may reach it, add it to the chart's value nat.allow",
	}
}

// rows returns the decision table. The first row that matches decides.
func rows(c destinations.Config, nameServers []netip.Prefix) []row {
	private := notPublic()
	private.label = "private"
	private.prefixes = slices.Concat(destinations.Private(), destinations.Tunnels())
	public := []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0)}
	if c.IPv6 {
		public = append(public, destinations.GlobalIPv6())
	}
	return []row{
		{label: "dns", prefixes: nameServers, passes: true, onlyDNS: true},
		{label: "deny", prefixes: c.Deny, Cause: "is in the chart's value nat.deny", Remedy: "if members may reach it, remove it from nat.deny"},
		{label: "allow", prefixes: c.Allow, passes: true},
		{label: "cluster", prefixes: c.Cluster, Cause: "is an address of the cluster", Remedy: private.Remedy},
		private,
		{label: "public", prefixes: public, passes: true},
		{
			label: "ipv6", prefixes: []netip.Prefix{destinations.GlobalIPv6()},
			Cause:  "is an IPv6 address, and the chart's value nat.ipv6 is false",
			Remedy: "list your site's IPv6 prefixes in nat.deny, and set nat.ipv6 to true",
		},
	}
}

// destinationFilter holds the addresses of the decision table: for each row, one set for each family that it has.
// It is empty until the router has a valid configuration.
type destinationFilter []nft.Set

func newFilter(c destinations.Config, nameServers []netip.Prefix) (f destinationFilter) {
	for _, r := range rows(c, nameServers) {
		for _, is4 := range []bool{true, false} {
			prefixes := slices.DeleteFunc(slices.Clone(r.prefixes), func(p netip.Prefix) bool { return p.Addr().Is4() != is4 })
			if len(prefixes) > 0 {
				f = append(f, nft.NewSet(r.label, prefixes))
			}
		}
	}
	return f
}

// installedFilter returns the filter that is in force in the kernel, and whether the router forwards at all.
func installedFilter() (f destinationFilter, open bool, _ error) {
	sets, rules, err := nft.SetsInUse(nftables.TableFamilyINet, tableName, forwardChainName)
	if err != nil {
		return nil, false, fmt.Errorf("read the router's filter: %w", err)
	}
	// A set that is not the router's must not make a router without a filter look like one with a filter.
	if !slices.ContainsFunc(sets, func(s nft.Set) bool { return s.Label() == "public" }) {
		return nil, rules > 0, nil
	}
	return sets, true, nil
}

// inOrder yields each set with its row, in the order of the decision table.
func (f destinationFilter) inOrder(yield func(row, nft.Set) bool) {
	for _, r := range rows(destinations.Config{}, nil) {
		for _, is4 := range []bool{true, false} {
			i := slices.IndexFunc(f, func(s nft.Set) bool { return s.Label() == r.label && s.Is4() == is4 })
			if i >= 0 && !yield(r, f[i]) {
				return
			}
		}
	}
}

// decide returns the row that the rules apply to the first packet of a flow.
func (f destinationFilter) decide(to netip.Addr, isDNS bool) row {
	for r, set := range f.inOrder {
		if set.Contains(to) && (isDNS || !r.onlyDNS) {
			return r
		}
	}
	return notPublic()
}

// rules returns the decision table as rules for the packets that match outwards. Each rule uses a set. The caller
// must reject the packets that match none.
func (f destinationFilter) rules(outwards rule) (rules []rule) {
	for r, set := range f.inOrder {
		// ip daddr @SET
		match := slices.Concat(outwards, loadDestination(set.Is4()), rule{set.Lookup()})
		switch {
		case r.onlyDNS:
			for _, number := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
				// udp dport 53 accept
				rules = append(rules, slices.Concat(match, protocol(number), rule{transport(2, 2), equals(0, dnsPort)}, verdict(expr.VerdictAccept)))
			}
		case r.passes:
			rules = append(rules, slices.Concat(match, verdict(expr.VerdictAccept)))
		default:
			rules = append(rules, refuse(match)...)
		}
	}
	return rules
}

// refuse returns the rules that make the matching connections fail at once. TCP gets a reset, because the kernel
// limits the rate of its ICMP errors (net.ipv4.icmp_ratelimit).
func refuse(match rule) []rule {
	return []rule{
		// meta l4proto tcp reject with tcp reset
		slices.Concat(match, protocol(unix.IPPROTO_TCP), rule{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}),
		slices.Concat(match, prohibited()),
	}
}

// filteringChains returns the rules of an open router that masquerades one network through a filter.
func (r *Router) filteringChains(input []rule) []chain {
	inside := r.networks[0]
	outwards := slices.Concat(from(inside.name), to(ClusterInterface))
	inwards := slices.Concat(from(ClusterInterface), to(inside.name))
	for _, p := range r.cluster.addresses {
		// iifname net1 ip daddr ADDRESS reject
		input = append(input, refuse(slices.Concat(from(inside.name), destination(p.Addr())))...)
	}
	// The router's answers to a member follow the pod's routes. They would enter the cluster if the member's source
	// address is not in the prefixes that the Network had at the pod's start.
	//
	// oifname eth0 ct direction reply ct state related drop
	output := []rule{slices.Concat(to(ClusterInterface), direction(reply), hasBits(expr.CtKeySTATE, expr.CtStateBitRELATED), verdict(expr.VerdictDrop))}
	for _, p := range inside.addresses {
		// oifname eth0 ip saddr ADDRESS drop
		output = append(output, slices.Concat(to(ClusterInterface), source(p.Addr()), verdict(expr.VerdictDrop)))
	}
	forward := []rule{
		clampMSS(),
		dropInvalid(),
		// Only a flow that has passed the filter is masqueraded. A related packet, such as an ICMP error or the first
		// packet of a flow that a helper expects, can have any destination, so it meets the filter too.
		//
		// iifname net1 oifname eth0 ct state established ct direction original ct status snat accept
		slices.Concat(outwards, hasBits(expr.CtKeySTATE, expr.CtStateBitESTABLISHED), direction(original), hasBits(expr.CtKeySTATUS, statusSNAT), verdict(expr.VerdictAccept)),
		// iifname eth0 oifname net1 ct direction reply accept
		slices.Concat(inwards, direction(reply), verdict(expr.VerdictAccept)),
	}
	// iifname net1 oifname eth0 ct state new,related
	unfiltered := slices.Concat(outwards, hasBits(expr.CtKeySTATE, expr.CtStateBitNEW|expr.CtStateBitRELATED))
	return []chain{
		filter("input", nftables.ChainHookInput, input...),
		forwardChain(slices.Concat(forward, r.filter.rules(unfiltered), refuse(fromNetworks()))...),
		filter("output", nftables.ChainHookOutput, output...),
		// iifname net1 oifname eth0 masquerade
		nat("postrouting", nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, slices.Concat(outwards, rule{&expr.Masq{}})),
	}
}
