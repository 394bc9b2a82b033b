// SPDX-License-Identifier: Apache-2.0

package netdev

import (
	"errors"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// RetryDump repeats a netlink dump that a concurrent change has interrupted. It gives up after ten attempts.
func RetryDump[T any](dump func() ([]T, error)) (out []T, err error) {
	for range 10 {
		out, err = dump()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return out, err
		}
	}
	return nil, err
}

// RoutePrefix converts the prefix of a dumped IPv6 route or rule. nil means all addresses.
func RoutePrefix(n *net.IPNet) (netip.Prefix, bool) {
	if n == nil {
		return netip.PrefixFrom(netip.IPv6Unspecified(), 0), true
	}
	bits, _ := n.Mask.Size()
	a, ok := netip.AddrFromSlice(n.IP)
	return netip.PrefixFrom(a, bits), ok
}
