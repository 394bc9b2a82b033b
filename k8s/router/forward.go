// SPDX-License-Identifier: Apache-2.0

package router

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Forward sends the connections to one port of the router's cluster address on to a member of its network. It
// applies to the address family of To.
type Forward struct {
	Protocol string // "tcp", "udp" or "sctp"
	Port     uint16
	To       netip.AddrPort
}

// ParseForward reads a Forward in the form PORT[/PROTOCOL]=ADDRESS:PORT. The default protocol is TCP.
func ParseForward(text string) (Forward, error) {
	from, to, _ := strings.Cut(text, "=")
	number, protocol, named := strings.Cut(strings.ToLower(from), "/")
	if !named {
		protocol = "tcp"
	}
	port, err := strconv.ParseUint(number, 10, 16)
	f := Forward{Protocol: protocol, Port: uint16(port)}
	f.To, _ = netip.ParseAddrPort(to) // the next check refuses the zero value
	a := f.To.Addr()
	validTarget := f.To.Port() != 0 && a.IsGlobalUnicast() && !a.Is4In6() && a.Zone() == ""
	if err != nil || port == 0 || f.protocolNumber() == 0 || !validTarget {
		return Forward{}, fmt.Errorf("invalid forwarded port %q: write it like 2222=10.0.0.9:22 or 53/udp=[fd00::9]:53", text)
	}
	return f, nil
}

// String returns the form that [ParseForward] reads.
func (f Forward) String() string { return fmt.Sprintf("%d/%s=%s", f.Port, f.Protocol, f.To) }

// protocolNumber returns the IP protocol number, or 0 for an unknown protocol.
func (f Forward) protocolNumber() byte {
	return map[string]byte{"tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP, "sctp": unix.IPPROTO_SCTP}[f.Protocol]
}
