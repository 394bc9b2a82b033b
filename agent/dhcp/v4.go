// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"bytes"
	"log/slog"
	"net/netip"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// answer4 returns the frame that answers a DHCPv4 request (RFC 2131 section 4.3), or nil.
func (r *request) answer4() []byte {
	m, err := dhcpv4.FromBytes(r.payload)
	if err != nil {
		r.report(slog.LevelInfo, "DHCPv4 request ignored: it is malformed", "error", err)
		return nil
	}
	address := r.address(netip.Addr.Is4)
	if m.OpCode != dhcpv4.OpcodeBootRequest || !address.IsValid() {
		return nil
	}
	if !bytes.Equal(m.ClientHWAddr, r.port.MAC[:]) || !m.GatewayIPAddr.IsUnspecified() {
		r.report(slog.LevelInfo, "DHCPv4 request ignored: it is relayed, or its client MAC is not the endpoint's", "client", m.ClientHWAddr.String())
		return nil
	}
	if id := addrOf(m.ServerIdentifier()); id.IsValid() && !r.network.IsServer(id) && !r.network.Gateway.Has(id) {
		if !model.IsKubeVirtServer(id) { // where it is not blocked, it offers the same address and routes
			r.report(slog.LevelInfo, "DHCPv4 request ignored: the client chose another server", "server", id)
		}
		return nil
	}
	// A client that has an address sends it in ciaddr, and one that wants an address in option 50.
	asked := addrOf(m.ClientIPAddr)
	if wanted := addrOf(m.RequestedIPAddress()); wanted.IsValid() && m.MessageType() != dhcpv4.MessageTypeInform {
		asked = wanted
	}
	switch kind := m.MessageType(); {
	case kind == dhcpv4.MessageTypeDiscover:
		return r.reply4(m, dhcpv4.MessageTypeOffer, address)
	case kind == dhcpv4.MessageTypeRequest && r.has(asked):
		r.report(slog.LevelInfo, "DHCPv4 lease granted", "address", asked)
		return r.reply4(m, dhcpv4.MessageTypeAck, asked)
	case kind == dhcpv4.MessageTypeRequest:
		r.report(slog.LevelInfo, "DHCPv4 request refused: the address is not the endpoint's", "requested", asked, "address", address)
		return r.reply4(m, dhcpv4.MessageTypeNak, address)
	case kind == dhcpv4.MessageTypeInform && r.has(asked):
		return r.reply4(m, dhcpv4.MessageTypeAck, asked)
	case kind == dhcpv4.MessageTypeDecline:
		r.report(slog.LevelWarn, "DHCPv4 client declined its address: check whether another host uses it", "address", asked)
	case kind == dhcpv4.MessageTypeNone:
		r.report(slog.LevelInfo, "BOOTP request ignored: picot answers only DHCP")
	}
	// A DHCPRELEASE has no effect, because the address belongs to the endpoint.
	return nil
}

// reply4 returns the frame with a reply of the given type to m. The client's address is "address".
func (r *request) reply4(m *dhcpv4.DHCPv4, kind dhcpv4.MessageType, address netip.Addr) []byte {
	id, _ := r.network.ServerID(address)
	reply := &dhcpv4.DHCPv4{
		OpCode: dhcpv4.OpcodeBootReply, HWType: m.HWType, TransactionID: m.TransactionID, Flags: m.Flags,
		ClientHWAddr: m.ClientHWAddr, Options: dhcpv4.Options{},
	}
	o := newOptions4(reply.Options, m, r.mtu())
	o.add(dhcpv4.OptMessageType(kind))
	o.add(dhcpv4.OptServerIdentifier(id.AsSlice()))
	if kind != dhcpv4.MessageTypeNak && m.MessageType() != dhcpv4.MessageTypeInform {
		reply.YourIPAddr = address.AsSlice()
		lease := r.network.DHCP.Lease()
		o.add(dhcpv4.OptIPAddressLeaseTime(lease))
		o.add(dhcpv4.Option{Code: dhcpv4.OptionRenewTimeValue, Value: dhcpv4.Duration(lease / 2)})
		o.add(dhcpv4.Option{Code: dhcpv4.OptionRebindingTimeValue, Value: dhcpv4.Duration(lease / 8 * 7)})
	}
	// RFC 6842 requires the client's identifier in every reply.
	o.add(dhcpv4.OptClientIdentifier(m.Options.Get(dhcpv4.OptionClientIdentifier)))
	if kind == dhcpv4.MessageTypeAck {
		reply.ClientIPAddr = m.ClientIPAddr
	}
	if kind != dhcpv4.MessageTypeNak {
		r.addOwn4(o, reply)
		r.addSettings4(o, m, address)
	}
	if o.incomplete {
		r.report(slog.LevelWarn, "DHCPv4 reply is incomplete because the client accepts no longer message: list fewer routes or search domains")
	}
	if o.lacksRoutes {
		r.report(slog.LevelInfo, "DHCPv4 reply has room only for the first routes of the Network: merge them, or add a default route")
	}
	// RFC 2131 section 4.1 selects the destination. Even a broadcast goes only to the client's port.
	e := envelope{fromMAC: r.network.ServerMAC(), toMAC: r.port.MAC, tags: r.tags, from: id, to: address}
	if kind == dhcpv4.MessageTypeNak || (m.IsBroadcast() && addrOf(m.ClientIPAddr) != address) {
		e.toMAC = packet.Broadcast
		e.to = netip.AddrFrom4([4]byte{255, 255, 255, 255})
	}
	return e.udp(dhcpv4.ServerPort, dhcpv4.ClientPort, reply.ToBytes())
}
