// SPDX-License-Identifier: Apache-2.0

package router

import (
	"encoding/binary"
	"fmt"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nft"
)

const (
	tableName        = "picot-router"
	forwardChainName = "forward"
)

// These constants come from the kernel's netfilter_arp.h, nf_conntrack_common.h and nf_conntrack_tuple_common.h.
const (
	arpInput        = 0
	statusSNAT      = 1 << 4
	statusDNAT      = 1 << 5
	original, reply = 0, 1
)

type rule = []expr.Any

type chain = nft.Chain

// keep gives the router's two tables the given chains and sets, and names the tables that differed.
func keep(inet, arp []chain, sets ...nft.Set) (written []string, err error) {
	written, err = nft.Keep(
		nft.Table{Family: nftables.TableFamilyINet, Name: tableName, Chains: inet, Sets: sets},
		nft.Table{Family: nftables.TableFamilyARP, Name: tableName, Chains: arp})
	if err != nil {
		return nil, fmt.Errorf("%w: the kernel needs the modules nft_chain_nat, nft_ct, nft_masq, nft_nat and nft_reject_inet", err)
	}
	return written, nil
}

// writeSilent gives the router the given chains, and keeps it from answering ARP and ND.
func writeSilent(chains ...chain) error {
	_, err := keep(silenced(chains))
	return err
}

// silenced returns the chains of both tables for a router that does not answer ARP and ND.
func silenced(chains []chain) (inet, arp []chain) {
	nd, requests := silence()
	return append(chains, nd), []chain{requests}
}

func filter(name string, hook *nftables.ChainHook, rules ...rule) chain {
	c := chain{Name: name, Type: nftables.ChainTypeFilter, Hook: hook, Priority: *nftables.ChainPriorityFilter}
	for _, r := range rules {
		c.Rules = append(c.Rules, nft.Rule{Exprs: r})
	}
	return c
}

// forwardChain returns the chain that drops every forwarded packet that none of the rules accepts.
func forwardChain(rules ...rule) chain {
	c := filter(forwardChainName, nftables.ChainHookForward, rules...)
	c.Drop = true
	return c
}

func nat(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority, rules ...rule) chain {
	c := filter(name, hook, rules...)
	c.Type = nftables.ChainTypeNAT
	c.Priority = *priority
	return c
}

// The following functions return parts of rules. All of them work on register 1.

func equals(value ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value} }

func differs(value ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: value} }

func mask(bits ...byte) expr.Any {
	return &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(bits)), Mask: bits, Xor: make([]byte, len(bits))}
}

func network(offset, n uint32) expr.Any {
	return &expr.Payload{Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: n, DestRegister: 1}
}

func transport(offset, n uint32) expr.Any {
	return &expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: n, DestRegister: 1}
}

func interfaceName(name string) []byte {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return padded
}

func from(name string) rule {
	return rule{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, equals(interfaceName(name)...)}
}

func fromNetworks() rule {
	return rule{&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, differs(interfaceName(ClusterInterface)...)}
}

func to(name string) rule {
	return rule{&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, equals(interfaceName(name)...)}
}

func protocol(number byte) rule {
	return rule{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, equals(number)}
}

func direction(d byte) rule { return rule{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, equals(d)} }

func hasBits(key expr.CtKey, bits uint32) rule {
	return rule{&expr.Ct{Key: key, Register: 1}, mask(binary.NativeEndian.AppendUint32(nil, bits)...), differs(0, 0, 0, 0)}
}

func lacksBits(key expr.CtKey, bits uint32) rule {
	return rule{&expr.Ct{Key: key, Register: 1}, mask(binary.NativeEndian.AppendUint32(nil, bits)...), equals(0, 0, 0, 0)}
}

func verdict(kind expr.VerdictKind) rule { return rule{&expr.Verdict{Kind: kind}} }
