// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"bytes"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv6"
	"github.com/insomniacslk/dhcp/iana"
	"github.com/insomniacslk/dhcp/rfc1035label"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// These are lengths in bytes from RFC 8415: the header of a message (section 8), the longest DUID (11.1), and
// the fixed parts of an IA_NA or IA_PD option (21.4, 21.21) and of an IA Address option (21.6).
const (
	headerLen6   = 4
	maxDUID      = 130
	iaLen        = 12
	iaAddressLen = 24
)

// minRefresh is the shortest time after which a client without a lease asks again (RFC 8415 section 21.23).
const minRefresh = 10 * time.Minute

var errTruncated = errors.New("the message or one of its options is too short")

// parse6 decodes a client's DHCPv6 message. It decodes only the addresses and leaves all other options as bytes.
// The library's own parser would expand compressed domain names, which lets a small request take milliseconds.
func parse6(b []byte) (*dhcpv6.Message, error) {
	if len(b) < headerLen6 {
		return nil, errTruncated
	}
	m := &dhcpv6.Message{MessageType: dhcpv6.MessageType(b[0]), TransactionID: dhcpv6.TransactionID(b[1:])}
	return m, m.Options.FromBytesWithParser(b[headerLen6:], func(code dhcpv6.OptionCode, data []byte) (dhcpv6.Option, error) {
		switch {
		case code != dhcpv6.OptionIANA && code != dhcpv6.OptionIAPD:
			return raw6(code, data...), nil
		case len(data) < iaLen:
			return nil, errTruncated
		case code == dhcpv6.OptionIAPD:
			return &dhcpv6.OptIAPD{IaId: [4]byte(data)}, nil
		}
		ia := &dhcpv6.OptIANA{IaId: [4]byte(data)}
		return ia, ia.Options.FromBytesWithParser(data[iaLen:], parseInIA)
	})
}

func parseInIA(code dhcpv6.OptionCode, data []byte) (dhcpv6.Option, error) {
	switch {
	case code != dhcpv6.OptionIAAddr:
		return raw6(code, data...), nil
	case len(data) < iaAddressLen:
		return nil, errTruncated
	}
	return &dhcpv6.OptIAAddress{IPv6Addr: data[:16]}, nil
}

func raw6(code dhcpv6.OptionCode, data ...byte) dhcpv6.Option {
	return &dhcpv6.OptionGeneric{OptionCode: code, OptionData: data}
}

func status6(code iana.StatusCode) dhcpv6.Option { return &dhcpv6.OptStatusCode{StatusCode: code} }

// serverID6 returns the server's identifier, which is the same on every node and in every network.
func serverID6() dhcpv6.Option {
	mac := model.ReservedMAC()
	return dhcpv6.OptServerID(&dhcpv6.DUIDLL{HWType: iana.HWTypeEthernet, LinkLayerAddr: mac[:]})
}

// accepts6 reports whether this server must answer m (RFC 8415 section 16).
func accepts6(m *dhcpv6.Message) bool {
	client := m.GetOneOption(dhcpv6.OptionClientID)
	server := m.GetOneOption(dhcpv6.OptionServerID)
	invalidClient := client != nil && (len(client.ToBytes()) == 0 || len(client.ToBytes()) > maxDUID)
	forAnotherServer := server != nil && !bytes.Equal(server.ToBytes(), serverID6().ToBytes())
	if invalidClient || forAnotherServer {
		return false
	}
	switch m.MessageType {
	case dhcpv6.MessageTypeSolicit, dhcpv6.MessageTypeConfirm, dhcpv6.MessageTypeRebind:
		return client != nil && server == nil
	case dhcpv6.MessageTypeRequest, dhcpv6.MessageTypeRenew, dhcpv6.MessageTypeRelease, dhcpv6.MessageTypeDecline:
		return client != nil && server != nil
	case dhcpv6.MessageTypeInformationRequest:
		return m.GetOneOption(dhcpv6.OptionIANA) == nil && m.GetOneOption(dhcpv6.OptionIAPD) == nil
	}
	return false
}

// answer6 returns the frame that answers a DHCPv6 request (RFC 8415 section 18.3), or nil.
func (r *request) answer6() []byte {
	invalidSource := r.source.IsUnspecified() || r.source.IsMulticast() || r.source.Is4()
	if !r.port.Guest.AutoconfigureIPv6 || r.port.MAC.IsZero() || invalidSource {
		return nil
	}
	m, err := parse6(r.payload)
	if err != nil {
		r.report(slog.LevelInfo, "DHCPv6 request ignored: it is malformed", "error", err)
		return nil
	}
	if !accepts6(m) {
		r.report(slog.LevelInfo, "DHCPv6 request ignored: it names another server, or is not a valid client message", "type", m.MessageType.String())
		return nil
	}
	reply := r.reply6(m)
	if reply == nil {
		return nil
	}
	payload := reply.ToBytes()
	if packet.IPv6Len+udpLen+len(payload) > max(r.mtu(), minMTU6) {
		r.report(slog.LevelWarn, "DHCPv6 request ignored: the reply would exceed the MTU")
		return nil
	}
	e := envelope{fromMAC: r.network.ServerMAC(), toMAC: r.port.MAC, tags: r.tags, from: r.network.ServerLinkLocal6(), to: r.source.Addr()}
	return e.udp(dhcpv6.DefaultServerPort, dhcpv6.DefaultClientPort, payload)
}

// reply6 returns the reply to a valid message m, or nil if the server must stay silent.
func (r *request) reply6(m *dhcpv6.Message) *dhcpv6.Message {
	reply := &dhcpv6.Message{MessageType: dhcpv6.MessageTypeReply, TransactionID: m.TransactionID}
	if client := m.GetOneOption(dhcpv6.OptionClientID); client != nil {
		reply.AddOption(client)
	}
	reply.AddOption(serverID6())
	switch listed := addressesIn(m.Options.IANA()...); m.MessageType {
	case dhcpv6.MessageTypeConfirm:
		if len(listed) == 0 {
			return nil
		}
		code := iana.StatusSuccess
		if slices.ContainsFunc(listed, func(a netip.Addr) bool { return !r.has(a) }) {
			r.report(slog.LevelInfo, "DHCPv6 confirmation refused: an address is not the endpoint's", "requested", listed[0])
			code = iana.StatusNotOnLink
		}
		reply.AddOption(status6(code))
		return reply
	case dhcpv6.MessageTypeDecline:
		r.report(slog.LevelWarn, "DHCPv6 client declined its address: check whether another host uses it", "address", r.address(netip.Addr.Is6))
		fallthrough
	case dhcpv6.MessageTypeRelease:
		reply.AddOption(status6(iana.StatusSuccess))
		return reply
	case dhcpv6.MessageTypeInformationRequest:
		reply.AddOption(dhcpv6.OptInformationRefreshTime(max(r.network.DHCP.Lease()/2, minRefresh)))
	case dhcpv6.MessageTypeSolicit:
		if m.GetOneOption(dhcpv6.OptionRapidCommit) != nil {
			reply.AddOption(raw6(dhcpv6.OptionRapidCommit))
			break
		}
		// The highest preference makes the client continue without waiting for other servers.
		reply.MessageType = dhcpv6.MessageTypeAdvertise
		reply.AddOption(raw6(dhcpv6.OptionPreference, 255))
	}
	r.addLeases6(reply, m)
	r.addSettings6(reply, m)
	return reply
}

// addressesIn returns the addresses that the IA_NA options list.
func addressesIn(ias ...*dhcpv6.OptIANA) (list []netip.Addr) {
	for _, ia := range ias {
		for _, a := range ia.Options.Addresses() {
			list = append(list, netip.AddrFrom16([16]byte(a.IPv6Addr)))
		}
	}
	return list
}

// addLeases6 answers each identity association (IA) in m, regardless of its ID. An IA keeps the address of the
// endpoint that it lists. Otherwise the first IA gets the endpoint's first address.
func (r *request) addLeases6(reply, m *dhcpv6.Message) {
	lease := r.network.DHCP.Lease()
	extends := m.MessageType == dhcpv6.MessageTypeRenew || m.MessageType == dhcpv6.MessageTypeRebind
	free := r.address(netip.Addr.Is6)
	if slices.Contains(addressesIn(m.Options.IANA()...), free) {
		free = netip.Addr{}
	}
	for _, asked := range m.Options.IANA() {
		ia := &dhcpv6.OptIANA{IaId: asked.IaId}
		listed := addressesIn(asked)
		var address netip.Addr
		if i := slices.IndexFunc(listed, r.has); i >= 0 {
			address = listed[i]
		} else {
			address, free = free, netip.Addr{}
		}
		if address.IsValid() {
			ia.T1 = lease / 2
			ia.T2 = lease / 5 * 4
			ia.Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: address.AsSlice(), PreferredLifetime: lease, ValidLifetime: lease})
			if reply.MessageType == dhcpv6.MessageTypeReply {
				r.report(slog.LevelInfo, "DHCPv6 lease granted", "address", address)
			}
		} else {
			r.report(slog.LevelInfo, "DHCPv6 request refused: the endpoint has no IPv6 address for it")
			ia.Options.Add(status6(iana.StatusNoAddrsAvail))
		}
		for _, a := range listed {
			if extends && a != address {
				// The lifetime 0 makes the client remove the address.
				ia.Options.Add(&dhcpv6.OptIAAddress{IPv6Addr: a.AsSlice()})
			}
		}
		reply.AddOption(ia)
	}
	for _, asked := range m.Options.IAPD() {
		ia := &dhcpv6.OptIAPD{IaId: asked.IaId}
		ia.Options.Add(status6(iana.StatusNoPrefixAvail))
		reply.AddOption(ia)
	}
}

// These are the flags of the Client FQDN option (RFC 4704 section 4.1).
const (
	fqdnServerUpdates = 1 << iota
	fqdnOverridden
	fqdnNoUpdates
)

// addSettings6 adds the name servers, the search list and the host name. The prefix length, the MTU and the
// routes are in the Router Advertisement instead.
func (c client) addSettings6(reply, m *dhcpv6.Message) {
	settings := &c.network.DHCP
	if servers := family(netip.Addr.Is6).of(settings.DNSServers); len(servers) > 0 {
		reply.AddOption(dhcpv6.OptDNS(netIPs(servers)...))
	}
	name := c.port.Guest.Hostname
	if len(settings.SearchDomains) > 0 {
		reply.AddOption(dhcpv6.OptDomainSearchList(&rfc1035label.Labels{Labels: settings.SearchDomains}))
		name += "." + settings.SearchDomains[0]
	}
	// A server may send a host name only to a client that sent the same option (RFC 4704 section 6).
	if asked := m.GetOneOption(dhcpv6.OptionFQDN); asked != nil && len(asked.ToBytes()) > 0 && c.port.Guest.Hostname != "" {
		flags := uint8(fqdnNoUpdates)
		if asked.ToBytes()[0]&fqdnServerUpdates != 0 {
			flags |= fqdnOverridden
		}
		reply.AddOption(&dhcpv6.OptFQDN{Flags: flags, DomainName: &rfc1035label.Labels{Labels: []string{name}}})
	}
}
