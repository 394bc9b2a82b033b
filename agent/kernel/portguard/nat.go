// SPDX-License-Identifier: Apache-2.0

package portguard

import (
	"encoding/binary"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nft"
)

// The node's NAT must not divert picot's packets, neither on the sender nor on the receiver. A rule "notrack"
// would ensure that, but many firewalls accept only packets with "ct state new". So the kernel tracks picot's
// packets like those of VXLAN, with two differences:
//
//   - They are in a conntrack zone of their own. They cannot match a connection that a masqueraded pod has
//     opened, or one that NAT diverted while this table was missing.
//   - picot's NAT chains run first, and translate the destination port to itself. That changes neither the packet
//     nor "ct status", but the kernel then skips the other chains for destination NAT (nf_nat_inet_fn in
//     net/netfilter/nf_nat_core.c).
//
// With PICOT for "udp dport 4754 udp sport >= 61000", the chains are:
//
//	chain zone-in {
//		PICOT fib daddr type local ct state ! untracked ct zone set 28777
//		... the same for ICMP errors about picot's packets, which are "related" only in that zone ...
//	}
//	chain zone-out { PICOT ct state ! untracked ct zone set 28777 }
//	chain nat-in   { PICOT fib daddr type local dnat to :4754 }
//	chain nat-out  { PICOT dnat to :4754 }
//
// picot opens no firewall. Test: TestPicotPassesTheFirewallsThatVXLANPasses.

// zone is the conntrack zone of picot's packets. OVN and Antrea use zones at both ends of the range.
const zone = 0x7069

// natChains returns the chains that keep destination NAT away from picot's packets.
func natChains(port uint16) []nft.Chain {
	local := []expr.Any{
		&expr.Fib{FlagDADDR: true, ResultADDRTYPE: true, Register: 1}, equals(binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)...),
	}
	// A firewall may have exempted the port from tracking, and then expects "ct state untracked".
	setZone := []expr.Any{
		&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binary.NativeEndian.AppendUint32(nil, expr.CtStateBitUNTRACKED), Xor: make([]byte, 4)},
		equals(0, 0, 0, 0),
		&expr.Immediate{Register: 1, Data: binary.NativeEndian.AppendUint16(nil, zone)},
		&expr.Ct{Key: expr.CtKeyZONE, Register: 1, SourceRegister: true},
	}
	keepDestination := []expr.Any{
		&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, port)},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_INET, RegProtoMin: 1, RegProtoMax: 1, Specified: true},
	}
	picots := match(unix.IPPROTO_UDP, 0, port)
	const ownZone, notDiverted = "picot's packets belong to no other connection", "NAT must not divert picot's packets"
	before := *nftables.ChainPriorityConntrack - 1
	after := *nftables.ChainPriorityConntrack + 1
	return []nft.Chain{
		hook("zone-in", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, before,
			rule(ownZone, slices.Concat(picots, local, setZone)),
			rule("ICMP errors are related to picot's packets", slices.Concat(match(unix.IPPROTO_ICMP, quotedUDP4, port), local, setZone)),
			rule("ICMPv6 errors are related to picot's packets", slices.Concat(match(unix.IPPROTO_ICMPV6, quotedUDP6, port), local, setZone))),
		hook("zone-out", nftables.ChainTypeFilter, nftables.ChainHookOutput, before, rule(ownZone, slices.Concat(picots, setZone))),
		hook("nat-in", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, after, rule(notDiverted, slices.Concat(picots, local, keepDestination))),
		hook("nat-out", nftables.ChainTypeNAT, nftables.ChainHookOutput, after, rule(notDiverted, slices.Concat(picots, keepDestination))),
	}
}
