// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// twoSwitches returns the plain switches red and blue, whose guests may use any MAC. The control has two Linux bridges.
func twoSwitches(t *testing.T, control bool) (red, blue *switchLab) {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "arping")
	var c *kubelab.Cluster
	if !control {
		c = kubelab.New(t)
	}
	add := func(name string, id int) *switchLab {
		l := &switchLab{Cluster: c, network: name, guests: id}
		if !control {
			testkit.Must(t, c.AddNetwork(name, id, nil, strings.Replace(plainSwitch, "MAC", "None", 1)))
			return l
		}
		plain, err := lab.New(context.Background(), lab.Options{})
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, plain.Close()) })
		l.Cluster = &kubelab.Cluster{T: t, Lab: plain}
		l.bridge, err = plain.AddSwitch()
		testkit.Must(t, err)
		return l
	}
	red, blue = add("red", 100), add("blue", 200)
	if !control {
		c.StartAgents(0)
	}
	return red, blue
}

// onTwoSwitches runs a test on picot, and on the control.
func onTwoSwitches(t *testing.T, test func(red, blue *switchLab)) {
	t.Parallel()
	for name, control := range map[string]bool{"bridge": true, "picot": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(twoSwitches(t, control))
		})
	}
}

// bridgeTo adds a guest that bridges l and the other switch. It returns the guest's port in l.
func (l *switchLab) bridgeTo(other *switchLab, n *lab.Node) *lab.Pod {
	guest, second := l.guest(n, "guest"), other.guest(n, "guest")
	l.Sh(second.Host, "ip link set eth0 down; ip link set eth0 name eth1 netns "+guest.Netns())
	l.Sh(guest.Host, "ip link add br0 type bridge mcast_snooping 0", "sysctl -w net.ipv6.conf.all.disable_ipv6=1",
		"ip link set eth0 master br0", "ip link set eth1 master br0 up", "ip link set br0 up")
	return guest
}

func TestGuestsBridgeNetworks(t *testing.T) {
	onTwoSwitches(t, func(red, blue *switchLab) {
		red.bridgeTo(blue, red.N2)
		client := red.guest(red.N1, "guest")
		silent := blue.guest(blue.N1, "guest")
		red.configure(client, "10.6.0.5/24", "fd00:6::5/64")
		addresses := blue.configure(silent, "10.6.0.7/24", "fd00:6::7/64")
		waitAnswers(red.Cluster, "a host behind the bridge", client, addresses...)
		if red.T.Failed() {
			return
		}
		testkit.Must(red.T, lab.Upload(client, silent, addresses[0], 1<<20))

		// picot defends an address only if its own probe finds the owner. The owner ignores the other ways to ask it.
		rival := red.guest(red.N1, "guest")
		unused := blue.configure(silent, "10.6.0.8/24")[0]
		blue.Sh(silent.Host, "sysctl -w net.ipv4.icmp_echo_ignore_all=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0")
		succeeds(red.Cluster, rival, "! arping -D -c2 -w2 -I eth0 "+unused.String())
	})
}

// Linux bridges would flood the request for ever. With PICOT_PREVIOUS_BUILD, the second node runs that build.
func TestTwoGuestsThatBridgeTheSameNetworksLoopNoSearch(t *testing.T) {
	t.Parallel()
	red, blue := twoSwitches(t, false)
	testkit.Must(t, red.N1.TakeOver(testkit.Context(t)))
	bridges := []*lab.Pod{red.bridgeTo(blue, red.N1), red.bridgeTo(blue, red.N2)}
	client := red.guest(red.N1, "guest")
	asker := kubelab.Host{MAC: kubelab.ParsedMAC("02:00:00:00:06:05"), V4: netip.MustParseAddr("10.6.0.5")}
	missing := netip.MustParseAddr("10.6.0.99")
	request := walktest.ARPFrame(t, packet.Broadcast, packet.MAC(asker.MAC), 1, asker.V4, missing)

	var searches atomic.Int64
	newWire(red.Cluster, red.guest(red.N2, "guest")).onFrame(func(frame []byte) {
		if bytes.Contains(frame, missing.AsSlice()) {
			searches.Add(1)
		}
	})
	returned := func() (n uint64) {
		for _, node := range red.Nodes() {
			s, err := node.Status(testkit.Context(t))
			testkit.Must(t, err)
			for _, p := range s.Ports {
				if slices.ContainsFunc(bridges, func(b *lab.Pod) bool { return b.Node == node && b.Device == p.Device }) {
					n += p.Drops["unanswered_unknown_address"]
				}
			}
		}
		return n
	}
	w := newWire(red.Cluster, client)
	var requests int64
	red.Eventually("three searches return to their Network", func() error {
		if returned() >= 3 {
			return nil
		}
		requests++
		w.send(request)
		return errors.New("they have not")
	})
	waitBound(red.Cluster, asker.MAC.String(), asker.V4)
	if n := searches.Load(); n > requests {
		t.Errorf("%d requests have caused %d searches", requests, n)
	}
	if n := red.Neighbor(asker.V4); n.Status.Endpoint.Name != client.Name {
		t.Errorf("the asker has moved: %+v", n.Status)
	}
}

// wantOfferForAnotherMAC sends a DHCP request as a VPN gateway does for its client, until the answer arrives.
func wantOfferForAnotherMAC(c *kubelab.Cluster, gateway *lab.Pod, client string) {
	mac := kubelab.ParsedMAC(client)
	var answered atomic.Bool
	w := newWire(c, gateway)
	w.onFrame(func(frame []byte) {
		m, ok := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Default).Layer(layers.LayerTypeDHCPv4).(*layers.DHCPv4)
		if ok && m.Operation == layers.DHCPOpReply && bytes.Equal(m.ClientHWAddr, mac) {
			answered.Store(true)
		}
	})
	const broadcastFlag = 0x8000
	ip := walktest.IP4(netip.IPv4Unspecified(), walktest.AllHosts, layers.IPProtocolUDP)
	udp := &layers.UDP{SrcPort: 68, DstPort: 67}
	testkit.Must(c.T, udp.SetNetworkLayerForChecksum(ip))
	discover := walktest.Serialize(c.T, walktest.Ether(packet.Broadcast, packet.MAC(kubelab.ParsedMAC(gateway.MAC)), layers.EthernetTypeIPv4), ip, udp,
		&layers.DHCPv4{
			Operation: layers.DHCPOpRequest, HardwareType: layers.LinkTypeEthernet, Xid: 7, Flags: broadcastFlag, ClientHWAddr: mac,
			Options: layers.DHCPOptions{layers.NewDHCPOption(layers.DHCPOptMessageType, []byte{byte(layers.DHCPMsgTypeDiscover)})},
		})
	c.Eventually("an offer at "+gateway.Name, func() error {
		if answered.Load() {
			return nil
		}
		w.send(discover)
		return errors.New("none has arrived")
	})
}

func TestAGuestGetsTheDHCPAnswersForItsClients(t *testing.T) {
	testkit.RequireTool(t, "dnsmasq")
	const client = "7a:a7:00:00:00:01"
	onTwoSwitches(t, func(l, _ *switchLab) {
		server := l.guest(l.N1, "router")
		l.configure(server, "10.3.0.1/24")
		serve(l.Cluster, server, "dnsmasq", strings.Fields(dnsmasqArgs+" --dhcp-range=10.3.0.200,10.3.0.210")...)
		// Both guests use the same transaction ID and client MAC.
		wantOfferForAnotherMAC(l.Cluster, l.guest(l.N1, "guest"), client)
		wantOfferForAnotherMAC(l.Cluster, l.guest(l.N2, "guest"), client)
	})
	t.Run("LAN", func(t *testing.T) {
		t.Parallel()
		l := newLANLab(t, false)
		l.Server.Patch(t, lanPath, `{"spec": {"grants": [{"namespaces": ["default"], "portSecurity": "None"}]}}`)
		wantOfferForAnotherMAC(l.Cluster, l.guest(l.N2, "vpn", "").Pod, client)
	})
}
