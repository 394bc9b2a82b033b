// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// waitOutput waits until the output of a shell command contains text. If contains is false, it waits until the output
// no longer contains text.
func waitOutput(c *kubelab.Cluster, h *lab.Host, command string, contains bool, text string) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("%s prints %q: %v", command, text, contains), func() error {
		if out := c.Sh(h, command+" || true"); strings.Contains(out, text) != contains {
			return errors.New(out)
		}
		return nil
	})
}

// shareRed writes the network red with an external port, which is given in YAML's flow style.
func shareRed(c *kubelab.Cluster, external string) {
	c.T.Helper()
	testkit.Must(c.T, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "allocation: {ranges: [10.0.0.0/26]}\nexternal: "+external))
}

// picot blocks the node's own traffic on an external port's device only if two conditions are both true: the agent
// runs, and the node has at most a link-local address on that device. No pod can get the address of a host
// behind the port.
func TestSpareDeviceRemainsTheNodes(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	sw, err := c.AddSwitch()
	testkit.Must(t, err)
	outside, err := sw.AddHost("server", "02:00:00:00:01:01", "10.0.0.200", "fd00:10::200")
	testkit.Must(t, err)
	c.Sh(outside.Host, "ip addr add 192.0.2.200/24 dev eth0")
	ping := func(n *lab.Node) string { return "ping -c1 -W1 fe80::" + n.Name[4:] + "%eth0" }
	const settings = "ip -d link show ext0 | grep -o '<.*>\\|promiscuity [0-9]*'; cat /proc/sys/net/ipv6/conf/ext0/disable_ipv6"
	for _, n := range c.Nodes() {
		c.Sh(n.Host, "ip addr add fe80::"+n.Name[4:]+"/64 dev ext0 nodad")
		waitOutput(c, outside.Host, ping(n), true, "1 received")
	}
	before := c.Sh(c.N1.Host, settings)
	shareRed(c, "{device: ext0}")
	a := c.NewPod(c.N1, "a")
	b := c.NewPod(c.N2, "b")
	c.StartAgents(1)
	c.Reaches(a, outside)
	for _, n := range c.Nodes() {
		waitOutput(c, outside.Host, ping(n), true, " 0 received")
	}

	r := c.Runtime(c.N1)
	thief := r.NewSandbox("thief", "")
	_, err = r.Add(r.Config("1.1.0", `"network": "red", "ipam": {"type": "host-local", "subnet": "10.0.0.0/24", "rangeStart": "10.0.0.254"}`), thief)
	wantCode(t, "an address from an IPAM plugin", err, types.ErrTryAgainLater, "10.0.0.254 is left to the hosts behind the external port")

	c.Sh(c.N1.Host, "ip addr add 192.0.2.1/24 dev ext0")
	waitOutput(c, outside.Host, "ping -c1 -W1 192.0.2.1", true, "1 received")
	waitExternalPort(c, c.N1, false)
	c.Reaches(b, outside)
	if x := doctorFailures(c, c.N1); len(x) != 1 || !strings.Contains(x[0].Cause, "192.0.2.1/24") || !strings.Contains(x[0].Remedy, "spec.external.vlan") {
		t.Errorf("picot doctor reports %+v, want one problem that names the node's address and suggests a VLAN", x)
	}

	testkit.Must(t, c.N2.Kill())
	waitOutput(c, outside.Host, ping(c.N2), true, "1 received")
	for _, n := range c.Nodes() {
		waitOutput(c, n.Host, settings, true, before)
	}
}

// The nodes have their own addresses on a bond, and the external port is a VLAN on that bond. This test needs a kernel
// with bonds and VLANs, so "make test-kernels" runs it in a virtual machine.
func TestExternalPortOnAVLANOfABond(t *testing.T) {
	t.Parallel()
	testnet.RequireDeviceType(t, "bond", "vlan")
	c := kubelab.New(t)
	sw, err := c.AddSwitch()
	testkit.Must(t, err)
	for i, n := range c.Nodes() {
		c.Sh(n.Host, fmt.Sprintf("ip link add ext1 type veth peer name backup-%s netns %s", n.Name, sw.Netns()),
			fmt.Sprintf("ip link add bond0 address 02:00:00:00:02:0%d up type bond mode active-backup miimon 100", i+1),
			"ip link set ext0 down", "ip link set ext0 master bond0", "ip link set ext1 master bond0",
			fmt.Sprintf("ip addr add 192.0.2.%d/24 dev bond0", i+1), "echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter")
		testkit.Must(t, sw.Plug("backup-"+n.Name))
	}
	outside, err := sw.AddHost("server", "02:00:00:00:01:01", "192.0.2.200")
	testkit.Must(t, err)
	c.Sh(outside.Host, "ip link add link eth0 name eth0.100 up type vlan id 100",
		"ip addr add 10.0.0.200/24 dev eth0.100", "ip addr add fd00:10::200/64 dev eth0.100 nodad")
	outside.Addresses = []netip.Addr{netip.MustParseAddr("10.0.0.200"), netip.MustParseAddr("fd00:10::200")}
	shareRed(c, "{device: bond0, vlan: 100}")
	pods := []*lab.Pod{c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")}
	idle := c.NewPod(c.N1, "c")
	// Disable IPv6, so that the idle pod sends no Router Solicitations.
	c.Sh(idle.Host, "echo 1 >/proc/sys/net/ipv6/conf/all/disable_ipv6")
	c.StartAgents(1)
	pod := pods[0]
	for _, p := range pods {
		c.Reaches(p, outside)
		for i := range 2 {
			testkit.Must(t, lab.Upload(p, outside, outside.Addresses[i], 1<<20), lab.Upload(outside, p, p.Addresses[i], 1<<20))
		}
	}
	wantVLANClosed(c, outside, c.N1)
	wantVLANClosed(c, outside, c.N2)

	// After a bond failover, the switch must learn the new switch port of a silent pod, although the old link stays up.
	// picot also announces the pod after opening the external port, so the first two failovers could succeed by chance.
	// The test therefore fails over three times.
	const fdb = "bridge fdb show br br0"
	waitOutput(c, sw.Host, fdb, true, idle.MAC+" dev "+c.N1.Name)
	for _, to := range []struct{ member, prefix string }{{"ext1", "backup-"}, {"ext0", ""}, {"ext1", "backup-"}} {
		c.Sh(c.N1.Host, "ip link set bond0 type bond active_slave "+to.member)
		waitOutput(c, sw.Host, fdb, true, idle.MAC+" dev "+to.prefix+c.N1.Name)
	}
	logRecovery(c, outside, pod, "the bond's active member has failed", func() error { return sw.Unplug("backup-" + c.N1.Name) })
	wantNoForgeryCounted(c)
	pings := startFlood(c, outside, pod.IP4().String())
	testkit.Must(t, c.N1.TakeOver(testkit.Context(t)))
	pings.end(t)
	testkit.Must(t, c.N1.Kill())

	wantVLANClosed(c, outside, c.N1)
	if out := c.Sh(c.N1.Host, fmt.Sprintf("%s cleanup --node-name %s --bpffs %s --run-dir %s --state-dir %s", kubelab.Picot(), c.N1.Name, c.BPFFS(), c.N1.RunDir(), c.StateDir())); !strings.Contains(out, "device picot") {
		t.Errorf("picot cleanup does not mention the VLAN device:\n%s", out)
	}
	c.Server.Patch(t, redPath, `{"metadata": {"annotations": {"picot.dev/allow-disruption": "true"}}, "spec": {"external": null}}`)
	for _, n := range c.Nodes() {
		waitOutput(c, n.Host, "ip link", false, "@bond0")
		waitOutput(c, n.Host, "ip -d link show bond0", true, "promiscuity 0")
	}
}

// logRecovery causes a fault, waits until a host reaches a pod again, and logs how long that took.
func logRecovery(c *kubelab.Cluster, from, to *lab.Pod, what string, fault func() error) {
	c.T.Helper()
	testkit.Must(c.T, fault())
	began := time.Now()
	waitOutput(c, from.Host, "ping -c1 -i0.05 -w10 "+to.IP4().String(), true, "bytes from")
	c.T.Logf("traffic is back %v after %s", time.Since(began).Round(10*time.Millisecond), what)
}

// wantVLANClosed sends two datagrams to the node: the first in the VLAN, and the second without a VLAN tag. Only the
// second may arrive.
func wantVLANClosed(c *kubelab.Cluster, outside *lab.Pod, n *lab.Node) {
	c.T.Helper()
	waitOutput(c, n.Host, "ip -o link show type vlan", true, "@bond0")
	waitOutput(c, n.Host, "ip -o addr", false, "picot")
	to := netip.MustParseAddrPort("192.0.2." + n.Name[4:] + ":9")
	var in *net.UDPConn
	testkit.Must(c.T, n.Do(func() (err error) {
		in, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(to))
		return err
	}))
	defer testnet.Release(c.T, in)
	for _, device := range []string{"eth0.100", "eth0"} {
		c.Sh(outside.Host, fmt.Sprintf("ip route replace %s dev %s", to.Addr(), device),
			fmt.Sprintf("ip neigh replace %s lladdr 02:00:00:00:02:0%s dev %s", to.Addr(), n.Name[4:], device),
			fmt.Sprintf("bash -c 'printf %s >/dev/udp/%s/9'", device, to.Addr()))
	}
	b := make([]byte, 100)
	testkit.Must(c.T, in.SetReadDeadline(time.Now().Add(testkit.Patience)))
	size, err := in.Read(b)
	testkit.Must(c.T, err)
	if got := string(b[:size]); got != "eth0" {
		c.T.Errorf("%s has received a datagram sent on %s, want only the untagged one", n.Name, got)
	}
}
