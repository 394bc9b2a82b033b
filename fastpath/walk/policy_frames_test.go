// SPDX-License-Identifier: Apache-2.0

package walk_test

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// talk is a test setup in which port A exchanges frames with one other host. Port A has the label app=db, so that a
// policy can select the port.
type talk struct {
	wire
	flows        *conntrack.Table
	mac          packet.MAC // the other host's MAC; a host inside the cluster has the label app=open
	own, address netip.Addr
	tags         []uint16
}

func newTalk(t testing.TB, mac packet.MAC, own, address netip.Addr) *talk {
	x := &talk{wire: newWire(t), flows: conntrack.New(conntrack.FewWords), mac: mac, own: own, address: address}
	x.changePort(x.PortA, func(p *table.Port) {
		p.Member = Member("db")
		p.Flows = x.flows
	})
	return x
}

// inAllTalks runs a test for IPv4 and IPv6. Port A's peer is first on this node, then on another node, and then outside
// the cluster.
func inAllTalks(t *testing.T, test func(t *testing.T, x *talk)) {
	for i, f := range Families {
		for name, x := range map[string]func(*testing.T) *talk{
			"local":   func(t *testing.T) *talk { return newTalk(t, MACB, f.A, f.B) },
			"remote":  func(t *testing.T) *talk { return newTalk(t, MACD, f.A, f.D) },
			"outside": func(t *testing.T) *talk { return newTalk(t, macX, f.A, []netip.Addr{ipX, ip6X}[i]) },
			"tagged": func(t *testing.T) *talk {
				x := newTalk(t, MACD, f.A, f.D)
				x.tags = []uint16{0, 5}
				return x
			},
		} {
			t.Run(f.Name+"/"+name, func(t *testing.T) { test(t, x(t)) })
		}
	}
}

// with returns the same test setup, in which port A exchanges frames with the given host.
func (x *talk) with(mac packet.MAC, address netip.Addr) *talk {
	other := *x
	other.mac = mac
	other.address = address
	return &other
}

var (
	notIsolated = model.Direction{}
	nothing     = model.Direction{Isolates: true}
	everything  = model.Direction{Isolates: true, Rules: []model.PolicyRule{{}}}
)

// onPorts returns rules that allow the other host on the given ports of all protocols. The rules select the host by its
// label, or by its address if it has no label.
func (x *talk) onPorts(ports ...uint16) model.Direction {
	r := model.PolicyRule{Peers: []model.Peer{{Pods: Apps("open")[0].Pods}}}
	if x.mac == macX {
		r.Peers = []model.Peer{{Block: netip.PrefixFrom(x.address, x.address.BitLen())}}
	}
	for _, port := range ports {
		for _, protocol := range []uint8{packet.ProtoTCP, packet.ProtoUDP, packet.ProtoSCTP} {
			r.Ports = append(r.Ports, model.PolicyPort{Protocol: protocol, First: port, Last: port})
		}
	}
	return model.Direction{Isolates: true, Rules: []model.PolicyRule{r}}
}

func (x *talk) allow(ingress, egress model.Direction) {
	x.Must(x.SetPolicy(Red, &model.Policy{
		Namespace: "default", Name: "db", Pods: Apps("db")[0].Pods, Ingress: ingress, Egress: egress,
	}))
}

// message is the payload of an IP packet. In an IPv6 packet, the protocol ICMP becomes ICMPv6.
type message struct {
	protocol uint8
	data     []byte
	offset   int // the fragment offset in bytes; the packet is a fragment if this is not 0 or "more" is true
	more     bool
}

const (
	flagFIN = 0x01
	flagSYN = 0x02
	flagRST = 0x04
	flagACK = 0x10
)

func ported(protocol uint8, from, to uint16) message {
	return message{protocol: protocol, data: append(binary.BigEndian.AppendUint32(nil, uint32(from)<<16|uint32(to)), make([]byte, 20)...)}
}

func tcp(from, to uint16, flags byte) message {
	m := ported(packet.ProtoTCP, from, to)
	m.data[12] = 5 << 4
	m.data[13] = flags
	return m
}

func udp(from, to uint16) message { return message{protocol: packet.ProtoUDP, data: udpOf(from, to)} }

func sctp(from, to uint16, chunk byte) message {
	m := ported(packet.ProtoSCTP, from, to)
	m.data[12] = chunk
	return m
}

func (x *talk) icmp(type4, type6, id byte, body []byte) message {
	if x.own.Is6() {
		type4 = type6
	}
	return message{protocol: packet.ProtoICMP, data: append([]byte{type4, 0, 0, 0, 0, id, 0, 0}, body...)}
}

func (x *talk) ping(id byte) message { return x.icmp(packet.ICMPv4Echo, packet.ICMPv6Echo, id, nil) }
func (x *talk) pong(id byte) message {
	return x.icmp(packet.ICMPv4EchoReply, packet.ICMPv6EchoReply, id, nil)
}

// errorAbout returns an ICMP error that quotes the IP header and 8 more bytes of an untagged frame.
func (x *talk) errorAbout(frame []byte) message {
	var l packet.Layout
	packet.Parse(frame, &l)
	return x.icmp(packet.ICMPv4Unreachable, packet.ICMPv6PacketTooBig, 0, frame[l.L3:l.L4+8])
}

func (m message) part(offset int, more bool) message {
	m.offset, m.more = offset, more
	return m
}

func (m message) frame(t testing.TB, dst, src packet.MAC, from, to netip.Addr) []byte {
	if from.Is4() {
		ip := IP4(from, to, layers.IPProtocol(m.protocol))
		ip.FragOffset = uint16(m.offset / 8)
		if m.more {
			ip.Flags = layers.IPv4MoreFragments
		}
		return Serialize(t, Ether(dst, src, layers.EthernetTypeIPv4), ip, gopacket.Payload(m.data))
	}
	if m.protocol == packet.ProtoICMP {
		m.protocol = packet.ProtoICMPv6
	}
	if m.offset != 0 || m.more {
		header := []byte{m.protocol, 0, byte(m.offset >> 8), byte(m.offset), 0, 0, 0, 1}
		if m.more {
			header[3] |= 1
		}
		m.protocol = packet.ProtoFragment
		m.data = slices.Concat(header, m.data)
	}
	return Serialize(t, Ether(dst, src, layers.EthernetTypeIPv6), IP6(from, to, layers.IPProtocol(m.protocol)), gopacket.Payload(m.data))
}

// in returns a frame from the other host to port A, and out returns a frame in the opposite direction.
func (x *talk) in(m message) []byte  { return m.frame(x.T, MACA, x.mac, x.address, x.own) }
func (x *talk) out(m message) []byte { return m.frame(x.T, x.mac, MACA, x.own, x.address) }

// send processes a frame as if it had arrived from its source MAC: at that host's port, or at the uplink.
func (x *talk) send(frame []byte) walk.Frame {
	s, c := x.Snapshot(), Case{Frame: Tagged(frame, x.tags...)}
	i, _ := s.NetworkByID(Red)
	from := s.FDB(i, packet.MAC(frame[6:]).Uint64())
	if packet.MAC(frame[6:]) == macX {
		from = s.Networks[i].Outside
	}
	if from.Kind() == table.KindLocal {
		return Run(x.T, s, *s.Port(from), x.w, c)
	}
	return Run(x.T, s, table.Port{}, x.w, Case{Uplink: true, Frame: Outer(x.T, c.Frame, nil, uint32(Red), uint32(from.Segment()))})
}

func (x *talk) passes(what string, frames ...[]byte) {
	x.T.Helper()
	for i, b := range frames {
		if f := x.send(b); !f.Verdict.Forwards() {
			x.T.Errorf("%s: frame %d is %v (%v), want it forwarded", what, i, f.Verdict, f.Reason)
		}
	}
}

func (x *talk) denied(what string, frames ...[]byte) {
	x.T.Helper()
	for i, b := range frames {
		want := walk.ReasonPolicyIngress
		if packet.MAC(b[6:]) == MACA {
			want = walk.ReasonPolicyEgress
		}
		if f := x.send(b); f.Reason != want || f.Next != walk.Free {
			x.T.Errorf("%s: frame %d is %v (%v), want %v", what, i, f.Verdict, f.Reason, want)
		}
	}
}

func TestPolicyVerdictEndsWithItsBatch(t *testing.T) {
	c := newClub(t, "239.1.1.1")
	c.allow('a', allowing(2, pods("e")), notIsolated)
	c.want("with the rule", 'e', c.unicast('e', 'a', udp(1, 2)), "a")
	c.allow('a', nothing, notIsolated)
	c.want("without the rule", 'e', c.unicast('e', 'a', udp(1, 2)), "policy_ingress")
}
