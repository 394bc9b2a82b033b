// SPDX-License-Identifier: Apache-2.0

//go:build vm

// These tests need the network cards and kernel modules of test/lab/vm, and "make test-kernels" runs them.
// docs/reference/requirements.md lists the values that the tests log with the prefix "FACT".

package e2e

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
	"picot.dev/picot/xsk"
)

func fact(t *testing.T, name string, value any) { t.Logf("FACT %s: %v", name, value) }

const inPlace = "in place"

func kindOfUpgrade(n *lab.Node) string {
	if strings.Contains(n.Log(), "no takeover") {
		return "cold start"
	}
	return inPlace
}

// newClusterWithAuto returns a cluster whose Network leaves the choice of the port driver to the agents on every kernel.
func newClusterWithAuto(t *testing.T) *cluster {
	c := newCluster(t, defaults, lab.Routed)
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portDriver: Auto"))
	return c
}

// pluginsPod adds a pod whose veth has the name and the offloads that the CNI plugin would give it.
func (c *cluster) pluginsPod(n *lab.Node, number int) *lab.Pod {
	c.t.Helper()
	o := podOptions(n, number)
	o.Interface = cniapi.DeviceName(o.Name, lab.PodDevice)
	p, err := c.AddPod(o)
	c.must(err)
	return p
}

// With the default transport and the CNI plugin's veths, an upgrade loses no ping on any kernel.
func TestKernelUpgradeLosesNoPing(t *testing.T) {
	c := newClusterWithAuto(t)
	node := c.node(lab.NodeOptions{})
	from := c.pluginsPod(node, 1)
	local := c.pluginsPod(node, 2)
	tap := virtualize(c, c.pod(node, 3), tunAll).Pod
	remote := c.pluginsPod(c.node(lab.NodeOptions{}), 4)
	c.must(node.Start(c.ctx))
	c.must(remote.Node.Start(c.ctx))
	for _, to := range []*lab.Pod{local, tap, remote} {
		c.awaitPing(from, to)
	}
	wantNoLoss := startLosslessFloods(t, from, local, tap, remote)
	for _, n := range c.Nodes() {
		c.must(n.TakeOver(c.ctx))
		if kindOfUpgrade(n) != inPlace {
			t.Fatalf("the upgrade of %s was a cold start", n.Name)
		}
	}
	wantNoLoss()
	fact(t, "upgrade with the default transport", kindOfUpgrade(node))
}

// A user's veth has UDP's segmentation offload on, whether it is plain or prepared as the guide describes. af_packet cannot
// read such packets before Linux 6.2. The price is a cold start, unless the Network asks for af_packet.
func TestKernelUpgradeKeepsUDPSegmentsOfAHandMadeVeth(t *testing.T) {
	c := newClusterWithAuto(t)
	node := c.node(lab.NodeOptions{})
	plain, prepared, to := c.nativePod(node, 1, 1), c.pod(node, 2), c.pluginsPod(node, 3)
	c.on(prepared, "ethtool -K eth0 tx-udp-segmentation on")
	wantDelivery := func() {
		t.Helper()
		for _, from := range []*lab.Pod{plain, prepared} {
			c.awaitPing(from, to)
			f := c.udpFlows(from, to, to.IP4(), 1)
			const segments, size = 10, 1000
			c.setOption(f.senders[0].(*net.UDPConn), unix.SOL_UDP, unix.UDP_SEGMENT, size)
			b := make([]byte, segments*size)
			_, err := f.senders[0].Write(b)
			c.must(err)
			c.must(f.receiver.SetReadDeadline(time.Now().Add(patience)))
			for i := range segments {
				if n, err := f.receiver.Read(b); err != nil || n != size {
					t.Fatalf("datagram %d of %s has %d bytes: %v", i, from.Name, n, err)
				}
			}
		}
	}
	c.must(node.Start(c.ctx))
	wantDelivery()
	c.must(node.TakeOver(c.ctx))
	if got := kindOfUpgrade(node); (got == inPlace) != xsk.CanHandOver() {
		t.Errorf("the kernel can hand over sockets: %t, but the upgrade was: %s", xsk.CanHandOver(), got)
	}
	wantDelivery()
}

// An uplink of native SRv6 has AF_XDP sockets on every kernel. If they cannot be handed over, the new agent logs the reason,
// and starts cold at once.
func TestKernelUpgradeWithAFXDP(t *testing.T) {
	c := newCluster(t, overNative, lab.Routed)
	from := c.pod(c.node(lab.NodeOptions{}), 1)
	to := c.pod(c.node(lab.NodeOptions{}), 2)
	c.start(1)
	node := from.Node
	c.must(node.TakeOver(c.ctx))
	c.awaitPing(from, to)
	if len(c.status(node).Uplinks[0].Sockets) == 0 {
		t.Error("the uplink has no AF_XDP socket")
	}
	if got := kindOfUpgrade(node); (got == inPlace) != xsk.CanHandOver() {
		t.Errorf("the kernel can hand over sockets: %t, but the upgrade was: %s", xsk.CanHandOver(), got)
	}
	log := node.Log()
	if strings.Contains(log, "this kernel cannot hand over") == xsk.CanHandOver() || strings.Contains(log, "takeover restarted") {
		t.Error("the log has a wrong reason for the kind of upgrade")
	}
}

func (c *cluster) awaitPing(from, to *lab.Pod) {
	c.t.Helper()
	testkit.Eventually(c.t, from.Name+" reaches "+to.Name, func() error {
		_, err := testnet.Echoes(c.ctx, from, 1, "-w", "2", to.IP4().String())
		return err
	})
}

// Packets of the largest size that the kernel allows are delivered. If the kernel limits the MTU of AF_XDP, "picot
// doctor" reports that limit, and a port with a larger MTU gets the driver af_packet.
func TestKernelLongestPackets(t *testing.T) {
	most := fastpath.KernelMTU()
	c := newCluster(t, overNative, lab.Routed)
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "mtu: 8946"))
	for i := range 2 {
		o := podOptions(c.node(lab.NodeOptions{MTU: 9000}), i+1)
		o.MTU = 8946
		_, err := c.AddPod(o)
		c.must(err)
		c.pod(o.Node, i+3) // with the default MTU
	}
	c.start(2)
	node, pods := c.Nodes()[0], c.Pods()
	c.ping(pods[0], 3, "-i", "0.1", "-M", "do", "-s", fmt.Sprint(min(most, 9000)-54-28), pods[2].IP4().String())
	limited := most < 9000
	drivers := map[string]string{}
	for _, port := range c.status(node).Ports {
		drivers[port.Device] = port.DriverLabel()
	}
	if limited && drivers["v-pod1"] != "af_packet" {
		t.Errorf("maximum MTU %d, but the port with a larger one has the driver %s", most, drivers["v-pod1"])
	}
	var warnings []string
	for _, check := range c.examine(node) {
		if check.Severity != finding.Note && !limited {
			t.Errorf("doctor: %+v", check)
		}
		if check.Object == finding.Node(node.Name) {
			warnings = append(warnings, string(check.Code))
		}
	}
	slices.Sort(warnings)
	warnings = slices.Compact(warnings) // each missing feature has its own finding KernelTooOld
	if slices.Contains(warnings, string(finding.KernelLimitsMTU)) != limited {
		t.Errorf("maximum MTU %d, doctor warns of %q", most, warnings)
	}
	fact(t, "maximum MTU of af_xdp", most)
	fact(t, "driver of a pod's port", drivers["v-pod3"])
	fact(t, "doctor warns of", strings.Join(warnings, ", "))
}

// Frames from a pod's VLAN device keep their tag. If "picot doctor" reports that this kernel strips tags, the test
// first turns VLAN offload off in the pods.
func TestKernelVLANDevices(t *testing.T) {
	c := newCluster(t, withPlainVeths(defaults), lab.Routed)
	c.withoutPortSecurity() // the VLAN devices have addresses that no endpoint lists
	for i := range 2 {
		n := c.node(lab.NodeOptions{})
		c.pod(n, 2*i+1)
		c.pod(n, 2*i+2)
	}
	c.start(2)
	needed, remedy := "work", ""
	if len(c.examine(c.Nodes()[0]).About(finding.Device("v-pod1")).WithCode(finding.VLANTagsStripped)) > 0 {
		needed = "need VLAN offload off"
		remedy = "ethtool -K eth0 tx-vlan-offload off; "
	}
	for i, p := range c.Pods() {
		script := fmt.Sprintf("ip link add link eth0 name v5 up type vlan id 5; ip addr add 10.5.0.%d/24 dev v5; sysctl -w net.ipv4.conf.all.rp_filter=1", i+1)
		for k, other := range c.Pods() {
			script += fmt.Sprintf("; ip neigh add 10.5.0.%d lladdr %s dev v5", k+1, other.MAC)
		}
		_, err := p.Run(c.ctx, "sh", "-ec", remedy+script)
		c.must(err)
	}
	c.ping(c.Pods()[0], 3, "-i", "0.1", "10.5.0.2") // rp_filter drops packets that arrive without their tag
	c.ping(c.Pods()[0], 3, "-i", "0.1", "10.5.0.3")
	fact(t, "VLAN devices in pods", needed)
}

// Agents forward over real NIC drivers after an upgrade, after a kill under load, and after a change of the MTU. After
// each step, the nodes' own traffic still works, and no packet buffer has leaked.
func TestKernelDrivers(t *testing.T) {
	for _, driver := range strings.Fields(os.Getenv("DRIVERS")) {
		t.Run(driver, func(t *testing.T) {
			mode := cmp.Or(os.Getenv("MODE"), "copy")
			c := onCards(t, driver, fmt.Sprint("--zero-copy=", mode == "zero-copy"))
			node := c.Nodes()[0]
			c.carries("start", 1500)
			fact(t, driver+", MTU 1500", c.status(node).Uplinks[0].Sockets[0].Mode())
			c.must(node.TakeOver(c.ctx))
			c.carries("upgrade", 1500)
			fact(t, "upgrade with native SRv6", kindOfUpgrade(node))
			flood := c.Pods()[1].Command(c.ctx, "ping", "-qf", "-l", "64", "-w", "60", c.Pods()[0].IP4().String())
			c.must(flood.Start())
			c.ping(c.Pods()[0], 3, "-i", "0.05", c.Pods()[1].IP4().String())
			c.must(node.Kill())
			c.must(node.Start(c.ctx))
			_, _ = flood.Process.Kill(), flood.Wait()
			c.carries("kill", 1500)
			if got := c.status(node).Uplinks[0].Sockets[0].Mode(); got != mode {
				t.Errorf("the uplink is in %s mode, want %s", got, mode)
			}
			if driver == "igb" {
				return // igb refuses a larger MTU while an XDP program is attached
			}
			for _, n := range c.Nodes() {
				_, err := n.Run(c.ctx, "ip", "link", "set", lab.UplinkDevice, "mtu", "3000")
				c.must(err)
			}
			c.carries("larger MTU", 3000)
			fact(t, driver+", MTU 3000", c.status(node).Uplinks[0].Sockets[0].Mode())
		})
	}
}

// A card in zero-copy mode would stop receiving once the frames have used up the agent's buffers.
func TestNodeKeepsItsCardWhileTheAgentHangs(t *testing.T) {
	c := onCards(t, "virtio_net")
	node := c.Nodes()[0]
	other := c.Nodes()[1]
	from := c.Pods()[1]
	to := c.Pods()[0]
	c.ping(from, 1, to.IP4().String())
	c.ping(other, 1, node.Address.String())
	frames := make([][]byte, 200)
	for i := range frames {
		const sourcePortAt = 14 + 20
		frames[i] = probes(t, from, to, i)[0]
		frames[i][sourcePortAt] = byte(i)
	}
	resume := testkit.Pause(t, node.PID())
	for range 16 {
		sendRaw(t, from.Netns(), lab.PodDevice, frames...)
	}
	_, err := testnet.Echoes(c.ctx, other, 20, "-i", "0.05", "-w", "5", node.Address.String())
	resume()
	c.must(err)

	for _, want := range []bool{true, false} {
		node.AddArgs(fmt.Sprint("--zero-copy=", want))
		c.must(node.TakeOver(c.ctx))
		testkit.Eventually(t, "an upgrade changes the mode", func() error {
			if sockets := c.status(node).Uplinks[0].Sockets; len(sockets) == 0 || sockets[0].ZeroCopy != want {
				return fmt.Errorf("the sockets are %+v, want zero-copy %t", sockets, want)
			}
			return nil
		})
		c.ping(from, 1, to.IP4().String())
	}
}

// onCards starts two nodes with one pod each, whose uplinks are the cards of a driver.
func onCards(t *testing.T, driver string, args ...string) *cluster {
	t.Helper()
	c := newCluster(t, overNative, lab.Shared)
	for i, card := range cards(t, driver) {
		n := c.node(lab.NodeOptions{Workers: 2, Args: args})
		c.pod(n, i+1)
		c.must(n.DelDevice(c.ctx, lab.UplinkDevice))
		c.must(exec.Command("ip", "link", "set", card, "netns", netnsOf(n.Netns()), "name", lab.UplinkDevice).Run())
		_, err := n.Run(c.ctx, "sh", "-ec", fmt.Sprintf("ethtool -L up0 combined 2; ip link set up0 up; ip addr add %s/64 dev up0 nodad", n.Address))
		c.must(err)
	}
	c.start(1)
	return c
}

// cards loads a driver and returns its two devices.
func cards(t *testing.T, driver string) (names []string) {
	t.Helper()
	testkit.Must(t, exec.Command("modprobe", driver).Run())
	paths, err := filepath.Glob("/sys/bus/*/drivers/" + driver + "/*/net/*")
	if err != nil || len(paths) != 2 {
		t.Fatalf("devices of %s: %q, %v; want two", driver, paths, err)
	}
	return []string{filepath.Base(paths[0]), filepath.Base(paths[1])}
}

// carries checks that full-size packets pass between the nodes and between the pods, that TCP works, and that no packet
// buffer has leaked.
func (c *cluster) carries(after string, mtu int) {
	c.t.Helper()
	nodes, pods := c.Nodes(), c.Pods()
	testkit.Eventually(c.t, "long packets after "+after, func() error {
		if _, err := testnet.Echoes(c.ctx, nodes[0], 5, "-i", "0.05", "-w", "2", "-M", "do", "-s", fmt.Sprint(mtu-48), nodes[1].Address.String()); err != nil {
			return err
		}
		_, err := testnet.Echoes(c.ctx, pods[0], 5, "-i", "0.05", "-w", "2", "-M", "do", "-s", "1418", pods[1].IP4().String())
		return err
	})
	c.transfer(pods[0], pods[1], pods[1].IP6(), false)
	for _, n := range nodes {
		testkit.Eventually(c.t, "no chunk is in flight after "+after, func() error {
			if s := c.status(n); s.Frames.Free+s.Frames.Fill != s.Frames.Total || s.Uplinks[0].Bogus > 0 {
				return fmt.Errorf("%+v, %+v", s.Frames, s.Uplinks[0])
			}
			return nil
		})
	}
}
