// SPDX-License-Identifier: Apache-2.0

package routes

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netdev"
)

// LinkAddresses implements [Kernel].
func (k *Netlink) LinkAddresses() (map[int][]netip.Addr, error) {
	found, err := netdev.RetryDump(func() ([]netlink.Addr, error) { return k.handle.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list the node's addresses: %w", err)
	}
	all := map[int][]netip.Addr{}
	for _, a := range found {
		ip, ok := netip.AddrFromSlice(a.IP)
		ip = ip.Unmap()
		if ok && (ip.Is4() || a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_DADFAILED) == 0) {
			all[a.LinkIndex] = append(all[a.LinkIndex], ip)
		}
	}
	return all, nil
}
