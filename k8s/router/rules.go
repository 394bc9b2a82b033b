// SPDX-License-Identifier: Apache-2.0

package router

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// chains returns the rules of an open router. The comment above each rule is its text in nft's language.
func (r *Router) chains() []chain {
	var input []rule
	for _, l := range r.networks {
		for _, p := range l.addresses {
			// iifname eth0 ip daddr ADDRESS drop
			input = append(input, slices.Concat(from(ClusterInterface), destination(p.Addr()), verdict(expr.VerdictDrop)))
		}
	}
	if !r.masquerades() {
		return []chain{filter("input", nftables.ChainHookInput, input...), forwardChain(r.transit()...)}
	}
	// NAT does not translate a reply that connection tracking finds invalid. The router's own TCP would answer it
	// with a reset, and so end the member's connection.
	input = append(input, dropInvalid())
	if r.config != nil {
		return r.filteringChains(input)
	}
	inside := r.networks[0].name
	outwards := slices.Concat(from(inside), to(ClusterInterface))
	inwards := slices.Concat(from(ClusterInterface), to(inside))
	return []chain{
		filter("input", nftables.ChainHookInput, input...),
		nat("prerouting", nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, r.forwardedPorts()...),
		forwardChain(
			clampMSS(),
			// An invalid packet would leave with the member's own address.
			dropInvalid(),
			// iifname net1 oifname eth0 ct state ! untracked accept
			slices.Concat(outwards, lacksBits(expr.CtKeySTATE, expr.CtStateBitUNTRACKED), verdict(expr.VerdictAccept)),
			// The next two rules check the direction, because a pod could forge a packet that a member seems to send.
			//
			// iifname eth0 oifname net1 ct direction reply ct status ! dnat accept
			slices.Concat(inwards, direction(reply), lacksBits(expr.CtKeySTATUS, statusDNAT), verdict(expr.VerdictAccept)),
			// iifname eth0 oifname net1 ct direction original ct status dnat accept
			slices.Concat(inwards, direction(original), hasBits(expr.CtKeySTATUS, statusDNAT), verdict(expr.VerdictAccept)),
			rejectFromNetworks(),
		),
		nat("postrouting", nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource,
			// iifname net1 oifname eth0 masquerade
			slices.Concat(outwards, rule{&expr.Masq{}}),
			// Without this rule the member would answer the client's address, through any of the routers.
			//
			// iifname eth0 oifname net1 masquerade
			slices.Concat(inwards, rule{&expr.Masq{}})),
	}
}

// moduleChains returns rules with each kind of chain and expression that an open router can use.
func moduleChains() []chain {
	// dnat ip to 0.0.0.0
	dnat := rule{
		&expr.Immediate{Register: 1, Data: netip.IPv4Unspecified().AsSlice()},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegAddrMax: 1},
	}
	return []chain{
		nat("prerouting", nftables.ChainHookPrerouting, nftables.ChainPriorityNATDest, dnat),
		forwardChain(clampMSS(), dropInvalid(), rejectFromNetworks()),
		nat("postrouting", nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, rule{&expr.Masq{}}),
	}
}

// transit returns the rules that forward between the networks. They track no connections, because the two
// directions of a flow may take different routers.
func (r *Router) transit() []rule {
	rules := []rule{clampMSS()}
	for _, in := range r.networks {
		for _, out := range r.networks {
			if r.lets(in.name, out.name) {
				// iifname net1 oifname net2 accept
				rules = append(rules, slices.Concat(from(in.name), to(out.name), verdict(expr.VerdictAccept)))
			}
		}
	}
	return append(rules, rejectFromNetworks())
}

func (r *Router) forwardedPorts() (rules []rule) {
	for _, f := range r.forwards {
		for _, p := range r.cluster.addresses {
			if p.Addr().Is4() != f.To.Addr().Is4() {
				continue
			}
			// iifname eth0 ip daddr ADDRESS tcp dport PORT dnat to TARGET
			rules = append(rules, slices.Concat(from(ClusterInterface), destination(p.Addr()), protocol(f.protocolNumber()), rule{
				transport(2, 2), equals(binary.BigEndian.AppendUint16(nil, f.Port)...),
				&expr.Immediate{Register: 1, Data: f.To.Addr().AsSlice()},
				&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, f.To.Port())},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(family(p.Addr())), RegAddrMin: 1, RegAddrMax: 1, RegProtoMin: 2, RegProtoMax: 2, Specified: true},
			}))
		}
	}
	return rules
}

// clampMSS returns the rule that fits TCP to the smaller MTU of the two interfaces, also where a firewall drops the
// router's ICMP errors. The kernel never raises the MSS (net/netfilter/nft_exthdr.c).
func clampMSS() rule {
	// These values are from RFC 9293 sections 3.1 and 3.2.
	const (
		flagsOffset = 13
		syn         = 0x02
		optionMSS   = 2
	)
	// tcp flags syn tcp option maxseg size set rt mtu
	return append(protocol(unix.IPPROTO_TCP), transport(flagsOffset, 1), mask(syn), equals(syn),
		&expr.Rt{Key: expr.RtTCPMSS, Register: 1},
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 2, Size: 2},
		&expr.Exthdr{Op: expr.ExthdrOpTcpopt, Type: optionMSS, Offset: 2, Len: 2, SourceRegister: 1})
}

func dropInvalid() rule {
	// ct state invalid drop
	return slices.Concat(hasBits(expr.CtKeySTATE, expr.CtStateBitINVALID), verdict(expr.VerdictDrop))
}

// rejectFromNetworks returns the rule that answers a member's new connection with an ICMP error, so that it fails
// at once. The cluster's side gets no answer.
func rejectFromNetworks() rule {
	// iifname != eth0 reject with icmpx admin-prohibited
	return slices.Concat(fromNetworks(), prohibited())
}

func prohibited() rule {
	return rule{&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED}}
}

// silence returns the chains that drop the ARP requests and Neighbor Solicitations from the networks. Answers to the
// router's own requests still arrive.
func silence() (nd, arp chain) {
	const (
		opOffset     = 6   // RFC 826
		request      = 1   // RFC 826
		solicitation = 135 // RFC 4861 section 4.3
	)
	arp = filter("silence", nftables.ChainHookRef(arpInput),
		// iifname != eth0 arp operation request drop
		slices.Concat(fromNetworks(), rule{network(opOffset, 2), equals(0, request)}, verdict(expr.VerdictDrop)))
	nd = filter("silence", nftables.ChainHookInput,
		// iifname != eth0 icmpv6 type nd-neighbor-solicit drop
		slices.Concat(fromNetworks(), protocol(unix.IPPROTO_ICMPV6), rule{transport(0, 1), equals(solicitation)}, verdict(expr.VerdictDrop)))
	return nd, arp
}

func destination(a netip.Addr) rule { return append(loadDestination(a.Is4()), equals(a.AsSlice()...)) }

func loadDestination(is4 bool) rule {
	if is4 {
		return append(ofFamily(unix.NFPROTO_IPV4), network(16, 4))
	}
	return append(ofFamily(unix.NFPROTO_IPV6), network(24, 16))
}

func source(a netip.Addr) rule {
	address := network(8, 16)
	if a.Is4() {
		address = network(12, 4)
	}
	return append(ofFamily(family(a)), address, equals(a.AsSlice()...))
}

func ofFamily(number byte) rule {
	return rule{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, equals(number)}
}

func family(a netip.Addr) byte {
	if a.Is4() {
		return unix.NFPROTO_IPV4
	}
	return unix.NFPROTO_IPV6
}
