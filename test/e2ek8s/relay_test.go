// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// leaseScript is a dhclient-script that adds the leased address and changes nothing else.
const leaseScript = `#!/bin/sh
[ -z "$new_ip_address" ] || ip address replace "$new_ip_address/24" dev "$interface"
[ -z "$new_ip6_address" ] || ip address replace "$new_ip6_address/64" dev "$interface" nodad
exit 0
`

// serve runs a program in a pod until the test ends, and logs its output if the test fails.
func serve(c *kubelab.Cluster, p *lab.Pod, name string, args ...string) {
	c.T.Helper()
	testkit.RequireTool(c.T, name)
	out, err := os.CreateTemp(c.T.TempDir(), "output")
	testkit.Must(c.T, err)
	ctx, cancel := context.WithCancel(context.Background())
	cmd := p.Command(ctx, name, args...)
	cmd.Stdout = out
	cmd.Stderr = out
	c.T.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // ignore the error, which only says that the program was killed
		if text, _ := os.ReadFile(out.Name()); c.T.Failed() {
			c.T.Logf("%s in %s:\n%s", name, p.Name, kubelab.LastLines(string(text), 40))
		}
	})
	testkit.Must(c.T, cmd.Start(), out.Close())
}

// overhear returns a function that lists the DHCP messages and Router Advertisements that the packet socket w has
// received. Each entry has the message type and the source MAC.
func overhear(w *wire) func() string {
	var heard sync.Map
	w.onFrame(func(frame []byte) {
		p := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Default)
		for _, kind := range []gopacket.LayerType{layers.LayerTypeDHCPv4, layers.LayerTypeDHCPv6, layers.LayerTypeICMPv6RouterAdvertisement} {
			if p.Layer(kind) != nil {
				heard.Store(fmt.Sprintf("%s from %s to %s\n", kind, net.HardwareAddr(frame[6:12]), p.NetworkLayer().NetworkFlow().Dst()), true)
			}
		}
	})
	return func() (all string) {
		for line := range heard.Range {
			all += fmt.Sprint(line)
		}
		return all
	}
}

// pxeDiscover returns the DHCPDISCOVER that a PXE boot ROM sends.
func pxeDiscover(t *testing.T, mac net.HardwareAddr) []byte {
	ip := &layers.IPv4{Version: 4, TTL: 64, Protocol: layers.IPProtocolUDP, SrcIP: net.IPv4zero, DstIP: net.IPv4bcast}
	u := &layers.UDP{SrcPort: 68, DstPort: 67}
	testkit.Must(t, u.SetNetworkLayerForChecksum(ip))
	return testkit.Serialize(t, kubelab.Ethernet(kubelab.BroadcastMAC, mac, layers.EthernetTypeIPv4), ip, u, &layers.DHCPv4{
		Operation: layers.DHCPOpRequest, HardwareType: layers.LinkTypeEthernet, Xid: 7, Flags: 0x8000, ClientHWAddr: mac,
		Options: layers.DHCPOptions{
			layers.NewDHCPOption(layers.DHCPOptMessageType, []byte{byte(layers.DHCPMsgTypeDiscover)}),
			layers.NewDHCPOption(layers.DHCPOptClassID, []byte("PXEClient:Arch:00000:UNDI:002001")),
			layers.NewDHCPOption(93, []byte{0, 0}), // the client's architecture (RFC 4578 section 2.1)
		},
	})
}

// A guest gets usable leases and a default route from dnsmasq on another node. It also gets a PXE offer from a second
// dnsmasq on the guest's own node. Another pod receives none of these DHCP messages and Router Advertisements.
func TestServersInsideTheNetwork(t *testing.T) {
	t.Parallel()
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dnsmasq", "dhclient", "rdisc6")
	c := kubelab.New(t)
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
		`portSecurity: MAC
dhcp: {server: Network, routerAdvertisements: Network}
grants:
- {namespaces: [default], podLabels: {dhcp: "true"}, roles: [DHCPServer]}
- {namespaces: [default], podLabels: {router: "true"}, roles: [Router]}`))
	server := c.NewPod(c.N1, "a", func(o *lab.PodOptions) { o.Spec = `podLabels: {dhcp: "true", router: "true"}` })
	proxy := c.NewPod(c.N2, "b", func(o *lab.PodOptions) { o.Spec = `podLabels: {dhcp: "true"}` })
	guest := c.NewPod(c.N2, "c", func(o *lab.PodOptions) {
		o.Addresses = nil
		o.Spec = "autoconfigureIPv6: true"
	})
	other := c.NewPod(c.N1, "d")
	// Give the guest a link-local address that is not derived from its MAC, so that picot has to learn it.
	for _, args := range []string{"link set eth0 addrgenmode none", "-6 address flush dev eth0", "address add fe80::c0ff:ee/64 dev eth0 nodad"} {
		_, err := guest.Run(testkit.Context(t), "ip", strings.Fields(strings.ReplaceAll(args, "eth0", lab.PodDevice))...)
		testkit.Must(t, err)
	}
	c.StartAgents(2)
	guestWire := newWire(c, guest)
	guestHeard := overhear(guestWire)
	otherHeard := overhear(newWire(c, other))

	const dnsmasq = "--no-daemon --conf-file=/dev/null --port=0 --leasefile-ro --log-dhcp --interface=" + lab.PodDevice
	serve(c, server, "dnsmasq", strings.Fields(dnsmasq+" --no-ping --dhcp-broadcast --dhcp-range=10.0.0.200,10.0.0.200"+
		" --dhcp-range=fd00:10::200,fd00:10::200 --enable-ra --ra-param=*,4,1800")...)
	serve(c, proxy, "dnsmasq", strings.Fields(dnsmasq+" --dhcp-range=10.0.0.0,proxy --pxe-service=x86PC,boot,pxelinux")...)
	dir := t.TempDir()
	script := filepath.Join(dir, "script")
	config := filepath.Join(dir, "config")
	testkit.WriteProgram(t, script, []byte(leaseScript))
	testkit.Must(t, os.WriteFile(config, []byte("initial-interval 1; backoff-cutoff 2; retry 1;\n"), 0o600))
	for _, family := range []string{"-4", "-6"} {
		serve(c, guest, "dhclient", family, "-d", "--no-pid", "-sf", script, "-cf", config, "-lf", filepath.Join(dir, "leases"+family), lab.PodDevice)
	}
	guest.Addresses = []netip.Addr{netip.MustParseAddr("10.0.0.200"), netip.MustParseAddr("fd00:10::200")}
	for i, from := range guest.Addresses {
		c.Eventually("the guest uses its lease for "+from.String(), func() error {
			_, err := guest.Run(testkit.Context(t), "ping", "-c", "1", "-W", "2", "-I", from.String(), other.Addresses[i].String())
			return err
		})
	}
	c.Reaches(other, guest)

	c.Eventually("the router answers a solicitation", func() error {
		_, err := guest.Run(testkit.Context(t), "rdisc6", "-1", "-r", "1", lab.PodDevice)
		return err
	})
	mac, err := net.ParseMAC(guest.MAC)
	testkit.Must(t, err)
	stop := guestWire.repeat(200*time.Millisecond, pxeDiscover(t, mac))
	for _, want := range []string{
		"DHCPv4 from " + server.MAC + " to 255.255.255.255", "DHCPv4 from " + proxy.MAC + " to 255.255.255.255",
		"RouterAdvertisement from " + server.MAC + " to fe80::c0ff:ee", "RouterAdvertisement from " + server.MAC + " to ff02::1",
	} {
		c.Eventually("the guest gets "+want, func() error {
			if all := guestHeard(); !strings.Contains(all, want) {
				return fmt.Errorf("it got:\n%s", all)
			}
			return nil
		})
	}
	stop()
	if routes, err := guest.Run(testkit.Context(t), "ip", "-6", "route", "show", "default"); !strings.Contains(routes, "via fe80::ff:fe00:a") {
		t.Errorf("the guest's default route is %q (%v), want one via the router pod", routes, err)
	}
	if all := otherHeard(); all != "" {
		t.Errorf("another pod received DHCP messages or Router Advertisements:\n%s", all)
	}
}
