// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/packet"
)

// transportName returns the value of --proto for a protocol with ports, or "".
func transportName(proto uint8) string {
	return map[uint8]string{packet.ProtoTCP: "tcp", packet.ProtoUDP: "udp", packet.ProtoSCTP: "sctp"}[proto]
}

// Request returns the addresses, protocol, ports and size of the packet in the frame of o. It returns false if the frame
// is no IP packet to one host.
func (o *Out) Request() (Request, bool) {
	b, err := hex.DecodeString(o.Frame.Hex)
	var l packet.Layout
	if err != nil || !packet.Parse(b, &l) || l.L3Len == 0 || packet.MAC(b).IsGroup() {
		return Request{}, false
	}
	_, src, dst := addressesOf(b, &l)
	r := Request{Src: src.String(), Dst: dst.String(), Size: fmt.Sprint(l.L3Len)}
	if proto := transportName(l.Proto); proto != "" && l.L4 != 0 && l.L4+4 <= l.End() {
		r.Proto = proto
		r.Sport = fmt.Sprint(binary.BigEndian.Uint16(b[l.L4:]))
		r.Dport = fmt.Sprint(binary.BigEndian.Uint16(b[l.L4+2:]))
	}
	return r, true
}

// ReplyArguments returns the arguments of "picot trace", without --in and --dst, that describe the receiver's reply to
// the frame of o. "to" is the reply's destination, or "" if the frame is no IP packet to one host.
func (o *Out) ReplyArguments() (to string, args []string) {
	r, ok := o.Request()
	if !ok {
		return "", nil
	}
	args = []string{"--reply", "--src", r.Dst}
	if r.Proto != "" {
		args = append(args, "--proto", r.Proto, "--sport", r.Dport, "--dport", r.Sport)
	}
	return r.Src, args
}

// AnsweredMAC returns the MAC in the ARP reply or Neighbor Advertisement of o, or "" if o has another frame.
func (o *Out) AnsweredMAC() string {
	b, err := hex.DecodeString(o.Frame.Hex)
	var l packet.Layout
	var m arpnd.Message
	if err != nil || !packet.Parse(b, &l) || arpnd.Parse(b, &l, &m) != arpnd.OK {
		return ""
	}
	if m.Op != arpnd.ARPReply && m.Op != arpnd.NA {
		return ""
	}
	return m.SenderMAC.String()
}

// firstMessage returns the protocol and the transport header, without ports and checksum, with which a host opens a
// flow or, with w.reply, accepts it.
func (w *frameSpec) firstMessage() (proto uint8, t []byte) {
	either := func(request, reply byte) byte {
		if w.reply {
			return reply
		}
		return request
	}
	switch {
	case w.proto == "udp":
		return packet.ProtoUDP, make([]byte, 8)
	case w.proto == "tcp":
		const syn, synAck = 0x02, 0x12
		return packet.ProtoTCP, []byte{12: 5 << 4, either(syn, synAck), 0xfa, 0xf0, 19: 0}
	case w.proto == "sctp": // the common header and the fixed part of a chunk (RFC 9260 section 3.3.2)
		const initChunk, initAck = 1, 2
		return packet.ProtoSCTP, []byte{7: either(0, 1), 12: either(initChunk, initAck), 15: 20, 19: 1, 21: 1, 25: 1, 27: 1, 31: 1}
	case w.dst.Is4():
		return packet.ProtoICMP, []byte{either(packet.ICMPv4Echo, packet.ICMPv4EchoReply), 5: 1, 7: 1}
	}
	return packet.ProtoICMPv6, []byte{either(packet.ICMPv6Echo, packet.ICMPv6EchoReply), 5: 1, 7: 1}
}
