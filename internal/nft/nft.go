// SPDX-License-Identifier: Apache-2.0

// Package nft keeps picot's nftables tables in the kernel. It compares a table by its content, replaces that
// content as a whole, and never changes a table that the caller has not named.
//
// Any goroutine may call the functions. They act on the network namespace of the calling thread.
package nft

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/nlwatch"
)

// bufferSize is the size in bytes of the netlink socket's buffers. They must hold a whole transaction and its answers,
// and the default is too small for about 100 rules.
const bufferSize = 16 << 20

// Table is the whole content of a table. Its name must begin with "picot-".
type Table struct {
	Family nftables.TableFamily
	Name   string
	Chains []Chain
	// Sets are the sets that the rules use; only [Keep] writes them. While it restores a deleted table, the rules
	// that use no set are in force alone for a moment, so they must let no forbidden packet pass.
	Sets []Set
}

// Chain is a base chain.
type Chain struct {
	Name     string
	Type     nftables.ChainType
	Hook     *nftables.ChainHook
	Priority nftables.ChainPriority
	Drop     bool // true if the chain drops the packets that no rule accepts
	Rules    []Rule
}

func (c Chain) policy() nftables.ChainPolicy {
	if c.Drop {
		return nftables.ChainPolicyDrop
	}
	return nftables.ChainPolicyAccept
}

// Rule is a rule with an optional comment. A NAT expression must name both ends of each range, as the kernel
// reports it.
type Rule struct {
	Comment string
	Exprs   []expr.Any
}

// connect sets no deadline. The library reads only the answers that the kernel has already queued, and after a deadline
// it would repeat the failing read for ever.
func connect() *nftables.Conn {
	// New fails only for a lasting connection. This one opens a socket for each exchange.
	c, _ := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetReadBuffer(bufferSize), c.SetWriteBuffer(bufferSize))
	}))
	return c
}

// Keep replaces the tables that are missing or differ, and names them for the log. It switches in one transaction, so
// each packet meets the old or the new rules.
func Keep(tables ...Table) (written []string, err error) {
	c := connect()
	for _, t := range tables {
		same, err := t.installed()
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return nil, fmt.Errorf("read the nftables table %s: %w", t.Name, err)
		}
		if same {
			continue
		}
		written = append(written, "nftables table "+t.Name)
		if len(t.Sets) == 0 {
			t.replace(c)
		} else if err := t.update(c); err != nil {
			return nil, fmt.Errorf("write the sets of the nftables table %s: %w", t.Name, err)
		}
	}
	if err := c.Flush(); err != nil {
		return nil, fmt.Errorf("write the %s: %w", written[0], err)
	}
	return written, nil
}

func (t Table) replace(c *nftables.Conn) {
	table := &nftables.Table{Family: t.Family, Name: t.Name}
	c.AddTable(table) // deleting a table that does not exist would fail the transaction
	c.DelTable(table)
	t.add(c)
}

// Append adds the rules of t to the kernel's table, which keeps the rules that it has. It creates a missing table or
// chain.
func Append(t Table) error {
	c := connect()
	t.add(c)
	if err := c.Flush(); err != nil {
		return fmt.Errorf("write the nftables table %s: %w", t.Name, err)
	}
	return nil
}

func (t Table) add(c *nftables.Conn) {
	table := c.AddTable(&nftables.Table{Family: t.Family, Name: t.Name})
	for _, ch := range t.Chains {
		chain := c.AddChain(&nftables.Chain{Table: table, Name: ch.Name, Type: ch.Type, Hooknum: ch.Hook, Priority: &ch.Priority, Policy: new(ch.policy())})
		for _, r := range ch.Rules {
			rule := &nftables.Rule{Table: table, Chain: chain, Exprs: r.Exprs}
			if r.Comment != "" {
				rule.UserData = userdata.AppendString(nil, userdata.TypeComment, r.Comment)
			}
			c.AddRule(rule)
		}
	}
}

// Names returns the names of all tables of the family inet.
func Names() (names []string, err error) {
	tables, err := connect().ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return nil, fmt.Errorf("list the nftables tables: %w", err)
	}
	for _, t := range tables {
		names = append(names, t.Name)
	}
	return names, nil
}

// Remove deletes a table of the family inet.
func Remove(name string) error {
	c := connect()
	c.DelTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: name})
	if err := c.Flush(); err != nil {
		return fmt.Errorf("delete the nftables table %s: %w", name, err)
	}
	return nil
}

// Subscribe subscribes to the changes of all tables. Use [Concerns] to select those of picot's tables.
func Subscribe() (*nlwatch.Socket, error) {
	return nlwatch.Subscribe(unix.NETLINK_NETFILTER, unix.NFNLGRP_NFTABLES)
}

// Concerns reports whether a datagram is about one of picot's tables, or cannot be decoded.
func Concerns(datagram []byte) bool {
	const headerSize = 4 // struct nfgenmsg
	messages, err := syscall.ParseNetlinkMessage(datagram)
	if err != nil {
		return true
	}
	for _, m := range messages {
		attributes, err := netlink.NewAttributeDecoder(m.Data[min(headerSize, len(m.Data)):])
		if err != nil {
			return true
		}
		for attributes.Next() {
			// Chains, rules, sets and their elements name their table in an attribute with this number too.
			if attributes.Type() == unix.NFTA_TABLE_NAME && strings.HasPrefix(attributes.String(), "picot-") {
				return true
			}
		}
	}
	return false
}
