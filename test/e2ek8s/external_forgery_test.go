// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// A pod cannot inject frames into another Network, even if the external port of the pod's own Network is connected to
// the underlay link. Pods of the Network red send node2 a frame for the Network blue in two ways: as native SRv6 with
// node1's source address, and inside UDP.
func TestMemberCannotEnterAnotherNetworkThroughTheNodesLink(t *testing.T) {
	t.Parallel()
	const blue, mark = 200, "forged frame"
	for _, transport := range []model.Transport{model.Native, model.UDP} {
		t.Run(string(transport), func(t *testing.T) {
			t.Parallel()
			options := lab.Options{Transport: transport, Underlay: lab.Shared, Families: lab.DualStack}
			l := newOutsideLab(kubelab.NewOn(t, options, apitest.Options{}), "portSecurity: MAC")
			testkit.Must(t, l.AddNetwork("blue", blue, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: MAC"))
			victim := l.NewPod(l.N2, "c", func(o *lab.PodOptions) { o.Network = "blue" })
			l.Sh(l.sw.Host, "ip link add lan up master br0 type veth peer name outside netns "+l.UnderlayNetns())
			l.Sh(l.Underlay(), "ip link set outside up master br0")
			l.begin()
			var entered atomic.Int64
			newWire(l.Cluster, victim).onFrame(func(frame []byte) {
				if bytes.Contains(frame, []byte(mark)) {
					entered.Add(1)
				}
			})

			mac := func(text string) []byte {
				m, err := net.ParseMAC(strings.TrimSpace(text))
				testkit.Must(t, err)
				return m
			}
			uplink, err := l.N2.Run(t.Context(), "sh", "-c", "ip -br link show "+lab.UplinkDevice+" | awk '{print $3}'")
			testkit.Must(t, err)
			locator, err := srv6.LocatorFrom(l.N2.Locator)
			testkit.Must(t, err)
			inner := slices.Concat(mac(victim.MAC), mac(l.near.MAC), []byte{0x88, 0xb5}, []byte(mark), make([]byte, 46))
			native := ipv6Packet(l.N1.Locator.Addr().Next(), srv6.NewSID(locator, srv6.DefaultFunction, blue, 0).Addr(), packet.ProtoEthernet, inner)
			for _, member := range []*lab.Pod{l.near, l.far} {
				w := newWire(l.Cluster, member)
				ethernet := slices.Concat(mac(uplink), mac(member.MAC), []byte{0x86, 0xdd})
				w.send(slices.Concat(ethernet, native))
				testkit.Until(t, "the member's node drops the SRv6 packet", func() bool {
					return l.dropped(member.Node, "external_locator") > 0 || entered.Load() > 0
				})
				if transport == model.UDP {
					before := l.dropped(l.N2, "udp_")
					forged := udpPacket(member.IP6(), l.N2.Address, append(bytes.Repeat([]byte{1}, 16), native...))
					// Send it repeatedly, because the new link between the two bridges may not forward yet.
					testkit.Until(t, "node2 drops the UDP packet", func() bool {
						w.send(slices.Concat(ethernet, forged))
						return l.dropped(l.N2, "udp_") > before
					})
				}
			}
			l.Reaches(l.near, l.far)
			if n := entered.Load(); n > 0 {
				t.Errorf("%d forged frames have entered blue", n)
			}
		})
	}
}

// dropped returns the number of frames that a node has dropped, for all drop reasons whose name begins with prefix.
func (l *outsideLab) dropped(n *lab.Node, prefix string) (sum uint64) {
	s, err := n.Status(l.T.Context())
	testkit.Must(l.T, err)
	add := func(drops map[string]uint64) {
		for reason, count := range drops {
			if strings.HasPrefix(reason, prefix) {
				sum += count
			}
		}
	}
	for _, p := range s.Ports {
		add(p.Drops)
	}
	for _, u := range s.Uplinks {
		add(u.Drops)
	}
	if s.UDP != nil {
		add(s.UDP.Drops)
	}
	return sum
}

func ipv6Packet(from, to netip.Addr, next byte, payload []byte) []byte {
	header := binary.BigEndian.AppendUint16([]byte{0x60, 0, 0, 1}, uint16(len(payload)))
	return slices.Concat(header, []byte{next, 64}, from.AsSlice(), to.AsSlice(), payload)
}

// udpPacket returns an IPv6 UDP packet whose destination port is the port of picot's UDP transport.
func udpPacket(from, to netip.Addr, payload []byte) []byte {
	be := binary.BigEndian
	u := append(be.AppendUint16(be.AppendUint32(nil, 61000<<16|model.DefaultUDPPort), uint16(8+len(payload))), 0, 0)
	u = append(u, payload...)
	pseudo := packet.PseudoHeader6(packet.IPFromAddr(from), packet.IPFromAddr(to), packet.ProtoUDP, len(u))
	be.PutUint16(u[6:], ^packet.Fold(packet.Add(pseudo, packet.Sum(u))))
	return ipv6Packet(from, to, packet.ProtoUDP, u)
}
