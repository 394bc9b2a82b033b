// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"math/bits"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// A guest with a reverse path filter and no default route answers ARP only for senders in its own subnet. On a plain
// switch picot does not know that subnet, so each such sender could be the address of a silent host, and the guest
// would store picot's MAC for it. picot therefore sends an ICMP echo request, which changes no ARP entry. To reply,
// the guest must resolve the source of that request, and picot learns the guest's address from its ARP request.
// This is needed only where no host has asked (asker.go), as in a routine probe or in duplicate address detection.
//
// A guess of the network address would not do: the first address of the /24 is outside an upper /25, and in a /23 it
// may belong to a host.

// withEcho adds an echo request to the probe x if its host has ignored an earlier probe. It is not for a host that
// competes for a bound address, because that host's ARP request would move the address.
func (c *Core) withEcho(x Probe, n *model.Network, attempt int) Probe {
	if x.Decisive {
		x.EchoFrom = c.echoSource(n, x.IP, attempt)
	}
	return x
}

// echoSource returns the source for an echo request to ip: a nearby address that has no Neighbor. It returns zero if
// there is none, or if the network or the address needs no echo requests. attempt counts the earlier requests.
func (c *Core) echoSource(n *model.Network, ip packet.IP, attempt int) packet.IP {
	if n == nil || !n.IsPlainSwitch() || !ip.Is4() || ip.IsLinkLocal() {
		return packet.IP{}
	}
	// The nearest address is the most likely to be in the subnet. But the guest may have that address too, and then
	// ignores the request. So later attempts start further away.
	starts := [...]uint32{1, 8, 32}
	for distance := starts[attempt%len(starts)]; distance <= 0xff; distance++ {
		source := packet.IPFrom4(ip.V4() ^ distance)
		hostMask := uint32(1)<<max(bits.Len32(distance), 2) - 1
		if host := source.V4() & hostMask; host == 0 || host == hostMask {
			continue // it may be the first or the last address of the subnet
		}
		if k := model.IPKey(n.Name, source); c.entries[k] == nil && len(c.staticClaims[k]) == 0 {
			return source
		}
	}
	return packet.IP{}
}
