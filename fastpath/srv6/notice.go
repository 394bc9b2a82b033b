// SPDX-License-Identifier: Apache-2.0

package srv6

import (
	"encoding/binary"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/packet"
)

// A notice has the header of a probe. It carries a message for the agent of another node, and gets no reply.
const noticeLen = probeLen + 30

// senderLen is the length of the optional sender, which follows the other fields. The optional trail comes last.
const senderLen = 22

// Notice is a message about the owner of a MAC or an address in a network.
type Notice struct {
	Kind    uint8 // a snoop.SignalKind
	Network uint32
	IP      packet.IP
	MAC     packet.MAC
	Tags    packet.Tags
	Sender  packet.Host // zero if the notice has none
	Trail   arpnd.Trail // empty if the notice has none
}

// Notice returns a frame with the notice n, which takes the same path to the node as inner flows with this hash.
func (e *Encap) Notice(hash uint64, n Notice) []byte {
	size := noticeLen
	switch {
	case n.Trail != arpnd.Trail{}:
		size += senderLen + arpnd.TrailLen
	case !n.Sender.IsZero():
		size += senderLen
	}
	b := make([]byte, e.overhead+size)
	e.Push(b, size, 0, 0, hash, 0)
	putProbe(b[e.overhead:], typeNotice, 0)
	at := b[e.overhead+probeLen:]
	binary.BigEndian.PutUint32(at, uint32(n.Kind)<<24|n.Network&MaxNetwork)
	n.IP.Put((*[16]byte)(at[4:]))
	copy(at[20:], n.MAC[:])
	binary.BigEndian.PutUint32(at[26:], uint32(n.Tags))
	if size > noticeLen {
		copy(at[30:], n.Sender.MAC[:])
		n.Sender.IP.Put((*[16]byte)(at[36:]))
		copy(at[30+senderLen:], n.Trail[:])
	}
	return b
}

// ParseNotice returns the notice in a frame that [ParseProbe] accepted, or false if it has none.
func ParseNotice(frame []byte, o *Outer) (Notice, bool) {
	inner := frame[o.Inner:o.End]
	if len(inner) < noticeLen || inner[packet.EthernetLen] != typeNotice {
		return Notice{}, false
	}
	at := inner[probeLen:]
	n := Notice{
		Kind:    at[0],
		Network: binary.BigEndian.Uint32(at) & MaxNetwork,
		IP:      packet.IPFrom16((*[16]byte)(at[4:])),
		MAC:     packet.MAC(at[20:]),
		Tags:    packet.Tags(binary.BigEndian.Uint32(at[26:])),
	}
	if len(inner) >= noticeLen+senderLen {
		n.Sender = packet.Host{MAC: packet.MAC(at[30:]), IP: packet.IPFrom16((*[16]byte)(at[36:]))}
	}
	if len(inner) >= noticeLen+senderLen+arpnd.TrailLen {
		n.Trail = arpnd.Trail(at[30+senderLen:])
	}
	return n, true
}
