// SPDX-License-Identifier: Apache-2.0

package router

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	tableName = "picot-router"
	// timeout limits one exchange with the kernel. The library waits for one answer to each message of a
	// transaction, but the kernel sends only one answer if it refuses the whole transaction.
	timeout = 10 * time.Second
	// bufferSize is the size in bytes of the netlink socket's buffers. They must hold a whole transaction and its
	// answers, and the default is too small for about 100 forwarded ports.
	bufferSize = 16 << 20
)

// These constants come from the kernel's netfilter_arp.h, nf_conntrack_common.h and nf_conntrack_tuple_common.h.
const (
	arpInput        = 0
	statusDNAT      = 1 << 5
	original, reply = 0, 1
)

type rule = []expr.Any

type chain struct {
	*nftables.Chain
	rules []rule
}

func table(family nftables.TableFamily) *nftables.Table {
	return &nftables.Table{Family: family, Name: tableName}
}

func connect() *nftables.Conn {
	// New fails only for a lasting connection. This one opens a socket for each exchange.
	c, _ := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetDeadline(time.Now().Add(timeout)), c.SetReadBuffer(bufferSize), c.SetWriteBuffer(bufferSize))
	}))
	return c
}

// write replaces the content of the router's tables in one transaction, so each packet meets the old or the new rules.
func write(chains []chain) error {
	c := connect()
	for _, t := range []*nftables.Table{table(nftables.TableFamilyINet), table(nftables.TableFamilyARP)} {
		c.AddTable(t) // deleting a table that does not exist would fail the transaction
		c.DelTable(t)
		c.AddTable(t)
	}
	for _, ch := range chains {
		c.AddChain(ch.Chain)
		for _, r := range ch.rules {
			c.AddRule(&nftables.Rule{Table: ch.Table, Chain: ch.Chain, Exprs: r})
		}
	}
	if err := c.Flush(); err != nil {
		return fmt.Errorf("write the nftables tables %s: %w: the kernel needs the modules nft_chain_nat, nft_ct, nft_masq, nft_nat and nft_reject_inet", tableName, err)
	}
	return nil
}

func filter(name string, hook *nftables.ChainHook, rules ...rule) chain {
	return chain{&nftables.Chain{
		Table: table(nftables.TableFamilyINet), Name: name, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityFilter,
	}, rules}
}

// forwardChain returns the chain that drops every forwarded packet that none of the rules accepts.
func forwardChain(rules ...rule) chain {
	c := filter("forward", nftables.ChainHookForward, rules...)
	c.Policy = new(nftables.ChainPolicyDrop)
	return c
}

func nat(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority, rules ...rule) chain {
	c := filter(name, hook, rules...)
	c.Type, c.Priority = nftables.ChainTypeNAT, priority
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
