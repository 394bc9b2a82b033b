// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// These are the UDP ports of DHCP servers (RFC 2131 section 4.1) and DHCPv6 servers (RFC 8415 section 7.2).
const (
	dhcpServerPort  = 67
	dhcp6ServerPort = 547
)

// isDHCPRequest reports whether a frame is a UDP packet to the port of DHCP or DHCPv6 servers.
func isDHCPRequest(frame []byte, l *packet.Layout) bool {
	if l.Proto != packet.ProtoUDP || l.L4 == 0 || l.L4+4 > len(frame) {
		return false
	}
	port := binary.BigEndian.Uint16(frame[l.L4+2:])
	return (l.IsIPv4() && port == dhcpServerPort) || (l.IsIPv6() && port == dhcp6ServerPort)
}

// explainNoLease reports a fault if the traced frame is a request to picot's DHCP server, and a setting of the
// endpoint on port p is the reason why the guest gets no lease.
func (x *run) explainNoLease(p *table.Port, endpoint string) {
	var l packet.Layout
	reached := x.trace.ToAgent || x.trace.Reason == walk.ReasonGroupDHCP
	if !reached || !packet.Parse(x.frame, &l) || !isDHCPRequest(x.frame, &l) || x.snap.Networks[p.Net].DHCP.ServerInNetwork {
		return
	}
	family, inFamily := "IPv4", netip.Addr.Is4
	if l.IsIPv6() {
		family, inFamily = "IPv6", netip.Addr.Is6
	}
	switch source := packet.MAC(x.frame[6:]); {
	case source != p.MAC && !p.MAC.IsZero():
		x.fault("the agent ignores a request from "+source.String(), fmt.Sprintf("give the guest the MAC %s, or change spec.mac of %s", p.MAC, endpoint))
	case !slices.ContainsFunc(p.Addresses, inFamily):
		x.fault(fmt.Sprintf("%s has no %s address that picot could lease", endpoint, family), "add one to its spec.addresses")
	case l.IsIPv6() && !p.Guest.AutoconfigureIPv6:
		x.fault("picot does not serve DHCPv6 to "+endpoint, "set its spec.autoconfigureIPv6 to true")
	}
}
