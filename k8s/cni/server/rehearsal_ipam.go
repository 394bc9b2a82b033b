// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/plugin"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/ipam"
)

// A rehearsal cannot know which address host-local chooses. A single address that is in use only delays the pod, because
// the kubelet tries again and host-local then offers the next. A refused part of a range can keep it waiting for days.

// checkChoice returns an error unless the new pod may have the first and the last free address of each range.
func (x *rehearsal) checkChoice(ctx context.Context, r *cniapi.Request, choice plugin.Choice) error {
	a := &r.Attachments[0]
	res, err := x.readReservation(ctx, r, x.read, a)
	if err != nil {
		return err
	}
	n, _ := x.o.Source.Network(a.Network)
	var ends []netip.Prefix
	for _, within := range choice {
		ends = append(ends, freeEnds(within, func(ip netip.Addr) bool { return x.inUse(&n, res, ip) })...)
	}
	if len(ends) == 0 {
		return fmt.Errorf("host-local has no free address from %s to %s: %w", choice[0].First, choice[0].Last, ipam.ErrTaken)
	}
	for _, address := range ends {
		with := *a
		with.Addresses = slices.Concat(a.Addresses, []netip.Prefix{address})
		// The plugin checks this before it asks the agent.
		if !n.AnySubnet() && !n.PrefixOf(address.Addr()).IsValid() {
			return fmt.Errorf("host-local may choose %s, which is outside the prefixes of Network %s", address.Addr(), n.Name)
		}
		if _, err := x.admit(ctx, r, &with); err != nil {
			return fmt.Errorf("host-local may choose %s: %w", address.Addr(), err)
		}
	}
	return nil
}

// freeEnds returns the first and the last address of a range that a host can have, or nothing if there is none.
func freeEnds(r plugin.Range, inUse func(netip.Addr) bool) []netip.Prefix {
	skip := func(ip netip.Addr) bool {
		return ip == r.Gateway || model.NonHostAddress(ip, r.Subnet) != "" || inUse(ip)
	}
	first, last := r.First, r.Last
	for skip(first) {
		if !first.Less(last) {
			return nil
		}
		first = first.Next()
	}
	for first.Less(last) && skip(last) {
		last = last.Prev()
	}
	return slices.Compact([]netip.Prefix{netip.PrefixFrom(first, r.Subnet.Bits()), netip.PrefixFrom(last, r.Subnet.Bits())})
}

// inUse reports whether an address belongs to the Network itself or to another workload. res may be nil.
func (x *rehearsal) inUse(n *model.Network, res *request.Reservation, ip netip.Addr) bool {
	if slices.Contains(n.Gateway.Addresses, ip) || n.IsNextHop(ip) || n.NAT.Has(ip) {
		return true
	}
	b, _, stored := x.o.Source.Stored(model.AddrKey(n.Name, ip))
	own := cniapi.IsEndpointOf(b.Endpoint.Name, x.pod.Name) || (res != nil && b.Endpoint.Name == res.Key.Name)
	return stored && b.Static && (!own || b.Endpoint.Namespace != x.pod.Namespace)
}
