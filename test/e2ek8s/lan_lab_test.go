// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

const (
	lanPath    = "/apis/picot.dev/v1alpha1/networks/lan"
	lanPrefix6 = "fd00:1::"
	// unservedMAC gets no lease from the LAN's router.
	unservedMAC = "02:00:00:00:09:99"
	// unroutedMAC gets no router option, but classless routes if it asks for them.
	unroutedMAC = "02:00:00:00:09:98"
	dnsmasqArgs = "--no-daemon --conf-file=/dev/null --port=0 --leasefile-ro --log-dhcp --interface=eth0 --no-ping"
)

// lanLab is a usual LAN. Its router runs dnsmasq, for DHCP and Router Advertisements. Each of the two nodes has one
// card, and these have different names. The Network is that of examples/vm-on-lan.yaml.
//
// In the control, each node has a Linux bridge in place of picot, and there is no API server.
type lanLab struct {
	*kubelab.Cluster
	control        bool
	bridged        bool // each node's card is a port of the bridge br0, which has the node's address
	sw             *lab.Switch
	router, laptop *lab.Pod
	near, far      *lanGuest // on node1 and on node2
	example        []string  // the documents of the example
}

// lanGuest is a network namespace that stands in for a VM's guest. A veth leads to the bridge in its launcher pod.
type lanGuest struct {
	*lab.Pod
	instance string // the metadata of the VM's pods
	launcher *launcherPod
	cableAt  testnet.Commander // the namespace with the other end of the veth
}

// lanAddress returns an address in the subnet of the LAN, where the nodes have the numbers 1 and 2.
func lanAddress(number int) netip.Addr { return netip.AddrFrom4([4]byte{198, 18, 0, byte(number)}) }

// slaacAddress returns the address that Linux forms from a prefix and a MAC.
func slaacAddress(prefix, mac string) netip.Addr {
	m := kubelab.ParsedMAC(mac)
	a := netip.MustParseAddr(prefix).As16()
	copy(a[8:], []byte{m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]})
	return netip.AddrFrom16(a)
}

func cardOf(n *lab.Node) string { return map[string]string{"node1": "eno1", "node2": "enp3s0"}[n.Name] }

// newLANLab returns a running LAN without guests.
func newLANLab(t *testing.T, control bool) *lanLab {
	return (&lanLab{control: control}).start(t)
}

func (l *lanLab) start(t *testing.T) *lanLab {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "dnsmasq", "busybox", "socat")
	options := lab.Options{Underlay: lab.Shared, Families: lab.IPv4, Discover: true}
	if l.control {
		l.startBridges(t, options)
	} else {
		l.startPicot(t, options)
	}
	l.sw = &lab.Switch{Host: l.Underlay()}
	l.router = l.host("router", 254)
	l.laptop = l.host("laptop", 20)
	serve(l.Cluster, l.router, "dnsmasq", strings.Fields(dnsmasqArgs+" --dhcp-range=198.18.0.100,198.18.0.149 --dhcp-sequential-ip"+
		" --dhcp-host="+unroutedMAC+",set:x --dhcp-option=tag:x,3 --dhcp-option=tag:x,121,10.7.0.0/24,0.0.0.0,0.0.0.0/0,10.7.0.1"+
		" --dhcp-host="+unservedMAC+",ignore --dhcp-range=::,constructor:eth0,ra-only --ra-param=*,4,1800")...)
	return l
}

func (l *lanLab) startBridges(t *testing.T, options lab.Options) {
	plain, err := lab.New(context.Background(), options)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, plain.Close()) })
	add := func() *lab.Node {
		n, err := plain.AddNode(lab.NodeOptions{NoAgent: true})
		testkit.Must(t, err)
		return n
	}
	l.Cluster = &kubelab.Cluster{T: t, Lab: plain, N1: add(), N2: add()}
	l.bridgeCards()
}

func (l *lanLab) bridgeCards() {
	for i, n := range l.Nodes() {
		l.Sh(n, fmt.Sprintf("ip link add br0 up address 02:00:00:00:07:%02x type bridge", i),
			"ip address flush up0; ip link set up0 master br0",
			fmt.Sprintf("ip address add %s/24 dev br0", n.Addresses[0]))
	}
}

func (l *lanLab) startPicot(t *testing.T, options lab.Options) {
	l.Cluster = kubelab.NewOn(t, options, apitest.Options{})
	if l.bridged {
		l.bridgeCards()
	}
	for _, n := range l.Nodes() {
		if !l.bridged {
			l.Sh(n, "ip link set up0 down", "ip link set up0 name "+cardOf(n)+" up")
		}
		l.Register(n)
	}
	text, err := os.ReadFile(filepath.Join(apitest.Root(), "examples/vm-on-lan.yaml"))
	testkit.Must(t, err)
	l.example = strings.Split(string(text), "\n---\n")
	l.Server.InstallKubeVirt(t)
	l.Server.Apply(t, l.example[0])
	l.StartAgents(0)
	for _, n := range l.Nodes() {
		waitExternalPort(l.Cluster, n, true)
	}
}

// in returns the same lab for a subtest. The programs and pods that a subtest starts end with it.
func (l *lanLab) in(t *testing.T) *lanLab {
	cluster := *l.Cluster
	cluster.T = t
	sub := *l
	sub.Cluster = &cluster
	return &sub
}

// host adds a physical host with static addresses.
func (l *lanLab) host(name string, number int) *lab.Pod {
	h, err := l.sw.AddHost(name, fmt.Sprintf("02:00:00:00:09:%02x", number), lanAddress(number).String(), fmt.Sprint(lanPrefix6, number))
	testkit.Must(l.T, err)
	l.Sh(l.sw, "ip link set dev "+name+" mtu 1500")
	l.Sh(h, "ip link set eth0 mtu 1500")
	return h
}

// grant gives the pods with the label app=NAME a setting, in place of all earlier grants.
// It does not wait until the nodes apply the grant.
func (l *lanLab) grant(name, setting string) {
	if !l.control {
		l.Server.Patch(l.T, lanPath, fmt.Sprintf(`{"spec": {"grants": [{"namespaces": ["default"], "podLabels": {"app": %q}, %s}]}}`, name, setting))
	}
}

// member returns a pod with the label app=NAME, which is not attached yet.
func (l *lanLab) member(n *lab.Node, name string) *kubelab.Member {
	r := l.Runtime(n)
	m := &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox(name, ""), List: r.Config("1.1.0", `"network": "lan"`)}
	l.Server.Patch(l.T, kubelab.PodsPath+name, fmt.Sprintf(`{"metadata": {"labels": {"app": %q}}}`, name))
	l.T.Cleanup(func() { l.DetachAll([]*kubelab.Member{m}) })
	return m
}

// pod starts a pod that asks for a fixed address, and returns it with its MAC.
func (l *lanLab) pod(n *lab.Node, name string, address netip.Addr) (pod testnet.Commander, mac string) {
	if l.control {
		h, err := (&lab.Switch{Host: n.Host}).AddHost(name, fmt.Sprintf("02:00:00:00:08:%02x", address.As4()[3]), address.String())
		testkit.Must(l.T, err)
		return h, h.MAC
	}
	m := l.member(n, name).Asking("", address.String()+"/24")
	result := attachWithRetries(m)
	l.SetRunning(name)
	return m.NS, result.Interfaces[1].Mac
}

// startVM starts the example's VM under another name, and returns the metadata of its pods.
func (l *lanLab) startVM(name string) string {
	var machine struct {
		Spec struct{ Template map[string]any }
	}
	text := strings.ReplaceAll(l.example[1], "on-lan", name)
	testkit.Must(l.T, yaml.Unmarshal([]byte(text), &machine))
	l.Server.Apply(l.T, text)
	instance := l.Server.StartVM(l.T, name)
	patchWith(l.Cluster, apitest.Instances+name, machine.Spec.Template)
	return instance
}

// guest starts a VM whose guest has no IPv4 address yet. If mac is empty, the VM asks for none.
func (l *lanLab) guest(n *lab.Node, name, mac string) *lanGuest {
	p, err := l.AddPod(lab.PodOptions{Name: name, Node: n, MAC: mac, NoEndpoint: true, PlainVeth: true, DAD: true})
	testkit.Must(l.T, err)
	g := &lanGuest{Pod: p, cableAt: n}
	if l.control {
		g.MAC = l.DeviceMAC(p).String()
	} else {
		g.instance = l.startVM(name)
	}
	l.runAt(g, n, name)
	return g
}

// runAt connects a guest to a new launcher pod on a node, or in the control to the node's bridge.
func (l *lanLab) runAt(g *lanGuest, n *lab.Node, pod string) {
	if l.control {
		l.plug(g, n, n.Netns(), "br0")
		return
	}
	p := &launcherPod{Member: l.member(n, pod).Asking(g.MAC)}
	l.Server.Patch(l.T, kubelab.PodsPath+pod, g.instance)
	p.result = attachWithRetries(p.Member)
	if len(p.result.IPs) > 0 {
		l.T.Fatalf("%s got %v from picot, but the LAN has a DHCP server", pod, kubelab.AddressesOf(p.result))
	}
	l.SetRunning(pod)
	p.bindBridge(l.T)
	if g.MAC == "" {
		g.MAC = p.mac()
		l.Sh(g, "ip link set eth0 down", "ip link set eth0 address "+g.MAC+" up")
	}
	g.launcher = p
	l.plug(g, p.NS, p.Path(), "k6t")
}

// plug connects a guest to a bridge in the network namespace "where", which has the given path.
func (l *lanLab) plug(g *lanGuest, where testnet.Commander, path, bridge string) {
	l.Sh(g.cableAt, "ip link set "+g.Device+" netns "+path)
	l.Sh(where, "ip link set "+g.Device+" master "+bridge, "ip link set "+g.Device+" up")
	g.cableAt = where
}

// lease runs a DHCP client until the host has a lease, and sets the host's Addresses. A new ID gets a new address.
func (l *lanLab) lease(h *lab.Pod, id string) {
	l.T.Helper()
	script := filepath.Join(l.T.TempDir(), "script")
	testkit.WriteProgram(l.T, script, []byte("#!/bin/sh\n[ $1 != bound ] || ip address replace $ip/$mask dev eth0\n"))
	l.succeeds(h, fmt.Sprintf("ip -4 address flush eth0; busybox udhcpc -f -q -n -T 1 -C -x 0x3d:00%x -s %s", id, script))
	leased := strings.Fields(l.Sh(h, "ip -4 -brief address show eth0"))[2]
	h.Addresses = []netip.Addr{netip.MustParsePrefix(leased).Addr(), slaacAddress(lanPrefix6, h.MAC)}
}

// leasedGuest starts a VM that gets its addresses from the LAN.
func (l *lanLab) leasedGuest(n *lab.Node, name string) *lanGuest {
	g := l.guest(n, name, "")
	l.lease(g.Pod, name)
	return g
}

// succeeds repeats a shell command until it succeeds.
func (l *lanLab) succeeds(where testnet.Commander, script string) {
	l.T.Helper()
	l.Eventually(script, func() error {
		_, err := netns.Output(where.Command(testkit.Context(l.T), "sh", "-ec", script))
		return err
	})
}

// finds waits until a host resolves each address again, and gets the answer to a ping.
func (l *lanLab) finds(from testnet.Commander, addresses ...netip.Addr) {
	l.T.Helper()
	for _, a := range addresses {
		l.Sh(from, "ip neigh flush to "+a.String())
		l.succeeds(from, "ping -c1 -W1 "+a.String())
	}
}

// isBound reports whether an address has a Neighbor.
func (l *lanLab) isBound(a netip.Addr) bool { return l.neighborUID(a) != "" }

// neighborUID returns the UID of an address's Neighbor, or "" if it has none.
func (l *lanLab) neighborUID(a netip.Addr) string {
	_, _, neighbors := l.Lists()
	for _, n := range neighbors {
		if string(n.Spec.IP) == a.String() {
			return string(n.UID)
		}
	}
	return ""
}

// waitBound waits until picot has learned the addresses.
func (l *lanLab) waitBound(addresses ...netip.Addr) {
	l.T.Helper()
	for _, a := range addresses {
		testkit.Until(l.T, a.String()+" has a Neighbor", func() bool { return l.control || l.isBound(a) })
	}
}

// addAddresses gives a host the addresses 172.20.SUBNET.NUMBER and fd00:20:SUBNET::NUMBER, without announcing them.
func (l *lanLab) addAddresses(h testnet.Commander, device string, subnet, number int) []netip.Addr {
	v4 := fmt.Sprintf("172.20.%d.%d", subnet, number)
	v6 := fmt.Sprintf("fd00:20:%d::%d", subnet, number)
	l.Sh(h, "ip address add "+v4+"/24 dev "+device, "ip address add "+v6+"/64 nodad dev "+device)
	return []netip.Addr{netip.MustParseAddr(v4), netip.MustParseAddr(v6)}
}
