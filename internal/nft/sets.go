// SPDX-License-Identifier: Apache-2.0

package nft

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// rangesPerMessage keeps the elements of a message below 64 KiB, the largest netlink attribute. An IPv6 range takes
// 64 bytes.
const rangesPerMessage = 1000

// Set is an immutable set of addresses of one family, in which the kernel finds an address in logarithmic time.
//
// Its name ends with a hash of its content, and the kernel refuses to change it while a rule uses it. So a comparison
// of the rules also compares the sets, however large they are.
type Set struct {
	name   string
	ranges []addressRange // sorted; no two overlap or touch
}

type addressRange struct{ first, last netip.Addr }

// NewSet returns the union of at least one prefix. All must be of one family. The label begins the set's name.
func NewSet(label string, prefixes []netip.Prefix) Set {
	var ranges []addressRange
	for _, p := range slices.SortedFunc(slices.Values(prefixes), netip.Prefix.Compare) {
		r := addressRange{p.Masked().Addr(), lastOf(p)}
		n := len(ranges) - 1
		switch {
		case n < 0 || ranges[n].last.Less(r.first.Prev()):
			ranges = append(ranges, r)
		case ranges[n].last.Less(r.last):
			ranges[n].last = r.last
		}
	}
	hash := sha256.New()
	for _, r := range ranges {
		hash.Write(r.first.AsSlice())
		hash.Write(r.last.AsSlice())
	}
	return Set{name: fmt.Sprintf("%s_%x", label, hash.Sum(nil)[:8]), ranges: ranges}
}

func lastOf(p netip.Prefix) netip.Addr {
	b := p.Addr().AsSlice()
	for bit := p.Bits(); bit < 8*len(b); bit++ {
		b[bit/8] |= 0x80 >> (bit % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return last
}

// Label returns the label that was passed to [NewSet].
func (s Set) Label() string {
	label, _, _ := strings.CutLast(s.name, "_")
	return label
}

// Is4 reports whether the set holds IPv4 addresses.
func (s Set) Is4() bool { return s.ranges[0].first.Is4() }

// Contains reports whether the kernel finds an address in the set.
func (s Set) Contains(a netip.Addr) bool {
	i, _ := slices.BinarySearchFunc(s.ranges, a, func(r addressRange, a netip.Addr) int { return r.last.Compare(a) })
	return i < len(s.ranges) && !a.Less(s.ranges[i].first)
}

// Lookup returns the expression that matches if the set contains the address in register 1.
func (s Set) Lookup() expr.Any { return &expr.Lookup{SourceRegister: 1, SetName: s.name} }

// fill creates the set in the kernel. It uses many small transactions, because a container with a user namespace
// cannot enlarge a socket's buffer beyond net.core.wmem_max.
func (s Set) fill(table *nftables.Table, exists bool) error {
	set := &nftables.Set{Table: table, Name: s.name, Constant: true, Interval: true, KeyType: nftables.TypeIP6Addr}
	if s.Is4() {
		set.KeyType = nftables.TypeIPAddr
	}
	c := connect()
	if exists {
		c.DelSet(set)
	}
	if err := c.AddSet(set, nil); err != nil {
		return err
	}
	for ranges := range slices.Chunk(s.ranges, rangesPerMessage) {
		var elements []nftables.SetElement
		for _, r := range ranges {
			elements = append(elements, nftables.SetElement{Key: r.first.AsSlice()})
			// A range ends before its end element. One that includes the highest address has none.
			if end := r.last.Next(); end.IsValid() {
				elements = append(elements, nftables.SetElement{Key: end.AsSlice(), IntervalEnd: true})
			}
		}
		if err := c.SetAddElements(set, elements); err != nil {
			return err
		}
		if err := c.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// SetsInUse returns the sets that the rules of a chain in the kernel use, and the number of its rules. Both are
// empty if the chain is missing.
func SetsInUse(family nftables.TableFamily, table, chain string) (sets []Set, rules int, _ error) {
	// The kernel walks a set from its start for each datagram of a dump. It sizes the datagrams by the reader's
	// buffer, up to 32 KiB (netlink_recvmsg in af_netlink.c).
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{MessageBufferSize: 32 << 10})
	if err != nil {
		return nil, 0, fmt.Errorf("read the nftables table %s: %w", table, err)
	}
	defer c.Close()
	t := Table{Family: family, Name: table}
	found, err := t.get(c, unix.NFT_MSG_GETRULE, netlink.Dump, text(unix.NFTA_RULE_TABLE, table), text(unix.NFTA_RULE_CHAIN, chain))
	if err != nil {
		return nil, 0, fmt.Errorf("read the nftables table %s: %w", table, err)
	}
	for _, name := range lookedUp(found) {
		s, err := t.readSet(c, name)
		if err != nil {
			return nil, 0, fmt.Errorf("read the nftables set %s: %w", name, err)
		}
		if len(s.ranges) > 0 {
			sets = append(sets, s)
		}
	}
	return sets, len(found), nil
}

// lookedUp returns the names of the sets that the rules use.
func lookedUp(rules []attributes) (names []string) {
	for _, r := range rules {
		for _, item := range parse(r.value(unix.NFTA_RULE_EXPRESSIONS)) {
			if e := parse(item.Data); e.text(unix.NFTA_EXPR_NAME) == "lookup" {
				names = append(names, parse(e.value(unix.NFTA_EXPR_DATA)).text(unix.NFTA_LOOKUP_SET))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (t Table) readSet(c *netlink.Conn, name string) (Set, error) {
	parts, err := t.get(c, unix.NFT_MSG_GETSETELEM, netlink.Dump, text(unix.NFTA_SET_ELEM_LIST_TABLE, t.Name), text(unix.NFTA_SET_ELEM_LIST_SET, name))
	if err != nil {
		return Set{}, err
	}
	var firsts, lasts []netip.Addr
	for _, part := range parts {
		for _, item := range parse(part.value(unix.NFTA_SET_ELEM_LIST_ELEMENTS)) {
			element := parse(item.Data)
			key, ok := netip.AddrFromSlice(parse(element.value(unix.NFTA_SET_ELEM_KEY)).value(unix.NFTA_DATA_VALUE))
			switch {
			case !ok: // the set of another program may hold other keys
			case element.number(unix.NFTA_SET_ELEM_FLAGS)&unix.NFT_SET_ELEM_INTERVAL_END == 0:
				firsts = append(firsts, key)
			case !key.IsUnspecified():
				lasts = append(lasts, key.Prev())
			}
		}
	}
	slices.SortFunc(firsts, netip.Addr.Compare)
	slices.SortFunc(lasts, netip.Addr.Compare)
	s := Set{name: name}
	for i, first := range firsts {
		if i == len(lasts) {
			lasts = append(lasts, lastOf(netip.PrefixFrom(first, 0)))
		}
		s.ranges = append(s.ranges, addressRange{first, lasts[i]})
	}
	return s, nil
}
