// SPDX-License-Identifier: Apache-2.0

package nft

import (
	"errors"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// This file changes a table with sets in place. A transaction that replaced the whole table would have to hold all
// elements. It would also not be atomic for packets: the kernel switches to the new rules first, and only then
// publishes the elements of some kinds of sets, and removes the old chains (nf_tables_commit in nf_tables_api.c).

// inventory lists the objects of a table in the kernel.
type inventory struct {
	chains, sets []attributes
	used         []string // the names of the sets that rules use
	updatable    bool     // false if the table is missing, is dormant, or has other kinds of objects
}

func (t Table) inventory() (is inventory, _ error) {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return is, err
	}
	defer c.Close()
	table, err := t.get(c, unix.NFT_MSG_GETTABLE, 0, text(unix.NFTA_TABLE_NAME, t.Name))
	if errors.Is(err, unix.ENOENT) {
		return is, nil
	}
	if len(table) != 1 {
		return is, err
	}
	chains, chainsErr := t.get(c, unix.NFT_MSG_GETCHAIN, netlink.Dump)
	sets, setsErr := t.get(c, unix.NFT_MSG_GETSET, netlink.Dump, text(unix.NFTA_SET_TABLE, t.Name))
	rules, rulesErr := t.get(c, unix.NFT_MSG_GETRULE, netlink.Dump, text(unix.NFTA_RULE_TABLE, t.Name))
	is.chains = slices.DeleteFunc(chains, func(ch attributes) bool { return ch.text(unix.NFTA_CHAIN_TABLE) != t.Name })
	is.sets = sets
	is.used = lookedUp(rules)
	is.updatable = table[0].number(unix.NFTA_TABLE_FLAGS) == 0 && int(table[0].number(unix.NFTA_TABLE_USE)) == len(is.chains)+len(sets)
	return is, errors.Join(chainsErr, setsErr, rulesErr)
}

// update creates the new sets, which no packet meets yet. It then adds the switch to the new rules to c.
func (t Table) update(c *nftables.Conn) error {
	is, err := t.inventory()
	if err == nil && !is.updatable {
		first := connect()
		t.withoutSets().replace(first)
		if err := first.Flush(); err != nil {
			return err
		}
		is, err = t.inventory()
	}
	if err != nil {
		return err
	}
	table := &nftables.Table{Family: t.Family, Name: t.Name}
	for _, s := range t.Sets {
		if slices.Contains(is.used, s.name) {
			continue
		}
		// A set that no rule uses may be incomplete.
		exists := slices.ContainsFunc(is.sets, func(found attributes) bool { return found.text(unix.NFTA_SET_NAME) == s.name })
		if err := s.fill(table, exists); err != nil {
			return err
		}
	}
	c.FlushTable(table) // deletes only the rules and their anonymous sets
	for _, found := range is.sets {
		name := found.text(unix.NFTA_SET_NAME)
		anonymous := found.number(unix.NFTA_SET_FLAGS)&unix.NFT_SET_ANONYMOUS != 0
		if !anonymous && !slices.ContainsFunc(t.Sets, func(s Set) bool { return s.name == name }) {
			c.DelSet(&nftables.Set{Table: table, Name: name})
		}
	}
	for _, found := range is.chains {
		name := found.text(unix.NFTA_CHAIN_NAME)
		if !slices.ContainsFunc(t.Chains, func(ch Chain) bool { return ch.Name == name && sameChain(ch, found) }) {
			c.DelChain(&nftables.Chain{Table: table, Name: name})
		}
	}
	t.add(c)
	return nil
}

// withoutSets returns the table without its sets, and without the rules that use them.
func (t Table) withoutSets() Table {
	isLookup := func(e expr.Any) bool {
		_, is := e.(*expr.Lookup)
		return is
	}
	rest := Table{Family: t.Family, Name: t.Name}
	for _, ch := range t.Chains {
		ch.Rules = slices.DeleteFunc(slices.Clone(ch.Rules), func(r Rule) bool { return slices.ContainsFunc(r.Exprs, isLookup) })
		rest.Chains = append(rest.Chains, ch)
	}
	return rest
}
