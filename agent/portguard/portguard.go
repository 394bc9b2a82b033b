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
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/udp"
)

const (
	// Modules lists the kernel modules that the guard of a port needs, as arguments for modprobe.
	Modules = "nf_tables nft_socket nft_fib_inet nft_ct nft_nat nft_chain_nat"

	tablePrefix = "picot-udp-"
	// timeout limits one exchange with the kernel. The library waits for one answer to each message of a
	// transaction, but the kernel sends only one answer if it refuses the whole transaction.
	timeout = 2 * time.Second
)

// TableName returns the name of the nftables table that guards a port.
func TableName(port uint16) string { return tablePrefix + strconv.Itoa(int(port)) }

func tableOf(port uint16) *nftables.Table {
	return &nftables.Table{Family: nftables.TableFamilyINet, Name: TableName(port)}
}

func connect() *nftables.Conn {
	// New fails only for a lasting connection. This one opens a socket for each exchange.
	c, _ := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error { return c.SetDeadline(time.Now().Add(timeout)) }))
	return c
}

// Keep lets only sockets with the given mark receive picot's packets at a port. If the port's table is
// missing or differs, Keep replaces it in one transaction and returns true.
func Keep(port uint16, mark uint32) (written bool, err error) {
	table := tableOf(port)
	if written, err = keep(table, append(natChains(table, port), secretChain(table, port, mark))); err != nil {
		return false, fmt.Errorf("%w: the kernel needs the modules %s", err, Modules)
	}
	return written, nil
}

func keep(table *nftables.Table, chains []chain) (written bool, err error) {
	c := connect()
	if !slices.ContainsFunc(chains, func(ch chain) bool { return !ch.installed(c) }) {
		return false, nil
	}
	c.AddTable(table) // deleting a table that does not exist would fail the transaction
	c.DelTable(table)
	c.AddTable(table)
	for _, ch := range chains {
		c.AddChain(ch.Chain)
		for _, r := range ch.rules {
			c.AddRule(&nftables.Rule{Table: table, Chain: ch.Chain, Exprs: r.exprs, UserData: r.comment()})
		}
	}
	if err := c.Flush(); err != nil {
		return false, fmt.Errorf("write the nftables table %s: %w", table.Name, err)
	}
	return true, nil
}

// Ports returns the ports that have a guard. It returns none if the kernel has no nftables.
func Ports() ([]uint16, error) {
	tables, err := connect().ListTablesOfFamily(nftables.TableFamilyINet)
	// Without nfnetlink the socket cannot be opened. Without nf_tables the kernel answers EINVAL
	// (nfnetlink_rcv_msg in net/netfilter/nfnetlink.c).
	if errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EINVAL) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list the nftables tables: %w", err)
	}
	var ports []uint16
	for _, t := range tables {
		if n, err := strconv.ParseUint(strings.TrimPrefix(t.Name, tablePrefix), 10, 16); err == nil && t.Name == TableName(uint16(n)) {
			ports = append(ports, uint16(n))
		}
	}
	return ports, nil
}

// Remove deletes the guard of a port.
func Remove(port uint16) error { return remove(tableOf(port)) }

func remove(table *nftables.Table) error {
	c := connect()
	c.DelTable(table)
	if err := c.Flush(); err != nil {
		return fmt.Errorf("delete the nftables table %s: %w", table.Name, err)
	}
	return nil
}

type chain struct {
	*nftables.Chain
	rules []rule
}

type rule struct {
	purpose string // "nft list ruleset" prints this text as the rule's comment
	exprs   []expr.Any
}

func (r rule) comment() []byte { return userdata.AppendString(nil, userdata.TypeComment, r.purpose) }

// installed reports whether the kernel has the chain with exactly its rules. It compares the rules' comments,
// because the library cannot read all of their expressions back.
func (ch chain) installed(c *nftables.Conn) bool {
	found, err := c.GetRules(ch.Table, ch.Chain)
	return err == nil && slices.EqualFunc(found, ch.rules, func(f *nftables.Rule, r rule) bool { return bytes.Equal(f.UserData, r.comment()) })
}

// An ICMP error has a header of 8 bytes, followed by the quoted IP header. These are the offsets of the quoted
// UDP header.
const quotedUDP4, quotedUDP6 = 8 + 20, 8 + 40

// secretChain returns the chain that keeps picot's packets from the node's other sockets.
func secretChain(table *nftables.Table, port uint16, mark uint32) chain {
	// tooBig is the type and code of the error that reports a path MTU (RFC 1191 section 4, RFC 4443 section 3.2).
	dropErrors := func(protocol byte, udpAt uint32, tooBig ...byte) []expr.Any {
		return append(match(protocol, udpAt, port), load(0, 2), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: tooBig}, &expr.Verdict{Kind: expr.VerdictDrop})
	}
	return hook(table, "input", nftables.ChainTypeFilter, nftables.ChainHookInput, *nftables.ChainPriorityFilter,
		rule{fmt.Sprintf("the agent's sockets have the mark %#x", mark), append(match(unix.IPPROTO_UDP, 0, port),
			&expr.Socket{Key: expr.SocketKeyMark, Register: 1}, equals(binary.NativeEndian.AppendUint32(nil, mark)...),
			&expr.Verdict{Kind: expr.VerdictAccept})},
		rule{"no other socket may read picot's packets", append(match(unix.IPPROTO_UDP, 0, port), &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop})},
		rule{"no socket may read picot's packets in ICMP errors", dropErrors(unix.IPPROTO_ICMP, quotedUDP4, 3, 4)},
		rule{"no socket may read picot's packets in ICMPv6 errors", dropErrors(unix.IPPROTO_ICMPV6, quotedUDP6, 2, 0)})
}

func hook(table *nftables.Table, name string, kind nftables.ChainType, at *nftables.ChainHook, priority nftables.ChainPriority, rules ...rule) chain {
	return chain{&nftables.Chain{Table: table, Name: name, Type: kind, Hooknum: at, Priority: &priority}, rules}
}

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
