// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"time"

	"github.com/insomniacslk/dhcp/rfc1035label"

	"picot.dev/picot/internal/packet"
)

const (
	// lifetime is how long a host may use the content of a Router Advertisement. It spans at least six periodic
	// advertisements.
	lifetime = 6 * maxInterval
	// minMTU6 is the size of an IPv6 packet that every link carries (RFC 8200 section 5).
	minMTU6 = 1280
)

// These are the types of the options of an advertisement.
const (
	optionSourceMAC = 1  // RFC 4861 section 4.6.1
	optionPrefix    = 3  // RFC 4861 section 4.6.2
	optionMTU       = 5  // RFC 4861 section 4.6.4
	optionRoute     = 24 // RFC 4191 section 2.3
	optionServers   = 25 // RFC 8106 section 5.1
	optionDomains   = 31 // RFC 8106 section 5.2
)

// advertisement is the content of the Router Advertisements for one port.
type advertisement struct {
	envelope
	managed bool // true if the host should ask DHCPv6 for an address
	router  bool // true if the sender is a default router
	mtu     int
	onLink  []netip.Prefix
	routes  []netip.Prefix // the destinations that the host reaches through the sender
	servers []netip.Addr
	domains []string
	// withdrawn is true if the four lists hold entries that the host must remove.
	withdrawn bool
}

// advertisement returns what the client must be sent. It returns nil if the client gets no advertisements
// from picot.
func (c client) advertisement() *advertisement {
	n := c.network
	if !c.port.Guest.AutoconfigureIPv6 || n.DHCP.RouterInNetwork || !n.Has6() {
		return nil
	}
	offer := c.guest().IPv6()
	a := &advertisement{
		// The frame is unicast although the packet is multicast (RFC 6085). A bridge between the port and the
		// guest therefore does not pass it to the pod's own stack, which would gain a default route.
		envelope: envelope{fromMAC: n.ServerMAC(), toMAC: c.port.MAC, from: n.ServerLinkLocal6(), to: netip.IPv6LinkLocalAllNodes()},
		managed:  n.DHCP.ServerInNetwork || c.address(netip.Addr.Is6).IsValid(), mtu: c.mtu(),
		router:  offer.Router.IsValid(),
		servers: family(netip.Addr.Is6).of(n.DHCP.DNSServers), domains: n.DHCP.SearchDomains,
	}
	if a.toMAC.IsZero() {
		a.toMAC = packet.MAC{0x33, 0x33, 0, 0, 0, 1} // all nodes (RFC 2464 section 7)
	}
	for _, p := range n.Prefixes {
		if p.Addr().Is6() {
			a.onLink = append(a.onLink, p)
		}
	}
	for _, r := range offer.Routes {
		if r.Via.IsValid() {
			a.routes = append(a.routes, r.To)
		} else {
			a.onLink = append(a.onLink, r.To)
		}
	}
	return a
}

// answerSolicitation returns the frames that answer a Router Solicitation (RFC 4861 section 6.2.6).
func (r *request) answerSolicitation() [][]byte {
	a := r.advertisement()
	if a == nil {
		return nil
	}
	if a.tags = r.tags; r.source.IsLinkLocal6() {
		a.to = r.source.Addr()
	}
	return a.frames()
}

// withdrawal returns the frames that make a host forget those parts of a that the next advertisement lacks.
func (a *advertisement) withdrawal(next *advertisement) [][]byte {
	w := *next
	w.withdrawn, w.envelope = true, a.envelope
	w.onLink, w.servers, w.domains = without(a.onLink, next.onLink), without(a.servers, next.servers), without(a.domains, next.domains)
	w.routes = without(a.routes, next.routes)
	if a.from != next.from {
		// A host keeps routes for each router, so it must forget all those of the old address.
		w.router, w.routes = false, a.routes
	} else if len(w.onLink)+len(w.routes)+len(w.servers)+len(w.domains) == 0 {
		return nil
	}
	return w.frames()
}

func without[T comparable](all, kept []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return slices.Contains(kept, x) })
}

// frames encodes the advertisement. Options that exceed one packet go into further ones (RFC 4861 section 6.2.3).
func (a *advertisement) frames() (frames [][]byte) {
	const advertisementType, managed, otherConfiguration = 134, 0x80, 0x40
	header := [16]byte{0: advertisementType, 5: otherConfiguration} // RFC 4861 section 4.2
	if a.managed {
		header[5] |= managed
	}
	if a.router {
		binary.BigEndian.PutUint16(header[6:], uint16(lifetime/time.Second))
	}
	message := slices.Clone(header[:])
	for _, o := range a.options() {
		if packet.IPv6Len+len(message)+len(o) > minMTU6 {
			frames, message = append(frames, a.icmp6(message)), slices.Clone(header[:])
		}
		message = append(message, o...)
	}
	return append(frames, a.icmp6(message))
}

func (a *advertisement) options() [][]byte {
	reserved, valid := make([]byte, 4), make([]byte, 4)
	if !a.withdrawn {
		binary.BigEndian.PutUint32(valid, uint32(lifetime/time.Second))
	}
	options := [][]byte{option(optionSourceMAC, a.fromMAC[:])}
	if a.mtu >= minMTU6 {
		options = append(options, option(optionMTU, reserved[:2], binary.BigEndian.AppendUint32(nil, uint32(a.mtu))))
	}
	for _, p := range a.onLink {
		// The flag for stateless autoconfiguration stays off: a host must use only the addresses of its endpoint.
		const onLink = 0x80
		options = append(options, option(optionPrefix, []byte{byte(p.Bits()), onLink}, valid, valid, reserved, p.Addr().AsSlice()))
	}
	for _, p := range a.routes {
		const mediumPreference = 0
		options = append(options, option(optionRoute, []byte{byte(p.Bits()), mediumPreference}, valid, p.Addr().AsSlice()[:(p.Bits()+7)/8]))
	}
	var servers []byte
	for _, s := range a.servers {
		servers = append(servers, s.AsSlice()...)
	}
	if len(servers) > 0 {
		options = append(options, option(optionServers, reserved[:2], valid, servers))
	}
	for _, domain := range a.domains {
		options = append(options, option(optionDomains, reserved[:2], valid, (&rfc1035label.Labels{Labels: []string{domain}}).ToBytes()))
	}
	return options
}

// option encodes an option, and pads it with zeros to its length unit of 8 bytes.
func option(kind byte, fields ...[]byte) []byte {
	b := append([]byte{kind, 0}, slices.Concat(fields...)...)
	b = append(b, make([]byte, -len(b)&7)...)
	b[1] = byte(len(b) / 8)
	return b
}
