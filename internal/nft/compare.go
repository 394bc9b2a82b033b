// SPDX-License-Identifier: Apache-2.0

package nft

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// This file compares netlink attributes, because the library skips the expressions that it cannot parse.

// installed reports whether the kernel has exactly this table, apart from comments and the values of counters.
// The error is ENOENT if the table or one of its chains is missing.
func (t Table) installed() (bool, error) {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return false, err
	}
	defer c.Close()
	// The flags show a dormant table. NFTA_TABLE_USE counts the chains, sets and other objects.
	table, err := t.get(c, unix.NFT_MSG_GETTABLE, 0, text(unix.NFTA_TABLE_NAME, t.Name))
	if len(table) != 1 || table[0].number(unix.NFTA_TABLE_FLAGS) != 0 || int(table[0].number(unix.NFTA_TABLE_USE)) != len(t.Chains)+len(t.Sets) {
		return false, err
	}
	for _, ch := range t.Chains {
		chain, err := t.get(c, unix.NFT_MSG_GETCHAIN, 0, text(unix.NFTA_CHAIN_TABLE, t.Name), text(unix.NFTA_CHAIN_NAME, ch.Name))
		if len(chain) != 1 || !sameChain(ch, chain[0]) {
			return false, err
		}
		rules, err := t.get(c, unix.NFT_MSG_GETRULE, netlink.Dump, text(unix.NFTA_RULE_TABLE, t.Name), text(unix.NFTA_RULE_CHAIN, ch.Name))
		if err != nil || !slices.EqualFunc(ch.Rules, rules, t.sameRule) {
			return false, err
		}
	}
	return true, nil
}

// get returns the attributes of each object that the kernel reports for a request in the table's family.
func (t Table) get(c *netlink.Conn, kind netlink.HeaderType, flags netlink.HeaderFlags, which ...netlink.Attribute) (objects []attributes, err error) {
	body, err := netlink.MarshalAttributes(which)
	if err != nil {
		return nil, err
	}
	header := []byte{byte(t.Family), unix.NFNETLINK_V0, 0, 0} // struct nfgenmsg
	answers, err := c.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.NFNL_SUBSYS_NFTABLES<<8 | kind, Flags: netlink.Request | flags},
		Data:   slices.Concat(header, body),
	})
	for _, m := range answers {
		objects = append(objects, parse(m.Data[min(len(header), len(m.Data)):]))
	}
	return objects, err
}

func sameChain(want Chain, is attributes) bool {
	hook := parse(is.value(unix.NFTA_CHAIN_HOOK))
	return is.text(unix.NFTA_CHAIN_TYPE) == string(want.Type) &&
		is.number(unix.NFTA_CHAIN_POLICY) == uint32(want.policy()) &&
		hook.number(unix.NFTA_HOOK_HOOKNUM) == uint32(*want.Hook) &&
		hook.number(unix.NFTA_HOOK_PRIORITY) == uint32(want.Priority)
}

func (t Table) sameRule(want Rule, is attributes) bool {
	return slices.EqualFunc(want.Exprs, parse(is.value(unix.NFTA_RULE_EXPRESSIONS)), t.sameExpression)
}

func (t Table) sameExpression(e expr.Any, found netlink.Attribute) bool {
	encoded, err := expr.Marshal(byte(t.Family), e)
	want, is := parse(encoded), parse(found.Data)
	if err != nil || want.text(unix.NFTA_EXPR_NAME) != is.text(unix.NFTA_EXPR_NAME) {
		return false
	}
	want, is = parse(want.value(unix.NFTA_EXPR_DATA)), parse(is.value(unix.NFTA_EXPR_DATA))
	switch e.(type) {
	case *expr.Counter:
		return true
	case *expr.NAT:
		// The kernel adds this flag by itself if the expression has an address.
		if flags := is.value(unix.NFTA_NAT_FLAGS); len(flags) == 4 {
			flags[3] &^= unix.NF_NAT_RANGE_MAP_IPS
		}
	}
	return sameAttributes(want, is)
}

// sameAttributes compares two lists in any order. Either side may omit an attribute whose value is zero. Only the
// library marks nested attributes as such.
func sameAttributes(want, is attributes) bool {
	for _, w := range want {
		same := bytes.Equal(w.Data, is.value(w.Type))
		switch {
		case is.value(w.Type) == nil:
			same = isZero(w.Data)
		case w.Type&unix.NLA_F_NESTED != 0:
			same = sameAttributes(parse(w.Data), parse(is.value(w.Type)))
		}
		if !same {
			return false
		}
	}
	return !slices.ContainsFunc(is, func(a netlink.Attribute) bool { return want.value(a.Type) == nil && !isZero(a.Data) })
}

func isZero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

type attributes []netlink.Attribute

func parse(b []byte) attributes {
	list, _ := netlink.UnmarshalAttributes(b) // a malformed list is empty, and so counts as different
	return list
}

// value returns the value of an attribute, or nil if it is missing.
func (list attributes) value(kind uint16) []byte {
	for _, a := range list {
		if a.Type&^unix.NLA_F_NESTED == kind&^unix.NLA_F_NESTED {
			return a.Data
		}
	}
	return nil
}

func (list attributes) number(kind uint16) uint32 {
	if b := list.value(kind); len(b) == 4 {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (list attributes) text(kind uint16) string { return unix.ByteSliceToString(list.value(kind)) }

func text(kind uint16, s string) netlink.Attribute {
	return netlink.Attribute{Type: kind, Data: []byte(s + "\x00")}
}
