// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// Interest selects the changes that [Watch] reports, because on a busy node most changes do not concern
// picot. Watch calls the functions from its own goroutine.
type Interest struct {
	// Owner names picot's routing tables. Watch reports every change in these tables.
	Owner Owner
	// Neighbor reports whether Watch should signal changes of the given entry in the kernel's neighbour
	// table. It should return true for next hops.
	Neighbor func(NeighborKey) bool
	// Prefix reports whether Watch should signal changes of the routes and rules for an IPv4 or IPv6 prefix.
	Prefix func(netip.Prefix) bool
}

// Watch sends on changed whenever IPsec policies, or routes, rules or neighbours of interest, may have changed
// in ns, or in the calling thread's namespace if ns is nil. It also signals once after subscribing, and after
// a socket overflow. It never blocks on changed, so give the channel a buffer of one. Watch returns when ctx
// ends or a socket fails; after a failure, call it again.
func Watch(ctx context.Context, ns *netns.NsHandle, interest Interest, changed chan<- struct{}) error {
	at := netns.None()
	if ns != nil {
		at = *ns
	}
	routing, err := nl.SubscribeAt(at, netns.None(), unix.NETLINK_ROUTE, unix.RTNLGRP_NEIGH,
		unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV6_RULE)
	if err != nil {
		return fmt.Errorf("subscribe to routing changes: %w", err)
	}
	defer routing.Close()
	policies, err := nl.SubscribeAt(at, netns.None(), unix.NETLINK_XFRM, nl.XFRMNLGRP_POLICY)
	// A kernel without IPsec returns EPROTONOSUPPORT.
	if err != nil && !errors.Is(err, unix.EPROTONOSUPPORT) {
		return fmt.Errorf("subscribe to changes of IPsec policies: %w", err)
	}
	signal := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	signal()
	group, ctx := errgroup.WithContext(ctx)
	if err == nil {
		defer policies.Close()
		group.Go(func() error { return receive(ctx, policies, signal, func(uint16, []byte) bool { return true }) })
	}
	f := filter{Interest: interest, last: map[NeighborKey]Neighbor{}}
	group.Go(func() error { return receive(ctx, routing, signal, f.concerns) })
	return group.Wait()
}

// receive calls signal for each message of s for which concerns returns true, until ctx ends or s fails. When
// the kernel has dropped messages, it passes the type NLMSG_OVERRUN to concerns.
func receive(ctx context.Context, s *nl.NetlinkSocket, signal func(), concerns func(kind uint16, body []byte) bool) error {
	// When ctx ends, close the netlink socket, which interrupts the blocking call of Receive below.
	stop := context.AfterFunc(ctx, s.Close)
	defer stop()
	for {
		msgs, _, err := s.Receive()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, unix.ENOBUFS):
			msgs = []syscall.NetlinkMessage{{Header: syscall.NlMsghdr{Type: unix.NLMSG_OVERRUN}}}
		case err != nil:
			return fmt.Errorf("receive routing changes: %w", err)
		}
		for _, m := range msgs {
			if concerns(m.Header.Type, m.Data) {
				signal()
			}
		}
	}
}

// filter selects the rtnetlink messages that match an Interest.
type filter struct {
	Interest
	// last holds the most recent message about each neighbour of interest. The kernel repeats that message
	// every few seconds for a managed neighbour that does not answer, and a repetition is not a change.
	last map[NeighborKey]Neighbor
}

func (f filter) concerns(kind uint16, body []byte) bool {
	switch kind {
	case unix.NLMSG_OVERRUN:
		clear(f.last)
		return true
	case unix.RTM_NEWNEIGH, unix.RTM_DELNEIGH:
		n, ok := parseNeighbor(body)
		old := f.last[n.NeighborKey]
		delete(f.last, n.NeighborKey)
		if !ok || !f.Neighbor(n.NeighborKey) {
			return false
		}
		if kind == unix.RTM_DELNEIGH {
			return true
		}
		f.last[n.NeighborKey] = n
		return n != old
	}
	return f.concernsRoute(body)
}

func (i Interest) concernsRoute(body []byte) bool {
	// Parse netlink messages about rules like those about routes. Both have the same header layout, and the
	// same attribute numbers for the destination and the table.
	if len(body) < unix.SizeofRtMsg {
		return true
	}
	header := nl.DeserializeRtMsg(body)
	attrs, err := nl.ParseRouteAttr(body[unix.SizeofRtMsg:])
	if err != nil {
		return true
	}
	dst, table := netip.IPv6Unspecified(), int(header.Table)
	for _, a := range attrs {
		switch {
		case a.Attr.Type == unix.RTA_DST:
			dst, _ = netip.AddrFromSlice(a.Value)
		case a.Attr.Type == unix.RTA_TABLE && len(a.Value) == 4:
			table = int(nl.NativeEndian().Uint32(a.Value))
		}
	}
	switch {
	case table == i.Owner.Table, table == i.Owner.GuardTable:
		return true
	case header.Src_len > 0, dst.IsLinkLocalUnicast(), dst.IsMulticast():
		return false // a source-specific, link-local or multicast route cannot affect the path to another node
	}
	return header.Dst_len == 0 || i.Prefix(netip.PrefixFrom(dst, int(header.Dst_len)))
}
