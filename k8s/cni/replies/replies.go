// SPDX-License-Identifier: Apache-2.0

// Package replies makes a pod answer the cluster's UDP requests from the address that received them.
//
// A socket that is bound to 0.0.0.0 or :: takes its source address from the route to the client. If that route
// leads through another interface than the request came from, the client or its Service rejects the reply.
// Connection tracking cannot help, because such a reply belongs to no flow. So an nftables table in the pod
// remembers the clients of each address, and corrects the source of packets to them. The pod's routing rules then
// choose the interface. In nft's language, for an address of eth0:
//
//	input:  iif eth0 ip daddr ADDRESS update @clients { ip saddr . udp sport . udp dport }
//	output: ip saddr ADDRESS ip daddr . udp dport . udp sport @clients update @clients { ... } accept
//	output: ip daddr . udp dport . udp sport @clients update @clients { ... } ip saddr set ADDRESS accept
//
// Call [Set] on a thread that is in the pod's network namespace.
package replies

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	tableName = "picot-replies"
	// idleTime is how long a silent client is remembered. The node's connection tracking keeps a UDP stream as long.
	idleTime = 2 * time.Minute
	// maxClients limits the memory for one address. It is the usual limit of a node's connection tracking.
	maxClients = 1 << 18
	// timeout limits one exchange with the kernel, which may send fewer answers than the library awaits.
	timeout = 10 * time.Second
	// bufferSize is the size in bytes of the socket's buffer for the answers to one transaction.
	bufferSize = 4 << 20

	sourcePort, destinationPort = 0, 2 // offsets in the UDP header
)

// Address is an address of the pod for which a routing rule chooses the interface.
type Address struct {
	IP   netip.Addr
	Link int // the index of the interface
	// Primary is true on the cluster's own interface. Only such an address replaces another source. Otherwise a host
	// in one network could forge requests, and so attract the pod's DNS queries or its packets to another network.
	Primary bool
}

// Set replaces the pod's table with one for these addresses. Without addresses it deletes the table.
func Set(addresses []Address) error {
	c, err := nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		if err := c.SetReadBuffer(bufferSize); err != nil {
			return err
		}
		return c.SetDeadline(time.Now().Add(timeout))
	}))
	if err != nil {
		return err
	}
	table := &nftables.Table{Family: nftables.TableFamilyINet, Name: tableName}
	// Delete the table only if it exists, because every deletion waits for an RCU grace period.
	if _, err := c.ListTableOfFamily(tableName, table.Family); err == nil {
		c.DelTable(table)
	}
	if len(addresses) > 0 {
		err = fill(c, c.AddTable(table), addresses)
	}
	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		return fmt.Errorf("write the nftables table %s in the pod: %w", tableName, err)
	}
	return nil
}

type rule = []expr.Any

func fill(c *nftables.Conn, table *nftables.Table, addresses []Address) error {
	input := c.AddChain(&nftables.Chain{
		Table: table, Name: "input", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityRaw,
	})
	// The kernel routes a packet again if a chain of the type "route" changes its source. The chain runs before
	// connection tracking, so that a firewall in the pod sees a proper reply.
	output := c.AddChain(&nftables.Chain{
		Table: table, Name: "output", Type: nftables.ChainTypeRoute, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityRaw,
	})
	accept := rule{&expr.Verdict{Kind: expr.VerdictAccept}}
	for i, a := range addresses {
		h := headerOf(a.IP)
		key, err := nftables.ConcatSetType(h.addressType, nftables.TypeInetService, nftables.TypeInetService)
		if err != nil {
			return err
		}
		clients := &nftables.Set{
			Table: table, Name: fmt.Sprint("clients", i), KeyType: key, Dynamic: true, HasTimeout: true, Timeout: idleTime, Size: maxClients,
		}
		if err := c.AddSet(clients, nil); err != nil {
			return err
		}
		remember := rule{&expr.Dynset{SrcRegKey: 1, SetName: clients.Name, SetID: clients.ID, Operation: unix.NFT_DYNSET_OP_UPDATE}}
		known := rule{&expr.Lookup{SourceRegister: 1, SetName: clients.Name, SetID: clients.ID}}
		sender := h.client(h.source, sourcePort, destinationPort)
		receiver := h.client(h.destination, destinationPort, sourcePort)
		toClient := slices.Concat(receiver, known, receiver, remember)
		onLink := meta(expr.MetaKeyIIF, binary.NativeEndian.AppendUint32(nil, uint32(a.Link))...)

		c.AddRule(&nftables.Rule{Table: table, Chain: input, Exprs: slices.Concat(onLink, h.isUDP(), h.has(h.destination, a.IP), sender, remember)})
		// A client may use several of the pod's addresses at once. So the rules for correct replies come first.
		c.InsertRule(&nftables.Rule{Table: table, Chain: output, Exprs: slices.Concat(h.isUDP(), h.has(h.source, a.IP), toClient, accept)})
		if a.Primary {
			c.AddRule(&nftables.Rule{Table: table, Chain: output, Exprs: slices.Concat(h.isUDP(), toClient, h.setSource(a.IP), accept)})
		}
	}
	return nil
}

// header describes the IP header of one address family.
type header struct {
	family                        byte
	addressType                   nftables.SetDatatype
	source, destination, checksum uint32 // offsets
}

func headerOf(ip netip.Addr) header {
	if ip.Is4() {
		return header{family: unix.NFPROTO_IPV4, addressType: nftables.TypeIPAddr, source: 12, destination: 16, checksum: 10}
	}
	// IPv6 has no header checksum, but the library (v0.3.0) asks for an update of the UDP checksum only together with
	// one. So the kernel gets the offset of the source address, which it overwrites afterwards.
	return header{family: unix.NFPROTO_IPV6, addressType: nftables.TypeIP6Addr, source: 8, destination: 24, checksum: 8}
}

func meta(key expr.MetaKey, value ...byte) rule {
	return rule{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Register: 1, Data: value}}
}

func (h header) isUDP() rule {
	return slices.Concat(meta(expr.MetaKeyNFPROTO, h.family), meta(expr.MetaKeyL4PROTO, unix.IPPROTO_UDP))
}

func (h header) load(offset uint32) expr.Any {
	return &expr.Payload{Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: h.addressType.Bytes, DestRegister: 1}
}

func (h header) has(offset uint32, ip netip.Addr) rule {
	return rule{h.load(offset), &expr.Cmp{Register: 1, Data: ip.AsSlice()}}
}

// client loads the key of a client from these offsets into consecutive registers.
func (h header) client(address, clientPort, podPort uint32) rule {
	next := unix.NFT_REG32_00 + h.addressType.Bytes/4
	return rule{
		h.load(address),
		&expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: clientPort, Len: 2, DestRegister: next},
		&expr.Payload{Base: expr.PayloadBaseTransportHeader, Offset: podPort, Len: 2, DestRegister: next + 1},
	}
}

func (h header) setSource(ip netip.Addr) rule {
	return rule{&expr.Immediate{Register: 1, Data: ip.AsSlice()}, &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: h.source, Len: h.addressType.Bytes,
		CsumType: expr.CsumTypeInet, CsumOffset: h.checksum, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR,
	}}
}
