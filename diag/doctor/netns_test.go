// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

// node is the network namespace of a node that doctor examines. The other ends of the node's devices are in the
// namespace "far".
type node struct {
	t       *testing.T
	ns, far *testnet.NS
	c       Config
}

const objects = `{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: red}, spec: {id: 100, prefixes: [10.0.0.0/24]}}
---
{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint, metadata: {name: a, namespace: default}, spec: {network: red, nodeName: node1, mac: "02:00:00:00:00:0a", interface: w0}}
---
{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: node1}, spec: {locator: "2001:db8:0:1::/64"}}
---
{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: node2}, spec: {locator: "2001:db8:0:2::/64"}}
`

// newNode returns a node without an agent and without a fault. The node has one endpoint, and an uplink for native
// SRv6.
func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{t: t, ns: testnet.New(t, "node"), far: testnet.New(t, "far")}
	testnet.Veth(t, testnet.End{NS: n.ns, Name: "up0", Addrs: []string{"2001:db8:1::2/64"}}, testnet.End{NS: n.far, Name: "r0"})
	n.plug(1, 1)
	n.far.Exec(t, "ethtool", "-K", "r0", "gro", "on") // the device must be up before it gets GRO (see gen.ReceiveInNAPI)
	n.c = Config{
		Node: "node1", Uplinks: []string{"up0"}, Manifests: t.TempDir(), BPFFS: testnet.BPFFS(t), RunDir: t.TempDir(),
		Owner: routes.DefaultOwner(), Workers: 1, MaxPorts: 16, Transport: model.Native, UDPPort: model.DefaultUDPPort,
	}
	edit()(n)
	n.waitWell()
	return n
}

// plug creates a pod's veth pair, with the given numbers of queues on the node's end and on the pod's end. The node's
// end stays down, as the agent requires.
func (n *node) plug(here, there int) {
	n.t.Helper()
	testnet.Veth(n.t, testnet.End{NS: n.ns, Name: "w0", Down: true, Queues: here}, testnet.End{NS: n.far, Name: "p0", Queues: there})
}

// edit returns a function that writes the node's manifests. pairs lists old and new strings to replace in them.
func edit(pairs ...string) func(*node) {
	return func(n *node) {
		testkit.Must(n.t, os.WriteFile(filepath.Join(n.c.Manifests, "all.yaml"), []byte(strings.NewReplacer(pairs...).Replace(objects)), 0o600))
	}
}

// sh returns a function that runs a shell script in the node's namespace.
func sh(script string) func(*node) { return func(n *node) { n.ns.Exec(n.t, "sh", "-ec", script) } }

func (n *node) findings() (list finding.List) {
	n.t.Helper()
	n.ns.Run(n.t, func() {
		list = Evaluate(&n.c, read(n.t.Context(), &n.c, func(routes.Owner) []Step { return nil })).Findings
	})
	return list
}

func (n *node) waitWell() {
	n.t.Helper()
	testkit.Eventually(n.t, "no finding", func() error {
		if left := n.findings(); len(left) > 0 {
			return fmt.Errorf("%q", left)
		}
		return nil
	})
}

// On a real node where no agent runs yet, doctor reports exactly one finding for each fault. Applying the printed
// remedy clears the finding.
func TestPlantedFaultsAndTheirRemedies(t *testing.T) {
	var held io.Closer
	release := func(n *node) { testkit.Must(n.t, held.Close()) }
	useUDP := func(n *node) { n.c.Transport = model.UDP }
	for _, c := range []struct {
		name   string
		plant  func(*node)
		code   finding.Code
		object string
		remedy string // a part of the printed remedy
		// follow applies the remedy. If follow is nil, the test runs the text in the field "remedy" as a shell command.
		follow func(*node)
	}{
		{"foreign XDP program", func(n *node) { foreignXDP(n.t, n.ns, "up0", unix.XDP_FLAGS_DRV_MODE) },
			finding.UplinkHasForeignProgram, "up0", "ip link set dev up0 xdp off", nil},
		{"foreign XDP program in generic mode", func(n *node) { foreignXDP(n.t, n.ns, "up0", unix.XDP_FLAGS_SKB_MODE) },
			finding.UplinkHasForeignProgram, "up0", "ip link set dev up0 xdpgeneric off", nil},
		{"foreign XDP program of a link", func(n *node) { held = foreignLink(n.t, n.ns, "up0") },
			finding.UplinkHasForeignProgram, "up0", "stop its owner, or remove the pin", release},
		{"foreign XDP program that stays", func(n *node) { foreignXDP(n.t, n.ns, "up0", unix.XDP_FLAGS_DRV_MODE) },
			finding.UplinkHasForeignProgram, "up0", "the transport udp", useUDP},
		{"foreign XDP program on a port", func(n *node) { foreignXDP(n.t, n.ns, "w0", unix.XDP_FLAGS_DRV_MODE) },
			finding.PortForeignProgram, "a", "ip link set dev w0 xdp off", nil},
		{"foreign AF_XDP socket", func(n *node) { held = n.hold("up0") }, finding.UplinkQueueBusy, "up0", "stop the process", release},
		{"UDP port in use", func(n *node) {
			n.c.Transport = model.UDP
			var err error
			n.ns.Run(n.t, func() { held, err = net.ListenUDP("udp4", &net.UDPAddr{Port: model.DefaultUDPPort}) })
			testkit.Must(n.t, err)
		}, finding.UDPPortUnavailable, "node1", "stop that process", release},
		{"no carrier", func(n *node) { n.far.Down(n.t, "r0") },
			finding.UplinkNoCarrier, "up0", "other end", func(n *node) { n.far.Up(n.t, "r0") }},
		{"uplink down", sh("ip link set up0 down"), finding.UplinkDown, "up0", "ip link set dev up0 up", nil},
		{"no device matches", func(n *node) { n.c.Uplinks = []string{"198.51.100.0/24"} },
			finding.UplinkMissing, "198.51.100.0/24", "correct --uplink", func(n *node) { n.c.Uplinks = []string{"up*"} }},
		{"the uplink is a bridge", func(n *node) {
			sh("ip link add br0 up type bridge; ip link set up0 master br0")(n)
			n.c.Uplinks = []string{"br0"}
		}, finding.UplinkUnsuitable, "br0", "UDP transport", useUDP},
		{"the uplink has no native XDP", func(n *node) {
			testnet.Veth(n.t, testnet.End{NS: n.ns, Name: "up1", Queues: 1}, testnet.End{NS: n.far, Name: "r1", Queues: 2})
			n.c.Uplinks = []string{"up1"}
		}, finding.UplinkUnsuitable, "up1", "whose driver has XDP, or use the transport udp", useUDP},
		{"IPv6 off", sh("sysctl -w net.ipv6.conf.all.disable_ipv6=1"), finding.UplinkUnsuitable, "up0", "sysctl -w net/ipv6/conf/up0/disable_ipv6=0", nil},
		{"IPv6 stays off", sh("sysctl -w net.ipv6.conf.all.disable_ipv6=1"), finding.UplinkUnsuitable, "up0", "the transport udp", useUDP},
		{"no IPv6 address", sh("ip -6 addr flush dev up0"), finding.UplinkUnsuitable, "up0", "ip -6 addr add ADDRESS/64 dev up0", sh("ip -6 addr add fe80::5/64 dev up0")},
		{"device gone", sh("ip link del w0"), finding.PortDeviceMissing, "a", "create it", func(n *node) { n.plug(1, 1) }},
		{"endpoint on the uplink", edit("w0", "up0"), finding.PortDeviceRefused, "a", "correct spec.interface", edit()},
		{"port up without picot's program", sh("ip link set w0 up"), finding.PortOpenToHost, "w0", "ip link set dev w0 down", nil},
		{"too few queues", func(n *node) {
			sh("ip link del w0")(n)
			n.plug(1, 2)
		},
			finding.TooFewQueues, "w0", "recreate the veth pair", func(n *node) {
				sh("ip link del w0")(n)
				n.plug(2, 2)
			}},
		{"duplicate locator", edit("0:2::", "0:1::"), finding.ObjectConflict, "node2", "its own locator", edit()},
		{"no SRv6Node", edit("name: node1", "name: node3"), finding.SRv6NodeMissing, "node1", "create it", edit()},
		{"the host in its locator", sh("ip -6 addr add 2001:db8:0:1::5/64 dev up0 nodad"),
			finding.LocatorRefused, "node1", "choose a prefix", edit("0:1::", "0:3::")},
		{"seg6 off where a path passes", edit(`0:2::/64"`, `0:2::/64", via: ["2001:db8:1::2"]`),
			finding.Seg6Disabled, "node1", "sysctl -w net.ipv6.conf.all.seg6_enabled=1 net.ipv6.conf.up0.seg6_enabled=1", nil},
		{"another program has picot's protocol", sh("ip -6 route add 2001:db8:78::/64 dev up0 proto 112"),
			finding.RouteProtocolShared, "node1", "another --route-protocol", func(n *node) { n.c.Owner.Protocol++ }},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t)
			c.plant(n)
			testkit.Eventually(t, "one finding", func() error {
				if got := n.findings(); len(got) != 1 || got[0].Code != c.code || got[0].Object.Name != c.object || !strings.Contains(got[0].Remedy, c.remedy) {
					return fmt.Errorf("%q", got)
				}
				return nil
			})
			if c.follow == nil {
				c.follow = sh(c.remedy)
			}
			c.follow(n)
			n.waitWell()
		})
	}
}

// If an agent runs but doctor cannot query that agent, the agent's XDP programs seem to belong to another owner. doctor
// must then not advise removing a program or setting a device down.
func TestNoRemedyHarmsALivingAgent(t *testing.T) {
	for code, plant := range map[finding.Code]func(*Config){
		finding.AgentSilent: func(c *Config) {
			c.Living = &control.RunningAgent{PID: 7}
			c.Silent = errNoAnswer
		},
		finding.AgentSettingsDiffer: func(c *Config) { c.leftovers = func(func(string)) error { return ErrElsewhere } },
	} {
		n := newNode(t)
		foreignXDP(t, n.ns, "up0", unix.XDP_FLAGS_DRV_MODE)
		n.ns.Up(t, "w0")
		plant(&n.c)
		if got := n.findings(); len(got) != 1 || got[0].Code != code {
			t.Errorf("findings %q, want only %s", got, code)
		}
	}
}

// unownedProgram loads an XDP program that passes every frame and does not belong to picot.
func unownedProgram(t *testing.T) *ebpf.Program {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Name: "unowned", Type: ebpf.XDP, License: "GPL",
		Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 2), asm.Return()}, // the program returns 2, which is XDP_PASS
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// foreignXDP attaches an XDP program that is not picot's to a device, by netlink. flags are the XDP_FLAGS_* of
// linux/if_link.h.
func foreignXDP(t *testing.T, ns *testnet.NS, device string, flags int) {
	t.Helper()
	p := unownedProgram(t)
	defer p.Close()
	ns.Run(t, func() {
		l, err := netlink.LinkByName(device)
		if err == nil {
			err = netlink.LinkSetXdpFdWithFlags(l, p.FD(), flags)
		}
		if err != nil {
			t.Error(err)
		}
	})
}

// foreignLink attaches an XDP program that is not picot's to a device, by a bpf_link.
func foreignLink(t *testing.T, ns *testnet.NS, device string) (l link.Link) {
	t.Helper()
	p := unownedProgram(t)
	defer p.Close()
	ns.Run(t, func() {
		var err error
		l, err = link.AttachXDP(link.XDPOptions{Program: p, Interface: ns.Link(t, device).Attrs().Index, Flags: link.XDPDriverMode})
		if err != nil {
			t.Error(err)
		}
	})
	if l == nil {
		t.FailNow()
	}
	return l
}

// hold binds an AF_XDP socket to the device, as another process would.
func (n *node) hold(device string) (s *xsk.Socket) {
	n.t.Helper()
	mem, err := xsk.NewMemory(xsk.MemoryOptions{ChunksPerShard: 64})
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { mem.Close() })
	n.ns.Run(n.t, func() {
		s, err = xsk.Open(mem, mem.Whole(), xsk.Options{IfIndex: n.ns.Link(n.t, device).Attrs().Index, Fill: 64, RX: 64, TX: 64, Completion: 64})
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}

// doctor reports a pin directory that is not on a BPF file system. The check passes after the mount that the remedy
// suggests.
func TestNoBPFFSAndItsRemedy(t *testing.T) {
	testkit.RequireRoot(t)
	dir := t.TempDir()
	check := func() Check {
		h := Host{}
		c := &Config{BPFFS: dir, RunDir: dir}
		h.BPFFS.Mounted, h.BPFFS.Err = xdp.CheckBPFFS(dir)
		return placeChecks(c, &Facts{Host: h})[0]
	}
	x := check()
	if x.Outcome == OK || !strings.Contains(x.fault.Remedy, "mount -t bpf bpf "+dir) {
		t.Fatalf("want a failed check whose remedy is the mount command, got %+v", x)
	}
	if err := unix.Mount("bpf", dir, "bpf", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	if x := check(); x.Outcome != OK {
		t.Errorf("after the mount: got %+v, want OK", x)
	}
}
