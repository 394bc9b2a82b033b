// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/rfc1035label"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

const (
	// optionWindowsRoutes has the format of option 121. Windows asks for both ([MS-DHCPE] section 2.2.8).
	optionWindowsRoutes = dhcpv4.GenericOptionCode(249)
	// fixedLen4 is the length of a reply's IP packet without options: IP, UDP, BOOTP, magic cookie and end option.
	fixedLen4 = packet.IPv4MinLen + udpLen + 236 + 4 + 1
)

// options4 collects the options of a DHCPv4 reply, as long as they fit into the client's maximum message size.
type options4 struct {
	all        dhcpv4.Options
	room       int  // the number of bytes that are left
	incomplete bool // true if something was left out, other than routes of the Network
	// lacksRoutes is true if routes of the Network were left out.
	lacksRoutes bool
}

// newOptions4 prepares the options of a reply to m. Every client accepts an IP packet of 576 bytes (RFC 2131
// section 2), and may announce a higher limit in option 57.
func newOptions4(all dhcpv4.Options, m *dhcpv4.DHCPv4, mtu int) *options4 {
	announced, _ := m.MaxMessageSize() // 0 if the option is missing or malformed
	return &options4{all: all, room: max(dhcpv4.MaxMessageSize, min(int(announced), mtu)) - fixedLen4}
}

// encodedLen returns the number of bytes that an option takes. A value of more than 255 bytes is split into
// several options (RFC 3396).
func encodedLen(value []byte) int { return len(value) + 2*((len(value)+254)/255) }

// add adds an option, unless it is empty or does not fit.
func (o *options4) add(option dhcpv4.Option) {
	switch n := encodedLen(option.Value.ToBytes()); {
	case n > o.room:
		o.incomplete = true
	case n > 0:
		o.all.Update(option)
		o.room -= n
	}
}

// addSettings4 adds the network settings of the client with the given address, the most important first.
func (c client) addSettings4(o *options4, m *dhcpv4.DHCPv4, address netip.Addr) {
	o.add(dhcpv4.OptSubnetMask(net.CIDRMask(c.network.PrefixOf(address).Bits(), 32)))
	router, routes, essential := c.routes4(address)
	if router.IsValid() {
		o.add(dhcpv4.OptRouter(router.AsSlice()))
	}
	if mtu := c.mtu(); mtu > 0 {
		o.add(dhcpv4.Option{Code: dhcpv4.OptionInterfaceMTU, Value: dhcpv4.Uint16(min(mtu, 1<<16-1))})
	}
	o.add(dhcpv4.OptDNS(netIPs(family(netip.Addr.Is4).of(c.network.DHCP.DNSServers))...))
	o.add(dhcpv4.OptHostName(c.port.Guest.Hostname))
	for essential > 0 && encodedLen(routes[:essential].ToBytes()) > o.room {
		essential--
		routes, o.incomplete = routes[:essential], true
	}
	// The search domains get the room that the essential routes leave, and the Network's routes get the rest.
	reserved := encodedLen(routes[:essential].ToBytes())
	o.room -= reserved
	if domains := c.network.DHCP.SearchDomains; len(domains) > 0 {
		o.add(dhcpv4.OptDomainName(domains[0]))
		o.add(dhcpv4.OptDomainSearch(&rfc1035label.Labels{Labels: domains}))
	}
	o.room += reserved
	for len(routes) > essential && encodedLen(routes.ToBytes()) > min(o.room, 2+maxRoutesLen4) {
		routes, o.lacksRoutes = routes[:len(routes)-1], true
	}
	if router.IsValid() && len(routes) == 1 {
		return // the router option is enough
	}
	asks := func(code dhcpv4.OptionCode) bool {
		return slices.Contains(m.Options.Get(dhcpv4.OptionParameterRequestList), code.Code())
	}
	if asks(dhcpv4.OptionClasslessStaticRoute) || !asks(optionWindowsRoutes) {
		o.add(dhcpv4.Option{Code: dhcpv4.OptionClasslessStaticRoute, Value: routes})
	}
	// A client that asks for both options needs only one, so the second is left out if it does not fit.
	if asks(optionWindowsRoutes) && (!o.all.Has(dhcpv4.OptionClasslessStaticRoute) || encodedLen(routes.ToBytes()) <= o.room) {
		o.add(dhcpv4.Option{Code: optionWindowsRoutes, Value: routes})
	}
}

// routes4 returns the default router and the classless static routes of the client with the given address.
// Either may be empty. A client that gets static routes ignores the router option (RFC 3442), so the routes
// include the default route. The routes after the first "essential" ones are those of the Network.
func (c client) routes4(address netip.Addr) (router netip.Addr, routes dhcpv4.Routes, essential int) {
	own := c.network.PrefixOf(address)
	id, needsRoute := c.network.ServerID(address)
	gateway := id
	if needsRoute {
		gateway = cmp.Or(family(netip.Addr.Is4).of(c.network.Gateway.Addresses)...)
	}
	if !c.servesDefault(address) {
		router = gateway
	}
	var wanted []model.Route
	for _, r := range c.port.Guest.Routes {
		switch r.Via = cmp.Or(r.Via, gateway); {
		case !r.To.Addr().Is4():
		case r.To.Bits() == 0:
			router = r.Via
		default:
			wanted = append(wanted, r)
		}
	}
	// Like a pod, the guest reaches the network's other prefixes through the gateway.
	for _, p := range c.network.Prefixes {
		if gateway.IsValid() && p.Addr().Is4() && !p.Overlaps(own) {
			wanted = append(wanted, model.Route{To: p, Via: gateway})
		}
	}
	if router.IsValid() {
		wanted = slices.Insert(wanted, 0, model.Route{To: netip.PrefixFrom(netip.IPv4Unspecified(), 0), Via: router})
	}
	if needsRoute {
		wanted = slices.Insert(wanted, 0, model.Route{To: netip.PrefixFrom(id, 32)})
	}
	var seen []netip.Prefix
	add := func(to netip.Prefix, via netip.Addr) {
		if !slices.Contains(seen, to) {
			seen = append(seen, to)
			dest := &net.IPNet{IP: to.Addr().AsSlice(), Mask: net.CIDRMask(to.Bits(), 32)}
			// The router 0.0.0.0 marks a destination that is on the link.
			routes = append(routes, &dhcpv4.Route{Dest: dest, Router: cmp.Or(via, netip.IPv4Unspecified()).AsSlice()})
		}
	}
	addWithNextHop := func(to netip.Prefix, via netip.Addr) {
		// The guest's kernel accepts a next hop outside its prefix only after a route to that next hop.
		if via.IsValid() && !own.Contains(via) {
			add(netip.PrefixFrom(via, 32), netip.Addr{})
		}
		add(to, via)
	}
	for _, r := range wanted {
		addWithNextHop(r.To, r.Via)
	}
	essential = len(routes)
	for _, to := range c.networkRoutes(netip.Addr.Is4, maxRoutes4+1) {
		addWithNextHop(to, gateway)
	}
	return router, routes, essential
}
