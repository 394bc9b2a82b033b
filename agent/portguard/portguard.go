// SPDX-License-Identifier: Apache-2.0

// Package portguard keeps the packets of the UDP transport, which contain the cluster's secret, away from
// every receiver but the agent. It closes three ways to read them:
//
//   - A process binds the port while the agent is down.
//   - A pod has the node's NAT forward the packets to it, by a hostPort, or by sending a masqueraded packet
//     to which they look like replies.
//   - A process binds a source port after the agent has ended, and receives a late ICMP error that quotes one
//     of the agent's packets.
//
// The guard is an nftables table, which stays when the agent ends. For the default port and mark it is:
//
//	table inet picot-udp-4754 {
//		... the chains that keep NAT away from the packets (nat.go) ...
//		chain input {
//			udp dport 4754 @th,64,32 0x300086dd socket mark 0x7069636f accept
//			udp dport 4754 @th,64,32 0x300086dd counter drop
//			meta l4proto icmp @th,240,16 4754 @th,288,32 0x300086dd @th,0,16 != 0x0304 drop
//			meta l4proto icmpv6 @th,400,16 4754 @th,448,32 0x300086dd @th,0,16 != 0x0200 drop
//		}
//	}
//
// The four bytes after the UDP header are the start of picot's GRE header, so other packets to the port are
// not affected. The last two rules pass the ICMP errors from which the kernel learns a path MTU. Only a
// process with CAP_NET_ADMIN or CAP_NET_RAW can mark a socket.
//
// A second table keeps the packets of workloads from the node: see [WorkloadTable].
//
// Any goroutine may call the functions. They act on the network namespace of the calling thread.
package portguard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/nft"
)

const (
	// Modules lists the kernel modules that the guard of a port needs, as arguments for modprobe.
	Modules = "nf_tables nft_socket nft_fib_inet nft_ct nft_nat nft_chain_nat"

	tablePrefix = "picot-udp-"
)

// TableName returns the name of the nftables table that guards a port.
func TableName(port uint16) string { return tablePrefix + strconv.Itoa(int(port)) }

// Keep lets only sockets with the given mark receive picot's packets at a port. If the port's table is
// missing or differs, Keep replaces it in one transaction and names it.
func Keep(port uint16, mark uint32) (written []string, err error) {
	chains := append(natChains(port), secretChain(port, mark))
	if written, err = nft.Keep(nft.Table{Family: nftables.TableFamilyINet, Name: TableName(port), Chains: chains}); err != nil {
		return nil, fmt.Errorf("%w: the kernel needs the modules %s", err, Modules)
	}
	return written, nil
}

// Ports returns the ports that have a guard. It returns none if the kernel has no nftables.
func Ports() ([]uint16, error) {
	names, err := nft.Names()
	// Without nfnetlink the socket cannot be opened. Without nf_tables the kernel answers EINVAL
	// (nfnetlink_rcv_msg in net/netfilter/nfnetlink.c).
	if errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EINVAL) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var ports []uint16
	for _, name := range names {
		if n, err := strconv.ParseUint(strings.TrimPrefix(name, tablePrefix), 10, 16); err == nil && name == TableName(uint16(n)) {
			ports = append(ports, uint16(n))
		}
	}
	return ports, nil
}

// Remove deletes the guard of a port.
func Remove(port uint16) error { return nft.Remove(TableName(port)) }

// An ICMP error has a header of 8 bytes, followed by the quoted IP header. These are the offsets of the quoted
// UDP header.
const quotedUDP4, quotedUDP6 = 8 + 20, 8 + 40

// secretChain returns the chain that keeps picot's packets from the node's other sockets.
func secretChain(port uint16, mark uint32) nft.Chain {
	// tooBig is the type and code of the error that reports a path MTU (RFC 1191 section 4, RFC 4443 section 3.2).
	dropErrors := func(protocol byte, udpAt uint32, tooBig ...byte) []expr.Any {
		return append(match(protocol, udpAt, port), load(0, 2), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: tooBig}, &expr.Verdict{Kind: expr.VerdictDrop})
	}
	return hook("input", nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityFilter,
		rule(fmt.Sprintf("the agent's sockets have the mark %#x", mark), append(match(unix.IPPROTO_UDP, 0, port),
			&expr.Socket{Key: expr.SocketKeyMark, Register: 1}, equals(binary.NativeEndian.AppendUint32(nil, mark)...),
			&expr.Verdict{Kind: expr.VerdictAccept})),
		rule("no other socket may read picot's packets", append(match(unix.IPPROTO_UDP, 0, port), &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop})),
		rule("no socket may read picot's packets in ICMP errors", dropErrors(unix.IPPROTO_ICMP, quotedUDP4, 3, 4)),
		rule("no socket may read picot's packets in ICMPv6 errors", dropErrors(unix.IPPROTO_ICMPV6, quotedUDP6, 2, 0)))
}

func hook(name string, kind nftables.ChainType, at *nftables.ChainHook, priority nftables.ChainPriority, rules ...nft.Rule) nft.Chain {
	return nft.Chain{Name: name, Type: kind, Hook: at, Priority: priority, Rules: rules}
}

// rule returns a rule whose purpose "nft list ruleset" prints as its comment.
func rule(purpose string, exprs []expr.Any) nft.Rule { return nft.Rule{Comment: purpose, Exprs: exprs} }

func equals(value ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value} }

func load(offset, n uint32) expr.Any {
	return &expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: n, DestRegister: 1}
}

// match selects the packets of a protocol that contain picot's UDP and GRE headers. udpAt is the offset of the
// UDP header in bytes, counted from the header of that protocol.
func match(protocol byte, udpAt uint32, port uint16) []expr.Any {
	return append(toPort(protocol, udpAt, port), load(udpAt+8, 4), equals(binary.BigEndian.AppendUint32(nil, udp.GREStart)...))
}

// toPort is like match, but checks only the destination port.
func toPort(protocol byte, udpAt uint32, port uint16) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equals(protocol),
		load(udpAt+2, 2), equals(binary.BigEndian.AppendUint16(nil, port)...),
	}
}
