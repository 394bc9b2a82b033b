// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"net"
	"net/netip"
	"time"

	"picot.dev/picot/internal/packet"
)

const pingTimeout = time.Second

// pingAny reports whether one of the addresses answers an echo request from this node's kernel.
func pingAny(addresses []netip.Addr) bool {
	results := make(chan bool, len(addresses))
	for _, a := range addresses {
		go func() { results <- ping(a) }()
	}
	for range addresses {
		if <-results {
			return true
		}
	}
	return false
}

// ping reports whether an address answers an echo request. Every error counts as no answer.
func ping(a netip.Addr) bool {
	network := "ip6:58"
	request := byte(packet.ICMPv6Echo)
	reply := byte(packet.ICMPv6EchoReply)
	if a.Is4() {
		network = "ip4:1"
		request = packet.ICMPv4Echo
		reply = packet.ICMPv4EchoReply
	}
	c, err := net.DialIP(network, nil, &net.IPAddr{IP: a.AsSlice(), Zone: a.Zone()})
	if err != nil {
		return false
	}
	defer c.Close()
	// The identifier, the sequence number and the data are random. The kernel replaces the checksum of ICMPv6.
	message := append([]byte{request, 0, 0, 0}, rand.Text()...)
	binary.BigEndian.PutUint16(message[2:], ^packet.Fold(packet.Sum(message)))
	if _, err := c.Write(message); err != nil || c.SetDeadline(time.Now().Add(pingTimeout)) != nil {
		return false
	}
	for b := make([]byte, 128); ; {
		n, _, err := c.ReadFrom(b)
		if err != nil {
			return false
		}
		if n == len(message) && b[0] == reply && bytes.Equal(b[4:n], message[4:]) {
			return true
		}
	}
}
