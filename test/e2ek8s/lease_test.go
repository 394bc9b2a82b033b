// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

const (
	leaseGateway  = `gateway: {addresses: [10.0.0.1, "fd00:10::1"]}` + "\n"
	defaultRoutes = `{to: 0.0.0.0/0, via: [10.0.0.2]}, {to: "::/0", via: ["fd00:10::2"]}`
	podServer     = "169.254.75.10"
	// ownDNS gives a VM a name server of its own.
	ownDNS = `"dnsPolicy": "None", "dnsConfig": {"nameservers": ["10.96.0.10"]},`
)

// bridgedVM is a launcher pod with a bridge, and a network namespace that stands in for its guest.
type bridgedVM struct {
	*launcherPod
	client  dhcpClient
	ns      *testnet.NS
	offered []netlink.Route // the IPv4 routes of the pod's interface after ADD
	// The pod's DHCP server sends DHCPOFFER only while offers is true, and DHCPACK only while acks is true.
	offers, acks atomic.Bool
	acked        atomic.Int32
	stop         func()
}

func newLeaseCluster(t *testing.T, networks map[string]string) *kubelab.Cluster {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dhclient", "dhcpcd", "busybox", "/lib/systemd/systemd-networkd")
	c, id := kubelab.New(t), 100
	for name, settings := range networks {
		testkit.Must(t, c.AddNetwork(name, id, []string{"10.0.0.0/24", "10.0.1.0/24", "fd00:10::/64"}, settings))
		id++
	}
	c.Server.InstallKubeVirt(t)
	c.StartAgents(0)
	return c
}

// addBridgedVM attaches a VM's pod with the address 10.0.0.NUMBER. "config" is added to the CNI configuration.
// Further members of the instance's spec may follow, each with a comma at its end.
func addBridgedVM(c *kubelab.Cluster, number int, network, binding, config string, spec ...string) *bridgedVM {
	return newBridgedVM(c, number, network, binding, config, spec...).attach()
}

// newBridgedVM is like addBridgedVM, but does not attach the pod.
func newBridgedVM(c *kubelab.Cluster, number int, network, binding, config string, spec ...string) *bridgedVM {
	t := c.T
	r := c.Runtime(c.N1)
	name := fmt.Sprint("vm", number)
	c.Server.CreateVM(t, name)
	instance := c.Server.StartVM(t, name)
	c.Server.Patch(t, apitest.Instances+name, `{"spec": {`+strings.Join(spec, "")+`"networks": [{"name": "lan", "multus": {"networkName": "x"}}],
		"domain": {"devices": {"interfaces": [{"name": "lan", `+binding+`}]}}}}`)
	v := &bridgedVM{stop: func() {}, launcherPod: &launcherPod{Member: &kubelab.Member{
		Runtime: r, Sandbox: r.NewSandbox(name, ""), List: r.Config("1.1.0", fmt.Sprintf(`"network": %q%s`, network, config))}}}
	v.Conf.CapabilityArgs["ips"] = []string{fmt.Sprint("10.0.0.", number)}
	c.Server.Patch(t, kubelab.PodsPath+name, instance)
	kubelab.ConnectCluster(t, v.Sandbox, testnet.New(t, "outside"), number)
	return v
}

func (v *bridgedVM) attach() *bridgedVM {
	t := v.Cluster.T
	var err error
	v.result, err = v.Add(v.List, v.Sandbox)
	testkit.Must(t, err, v.Connected(v.List, v.Sandbox))
	v.Cluster.SetRunning(v.PodName)
	wantPaths(t, v.Sandbox, map[string]string{"192.0.2.1": "dev eth0", "2001:db8::1": "dev eth0"})
	link := v.Link(t, "net1")
	testkit.Must(t, v.Do(func() (err error) {
		v.offered, err = netlink.RouteList(link, netlink.FAMILY_V4)
		return err
	}))
	return v
}

// refuseBlocking makes the kernel refuse the rule that blocks KubeVirt's server, as on a node without nf_tables. The
// pod gets a chain with the name of picot's chain, but with another hook.
func (v *bridgedVM) refuseBlocking() *bridgedVM {
	testkit.Must(v.Cluster.T, v.Do(func() error {
		c := new(nftables.Conn)
		table := c.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "picot-dhcp"})
		c.AddChain(&nftables.Chain{
			Table: table, Name: "input", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityFilter,
		})
		return c.Flush()
	}))
	return v
}

// connectGuest creates the pod's bridge, and connects the guest's interface "lan" to it.
func (v *bridgedVM) connectGuest(t *testing.T, client dhcpClient) {
	v.bindBridge(t)
	v.client = client
	v.ns = testnet.New(t, "guest")
	testnet.Veth(t, testnet.End{NS: v.ns, Name: "lan"}, testnet.End{NS: v.NS, Name: "guest"})
	v.ns.IP(t, "link set lan down")
	v.ns.IP(t, "link set lan address "+v.mac())
	v.ns.Exec(t, "ethtool", "-K", "lan", "tx", "off")
	v.Exec(t, "ethtool", "-K", "guest", "tx", "off") // otherwise the DHCP client would see invalid UDP checksums
	v.IP(t, "link set guest master k6t")
}

// serveLikeKubeVirt imitates the DHCP server of KubeVirt's bridge binding. As the router, the server offers the next
// hop of the interface's first route. It omits routes that contain the guest's address, and puts the default route
// last.
func (v *bridgedVM) serveLikeKubeVirt(t *testing.T) {
	address := v.result.IPs[0].Address
	var routes, last dhcpv4.Routes
	for _, r := range v.offered {
		route := &dhcpv4.Route{Dest: r.Dst, Router: r.Gw}
		if r.Gw == nil {
			route.Router = net.IPv4zero
		}
		if bits, _ := r.Dst.Mask.Size(); bits == 0 {
			last = append(last, route)
		} else if !r.Dst.Contains(address.IP) {
			routes = append(routes, route)
		}
	}
	settings := []dhcpv4.Modifier{
		dhcpv4.WithYourIP(address.IP), dhcpv4.WithNetmask(address.Mask), dhcpv4.WithLeaseTime(999 * 24 * 3600),
		dhcpv4.WithDNS(net.IP{10, 96, 0, 10}), dhcpv4.WithOption(dhcpv4.OptServerIdentifier(net.ParseIP(podServer))),
		dhcpv4.WithOption(dhcpv4.Option{Code: dhcpv4.OptionInterfaceMTU, Value: dhcpv4.Uint16(v.result.Interfaces[1].Mtu)}),
	}
	if gateway := v.offered[0].Gw; gateway != nil {
		settings = append(settings, dhcpv4.WithRouter(gateway))
	}
	routes = append(routes, last...)
	if len(routes) > 0 {
		settings = append(settings, dhcpv4.WithOption(dhcpv4.OptClasslessStaticRoute(routes...)))
	}
	v.IP(t, "address add "+podServer+"/32 dev k6t")
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		return cmp.Or(raw.Control(func(fd uintptr) { err = syscall.BindToDevice(int(fd), "k6t") }), err)
	}}
	var conn net.PacketConn
	testkit.Must(t, v.Do(func() (err error) {
		conn, err = config.ListenPacket(t.Context(), "udp4", ":67")
		return err
	}))
	t.Cleanup(func() { conn.Close() })
	go func() {
		for b := make([]byte, 1500); ; {
			n, _, err := conn.ReadFrom(b)
			if err != nil {
				return
			}
			m, err := dhcpv4.FromBytes(b[:n])
			kind := dhcpv4.MessageTypeOffer
			switch {
			case err != nil:
				continue
			// Like KubeVirt, acknowledge a request even if the client has selected another DHCP server.
			case m.MessageType() == dhcpv4.MessageTypeRequest && v.acks.Load():
				kind = dhcpv4.MessageTypeAck
				v.acked.Add(1)
			case m.MessageType() != dhcpv4.MessageTypeDiscover || !v.offers.Load():
				continue
			}
			if reply, err := dhcpv4.NewReplyFromRequest(m, append(settings, dhcpv4.WithMessageType(kind))...); err == nil {
				// If the write fails, the client retries.
				_, _ = conn.WriteTo(reply.ToBytes(), &net.UDPAddr{IP: net.IPv4bcast, Port: 68})
			}
		}
	}()
}

// reboot starts the guest's DHCP client without addresses, routes or a stored lease.
func (v *bridgedVM) reboot(t *testing.T) {
	v.stop()
	v.ns.Exec(t, "sh", "-ec", "ip link set lan down; ip address flush lan; ip link set lan up")
	client := v.client
	client.script = "echo noarp >>/etc/dhcpcd.conf\n" + client.script // dhcpcd's ARP probes take five seconds
	cmd := v.ns.Start(t, "unshare", client.unshareArgs(t, t.TempDir())...)
	v.stop = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
}

// wantRoutes waits until the guest has its address and the wanted routes. want maps a destination to a part of the
// output of "ip route get", or to "" if there must be no route.
func (v *bridgedVM) wantRoutes(t *testing.T, when string, want map[string]string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("the routes of %s with %s %s", v.PodName, v.client.name, when), func() error {
		if out := v.ns.IP(t, "-4 address show lan"); !strings.Contains(out, "inet "+kubelab.AddressesOf(v.result)[0]+" ") {
			return fmt.Errorf("the guest has: %s", out)
		}
		for to, path := range want {
			if out, err := v.ns.Try("ip", "route", "get", to); (err != nil) != (path == "") || !strings.Contains(out, path) {
				return fmt.Errorf("route to %s: got %q, want %q, in:\n%s", to, out, path, v.ns.IP(t, "route"))
			}
		}
		return nil
	})
}

// wantPodFindings waits until node1 reports the problem with the given code for exactly the pods in want. want maps
// each pod's name to a text that the problem's cause must contain.
func wantPodFindings(c *kubelab.Cluster, code finding.Code, want map[string]string) {
	c.T.Helper()
	c.Eventually("the findings "+string(code), func() error {
		s, err := c.N1.Status(testkit.Context(c.T))
		got := slices.DeleteFunc(s.Findings, func(f finding.Finding) bool { return f.Code != code })
		if err == nil && (len(got) != len(want) || slices.ContainsFunc(got, func(f finding.Finding) bool {
			return want[f.Object.Name] == "" || !strings.Contains(f.Cause, want[f.Object.Name]) || f.Severity != finding.Workload
		})) {
			err = fmt.Errorf("got %q, want %q", got.Strings(), want)
		}
		return err
	})
}

// On a node that cannot block KubeVirt's DHCP server, a guest gets the same routes whether picot or that server answers.
// Each of four DHCP clients boots five times in each of two Networks.
func TestGuestGetsTheSameRoutesFromBothDHCPServers(t *testing.T) {
	t.Parallel()
	const gateway = "via 10.0.0.1 dev lan"
	c := newLeaseCluster(t, map[string]string{
		"routed": leaseGateway + "routes: [" + defaultRoutes + "]",
		"wide":   leaseGateway + "routes: [{to: 10.0.0.0/8, via: [10.0.0.2]}, {to: 172.16.0.0/12, via: [10.0.0.2]}]",
	})
	want := map[*bridgedVM]map[string]string{}
	for _, client := range dhcpClients() {
		for network, outside := range map[string]string{"routed": gateway, "wide": ""} {
			v := newBridgedVM(c, 10+len(want), network, `"bridge": {}`, "").refuseBlocking().attach()
			v.connectGuest(t, client)
			v.serveLikeKubeVirt(t)
			want[v] = map[string]string{"192.0.2.1": outside, "10.0.0.99": "99 dev lan", "10.0.1.9": gateway, "10.200.0.1": gateway, "172.17.0.1": gateway}
		}
	}
	for _, boot := range []struct {
		name                string
		picot, offers, acks bool
	}{
		{"from picot", true, false, false}, {"from both", true, true, true}, {"from picot, acknowledged by both", true, false, true},
		{"from both", true, true, true}, {"from KubeVirt", false, true, true},
	} {
		for v := range want {
			v.stop()
			v.offers.Store(boot.offers)
			v.acks.Store(boot.acks)
			v.acked.Store(0)
			if !boot.picot {
				v.IP(t, "link set net1-nic nomaster")
			}
			v.reboot(t)
		}
		for v, routes := range want {
			v.wantRoutes(t, boot.name, routes)
			if boot.acks {
				// picot may have answered before the pod's server has read the request.
				testkit.Until(t, v.PodName+" "+boot.name+": the pod's server acknowledges", func() bool { return v.acked.Load() > 0 })
			}
		}
	}
	for v, routes := range want {
		v.IP(t, "link set net1-nic master k6t")
		if routes["192.0.2.1"] != "" {
			v.renewAt(t, podServer)
		}
	}
	wantNoAlarm(c, finding.KubeVirtDHCPNotBlocked)
}

// renewAt sends a DHCP renewal to an address, and waits for picot's DHCPACK. A request to the address of the pod's own
// DHCP server follows the guest's default route, so picot receives it.
func (v *bridgedVM) renewAt(t *testing.T, server string) {
	v.stop()
	mac, err := net.ParseMAC(v.mac())
	testkit.Must(t, err)
	m, err := dhcpv4.New(dhcpv4.WithHwAddr(mac), dhcpv4.WithMessageType(dhcpv4.MessageTypeRequest), dhcpv4.WithClientIP(v.result.IPs[0].Address.IP))
	testkit.Must(t, err)
	testkit.Eventually(t, "the answer to the renewal of "+v.PodName, func() error {
		return v.ns.Do(func() error {
			conn, err := net.ListenUDP("udp4", &net.UDPAddr{Port: 68})
			if err != nil {
				return err
			}
			defer conn.Close()
			_, err = conn.WriteTo(m.ToBytes(), &net.UDPAddr{IP: net.ParseIP(server), Port: 67})
			if err := cmp.Or(err, conn.SetDeadline(time.Now().Add(time.Second))); err != nil {
				return err
			}
			b := make([]byte, 1500)
			n, err := conn.Read(b)
			if r, _ := dhcpv4.FromBytes(b[:n]); err == nil && (r == nil || r.MessageType() != dhcpv4.MessageTypeAck) {
				err = fmt.Errorf("got %v", r)
			}
			return err
		})
	})
}

// A guest has one interface in picot and one outside. It keeps the default routes of the outside interface, unless the
// Network has default routes. The outside routes have a high metric, so any default route from picot would win. Each of
// four DHCP clients boots three times.
func TestGuestWithTwoCardsKeepsItsWayOut(t *testing.T) {
	t.Parallel()
	c := newLeaseCluster(t, map[string]string{"red": leaseGateway + "dhcp: {leaseSeconds: 20}"})
	var all []*bridgedVM
	for i, client := range dhcpClients() {
		v := addBridgedVM(c, 10+i, "red", `"binding": {"name": "managedtap"}`, "")
		v.connectGuest(t, client)
		v.ns.Exec(t, "sh", "-ec", `ip link add out up type veth peer name far; ip link set far up
ip route add default dev out metric 9000; ip -6 route add default dev out metric 9000`)
		all = append(all, v)
	}
	closed := map[string]string{"192.0.2.1": "dev out", "2001:db8::1": "dev out", "10.0.1.9": "via 10.0.0.1 dev lan", "fd00:10::99": "dev lan"}
	for range 3 {
		for _, v := range all {
			v.reboot(t)
		}
		for _, v := range all {
			v.wantRoutes(t, "without a default route", closed)
		}
	}
	// Only two of the DHCP clients update their routes on renewal. The scripts of the other two ignore changed routes.
	following := all[1:3]
	c.Server.Patch(t, redPath, `{"spec": {"routes": [{"to": "0.0.0.0/0", "via": ["10.0.0.2"]}, {"to": "::/0", "via": ["fd00:10::2"]}]}}`)
	for _, v := range following {
		v.wantRoutes(t, "with default routes", map[string]string{"192.0.2.1": "via 10.0.0.1 dev lan", "2001:db8::1": "dev lan"})
	}
	c.Server.Patch(t, redPath, `{"spec": {"routes": null}}`)
	for _, v := range following {
		v.wantRoutes(t, "after the default routes were removed", closed)
	}
	wantNoAlarm(c)
}

func TestSettingsThatCannotReachAGuestAreFindings(t *testing.T) {
	t.Parallel()
	c := newLeaseCluster(t, map[string]string{
		"red": leaseGateway, "own": leaseGateway + "portSecurity: MAC\ndhcp: {server: Network}",
	})
	addBridgedVM(c, 10, "red", `"bridge": {}`, "", ownDNS)
	addBridgedVM(c, 11, "red", `"binding": {"name": "managedtap"}`, `, "isDefaultGateway": true`)
	if out := addBridgedVM(c, 12, "own", `"bridge": {}`, "").IP(t, "-4 address show net1"); out != "" {
		t.Errorf("KubeVirt's server would compete with that of the Network: %s", out)
	}
	wantPodFindings(c, finding.RequestIgnored, map[string]string{"vm10": "dnsConfig"})
	c.Server.Patch(t, redPath, `{"spec": {"dhcp": {"dnsServers": ["10.96.0.53"]}}}`)
	wantPodFindings(c, finding.RouteMissing, map[string]string{"vm10": "name server 10.96.0.53", "vm11": "asks for a default route"})
	c.Server.Patch(t, redPath, `{"spec": {"routes": [{"to": "10.96.0.0/12", "via": ["10.0.0.2"]}]}}`)
	wantPodFindings(c, finding.RouteMissing, nil)
}
