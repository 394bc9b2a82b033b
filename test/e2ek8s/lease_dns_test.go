// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// With the binding bridge, only picot answers the guest. The pod keeps the guest's address, which KubeVirt reports.
func TestEveryLeaseOfABridgedGuestComesFromPicot(t *testing.T) {
	t.Parallel()
	c := newLeaseCluster(t, map[string]string{"named": leaseGateway + "dhcp: {dnsServers: [10.0.0.53]}", "plain": leaseGateway})
	for i, x := range []struct{ network, config, spec, nameServers string }{
		{"named", "", "", "[10.0.0.53]"},
		{"named", "", ownDNS, "[10.0.0.53]"},
		{"plain", "", "", "[]"},
		{"plain", `, "ipam": {"type": "host-local", "subnet": "10.0.0.0/24"}`, "", "[]"},
	} {
		v := addBridgedVM(c, 10+i, x.network, `"bridge": {}`, x.config, x.spec)
		if len(v.result.IPs) == 0 || v.result.IPs[0].Address.IP.To4() == nil {
			t.Fatalf("the pod has the addresses %v, want the guest's IPv4 address first", v.result.IPs)
		}
		v.startBothServers(t)
		v.ns.IP(t, "route add default dev lan")
		testkit.Must(t, v.ns.Do(func() error { return v.wantOffers(t, x.nameServers) }))
	}
	wantNoAlarm(c)
}

// startBothServers connects a guest without a DHCP client, and lets the pod's server answer each request that it gets.
func (v *bridgedVM) startBothServers(t *testing.T) {
	v.connectGuest(t, dhcpClient{})
	v.offers.Store(true)
	v.acks.Store(true)
	v.serveLikeKubeVirt(t)
	v.ns.IP(t, "link set lan up")
}

// A guest can bring a lease of KubeVirt's server into a pod that blocks this server, by a live migration.
func TestPicotRenewsALeaseOfKubeVirtsServer(t *testing.T) {
	t.Parallel()
	c := newLeaseCluster(t, map[string]string{"red": leaseGateway + "routes: [" + defaultRoutes + "]"})
	v := addBridgedVM(c, 10, "red", `"bridge": {}`, "")
	v.startBothServers(t)
	v.ns.IP(t, "address add 10.0.0.10/24 dev lan")
	v.ns.IP(t, "route add default via 10.0.0.1")
	v.renewAt(t, podServer)
	v.renewAt(t, "255.255.255.255") // a guest without a default route gets no answer until it broadcasts
	if n := v.acked.Load(); n > 0 {
		t.Errorf("KubeVirt's server has acknowledged %d requests", n)
	}
}

func TestVMStartsWithAnEventIfKubeVirtsServerCannotBeBlocked(t *testing.T) {
	t.Parallel()
	c := newLeaseCluster(t, map[string]string{"plain": "", "named": "dhcp: {dnsServers: [10.0.0.53]}"})
	const reason = string(finding.KubeVirtDHCPNotBlocked)
	for i, network := range []string{"named", "plain"} {
		v := newBridgedVM(c, 10+i, network, `"bridge": {}`, "").refuseBlocking().attach()
		wantPodEvent(c, v.PodName, reason, "load the kernel module nf_tables")
		(&askingVM{c: c, name: v.PodName}).wantEvents(reason + ": the guest may get its lease in Network " + network)
	}
}

// wantOffers sends DHCPDISCOVERs until it has ten offers, each of which must have the pod's address and the name servers.
// Call it in the guest's network namespace.
func (v *bridgedVM) wantOffers(t *testing.T, nameServers string) error {
	lan, err := netlink.LinkByName("lan")
	if err != nil {
		return err
	}
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{Port: dhcpv4.ClientPort})
	if err != nil {
		return err
	}
	defer conn.Close()
	discover, err := dhcpv4.NewDiscovery(lan.Attrs().HardwareAddr, dhcpv4.WithBroadcast(true))
	if err != nil {
		return err
	}
	b := make([]byte, 1500)
	for offers, end := 0, time.Now().Add(testkit.Patience); offers < 10; {
		if _, err := conn.WriteTo(discover.ToBytes(), &net.UDPAddr{IP: net.IPv4bcast, Port: dhcpv4.ServerPort}); err != nil {
			return err
		}
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		n, err := conn.Read(b)
		if err != nil && time.Now().Before(end) {
			continue // picot limits the rate of requests
		}
		if err != nil {
			return err
		}
		offer, err := dhcpv4.FromBytes(b[:n])
		if err != nil {
			return err
		}
		offers++
		if fmt.Sprint(offer.DNS()) != nameServers || !offer.YourIPAddr.Equal(v.result.IPs[0].Address.IP) {
			t.Errorf("%s gets %s and the name servers %v from %s, want %s", v.PodName, offer.YourIPAddr, offer.DNS(), offer.ServerIdentifier(), nameServers)
		}
	}
	return nil
}
