// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"net/netip"
	"slices"

	"github.com/mdlayher/ndp"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

const (
	// lifetime is how long a host may use the content of a Router Advertisement. It spans at least six periodic
	// advertisements.
	lifetime = 6 * maxInterval
	// minMTU6 is the size of an IPv6 packet that every link carries (RFC 8200 section 5).
	minMTU6 = 1280
	// advertisementLen is the length in bytes of a Router Advertisement without options.
	advertisementLen = 16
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
		envelope: envelope{fromMAC: n.ServerMAC(), toMAC: c.port.MAC, from: n.ServerLinkLocal6(), to: netip.IPv6LinkLocalAllNodes()},
		managed:  n.DHCP.ServerInNetwork || c.address(netip.Addr.Is6).IsValid(), mtu: c.mtu(),
		router:  offer.Router.IsValid(),
		servers: family(netip.Addr.Is6).of(n.DHCP.DNSServers), domains: n.DHCP.SearchDomains,
	}
	if a.toMAC.IsZero() || c.servesInnerHosts() {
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

// servesInnerHosts reports whether advertisements must be multicast frames, so that they reach the containers and VMs
// inside the guest. Otherwise the frame is unicast although the packet is multicast (RFC 6085). A bridge between the
// port and the guest then does not pass it to the pod's own stack, which could gain a default route. Because a
// multicast frame does reach that stack, the CNI plugin makes the pod of a KubeVirt VM ignore advertisements.
func (c client) servesInnerHosts() bool {
	behindBridge := c.port.ClampMSS
	return !c.port.Security.Enforced() || (c.port.Security == model.SecurityMAC && !behindBridge)
}

// answerSolicitation returns the frames that answer a Router Solicitation (RFC 4861 section 6.2.6).
func (r *request) answerSolicitation() [][]byte {
	a := r.advertisement()
	if a == nil {
		return nil
	}
	a.tags = r.tags
	if r.source.IsLinkLocal6() {
		a.to = r.source.Addr()
		a.toMAC = r.sourceMAC
	}
	return a.frames()
}

// withdrawal returns the frames that make a host forget those parts of a that the next advertisement lacks.
func (a *advertisement) withdrawal(next *advertisement) [][]byte {
	w := *next
	w.withdrawn = true
	w.envelope = a.envelope
	w.onLink = without(a.onLink, next.onLink)
	w.servers = without(a.servers, next.servers)
	w.domains = without(a.domains, next.domains)
	w.routes = without(a.routes, next.routes)
	if a.from != next.from {
		// A host keeps routes for each router, so it must forget all those of the old address.
		w.router = false
		w.routes = a.routes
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
	header := ndp.RouterAdvertisement{ManagedConfiguration: a.managed, OtherConfiguration: true}
	if a.router {
		header.RouterLifetime = lifetime
	}
	var message []byte
	for _, option := range a.options() {
		header.Options = []ndp.Option{option}
		one, err := ndp.MarshalMessage(&header)
		switch {
		case err != nil:
			// The library refuses a domain with invalid Punycode. The host still gets the other options.
		case message == nil:
			message = one
		case packet.IPv6Len+len(message)+len(one)-advertisementLen > minMTU6:
			frames, message = append(frames, a.icmp6(message)), one
		default:
			message = append(message, one[advertisementLen:]...)
		}
	}
	return append(frames, a.icmp6(message))
}

func (a *advertisement) options() []ndp.Option {
	valid := lifetime
	if a.withdrawn {
		valid = 0
	}
	options := []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: a.fromMAC[:]}}
	if a.mtu >= minMTU6 {
		options = append(options, ndp.NewMTU(uint32(a.mtu)))
	}
	for _, p := range a.onLink {
		// The flag for stateless autoconfiguration stays off: a host must use only the addresses of its endpoint.
		options = append(options, &ndp.PrefixInformation{
			Prefix: p.Addr(), PrefixLength: uint8(p.Bits()), OnLink: true, ValidLifetime: valid, PreferredLifetime: valid,
		})
	}
	for _, p := range a.routes {
		options = append(options, &ndp.RouteInformation{Prefix: p.Addr(), PrefixLength: uint8(p.Bits()), RouteLifetime: valid})
	}
	if len(a.servers) > 0 {
		options = append(options, &ndp.RecursiveDNSServer{Servers: a.servers, Lifetime: valid})
	}
	// Each domain has an option of its own, because the library cannot encode an option of 256 bytes or more.
	for _, domain := range a.domains {
		options = append(options, &ndp.DNSSearchList{DomainNames: []string{domain}, Lifetime: valid})
	}
	return options
}
