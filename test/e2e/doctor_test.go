// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/diag/doctor"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// examine runs "picot doctor" on a node with the same flags as the node's agent, and returns the findings.
func (c *cluster) examine(n *lab.Node) finding.List {
	c.t.Helper()
	return c.doctor(n, n.Args()[1:]...)
}

// doctor runs picot doctor with only these flags, checks its exit status, and returns the findings.
func (c *cluster) doctor(n *lab.Node, args ...string) finding.List {
	c.t.Helper()
	out, err := n.Command(c.ctx, picot, append([]string{"doctor", "-o", "json"}, args...)...).Output()
	var r doctor.Report
	if jerr := json.Unmarshal(out, &r); jerr != nil {
		c.t.Fatalf("%v: %s: %v", jerr, out, err)
	}
	if (err != nil) != (r.Problems() > 0) {
		c.t.Errorf("doctor finds %d problems, and ends with %v", r.Problems(), err)
	}
	return withoutTrustNote(r.Findings)
}

// withoutTrustNote removes the finding NativeTrustsLink, which every node with native SRv6 reports.
func withoutTrustNote(list finding.List) finding.List {
	return slices.DeleteFunc(list, func(f finding.Finding) bool { return f.Code == finding.NativeTrustsLink })
}

// well waits until neither the node's agent nor "picot doctor" reports a finding.
func (c *cluster) well(n *lab.Node) {
	c.t.Helper()
	testkit.Eventually(c.t, "no finding on "+n.Name, func() error {
		left := withoutTrustNote(c.status(n).Findings)
		if len(left) == 0 {
			left = c.doctor(n)
		}
		if len(left) > 0 {
			return fmt.Errorf("%q", left)
		}
		return nil
	})
}

// twoWellNodes returns two nodes with a router between them and one pod each. Their agents do not run yet. With the UDP
// transport, the nodes have only IPv4 addresses and the agents detect their uplinks.
func twoWellNodes(t *testing.T, transport model.Transport) *cluster {
	t.Helper()
	options := lab.Options{Underlay: lab.Routed, Transport: transport}
	if transport == model.UDP {
		options.Families = lab.IPv4
		options.Discover = true
	}
	c := &cluster{Lab: newLab(t, options), t: t, ctx: testkit.Within(t, wholeTest)}
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, fmt.Sprint("mtu: ", c.MTU())))
	for i := range 2 {
		// doctor notes an uplink with fewer queues than workers. An agent with less memory starts faster.
		n := c.node(lab.NodeOptions{Workers: 2, Queues: 2, Args: []string{"--max-ports=4"}})
		_, err := c.AddPod(podOptions(n, i+1))
		c.must(err)
		c.on(c.Underlay(), "ethtool -K "+n.RouterIf+" gro on") // package bench/gen explains why the uplink's peer needs GRO
	}
	return c
}

func TestDoctorChecksAnUplinkForNativeWhileTheAgentUsesUDP(t *testing.T) {
	t.Parallel()
	c := twoWellNodes(t, model.UDP)
	node := c.Nodes()[0]
	c.start(1)
	c.on(node, "ip link add fit up mtu 1554 numrxqueues 2 numtxqueues 2 type veth peer name peer")
	c.on(node, "ip link add unfit up type bridge")
	c.on(node, "ip link set peer up mtu 1554 master unfit")
	c.on(node, "sysctl -w net.ipv6.conf.fit.disable_ipv6=0")
	c.on(node, "ip address add fd00:99::1/64 dev fit nodad")
	c.well(node)
	for uplink, want := range map[string]int{"fit": 0, "unfit": 1, "typo0": 1} {
		got := c.doctor(node, "--transport=native", "--uplink", uplink).AtLeast(finding.Problem)
		if len(got) != want {
			t.Errorf("%s: got %q, want %d problems", uplink, got, want)
		}
	}

	// Only native SRv6 needs picot's routing tables.
	c.on(node, fmt.Sprint("ip -6 route add fd00:98::/64 dev fit table ", routes.DefaultOwner().Table))
	c.well(node)
	c.awaitNativeProblems(node, "--uplink=fit", "RouteTableShared node1")

	// Without --uplink, doctor checks the agent's uplink. Its MTU of 1500 is too small, and it has no IPv6 routes.
	c.awaitNativeProblems(node, "", "MTUTooLarge red", "NoRouteToLocator node2", "RouteTableShared node1")
}

// "picot doctor" finds the agent that runs in the same network namespace, even if doctor gets wrong flags. doctor does
// not disturb the agent. It reports an agent that hangs, and the BPF pins that a killed agent has left.
func TestDoctorBesideAnAgent(t *testing.T) {
	t.Parallel()
	c := twoWellNodes(t, model.Native)
	node := c.Nodes()[0]
	want := func(got finding.List, count int, code finding.Code, text string) {
		t.Helper()
		if f := got.WithCode(code); len(got) != count || len(f) != 1 || !strings.Contains(f[0].Text(), text) {
			t.Errorf("findings %q, want %d, and %s with %q", got, count, code, text)
		}
	}
	if got := c.examine(node); len(got) > 0 {
		t.Errorf("before the agent starts: %q", got)
	}
	c.start(1)
	c.well(node)
	want(c.doctor(node, "--bpffs", testnet.BPFFS(t), "--run-dir", t.TempDir(), "--node-name", "other"), 1, finding.AgentSettingsDiffer, node.RunDir())
	for _, a := range c.Pods()[1].Addresses {
		c.ping(c.Pods()[0], 5, "-i", "0.01", a.String())
	}
	c.account()

	// Pause the agent, or it would restore the deleted routing rule before doctor runs.
	resume := testkit.Pause(t, node.PID())
	c.on(node, "ip -6 rule del pref 70")
	got := c.examine(node)
	resume()
	want(got, 2, finding.GuardMissing, "rule 70")
	want(got, 2, finding.AgentSilent, "restart")
	c.well(node)

	c.must(node.Kill())
	want(c.examine(node), 1, finding.Leftovers, c.Pods()[0].Device)
	c.must(node.Start(c.ctx))
	c.must(node.WaitReady(c.ctx, 1))
	c.well(node)
}

// The agent has packet sockets on every port with af_packet, and the node's DHCP client has one on a single port.
func TestDoctorNamesAForeignPacketSocketOnAPort(t *testing.T) {
	testkit.RequireTool(t, "dhcpcd")
	t.Parallel()
	s := newSite(t, defaults)
	s.useDriver(status.DriverPacket)
	// The client gets its own directories and runs no script, so it cannot change the machine.
	const script = `mount -n -t tmpfs none /run; mount -n -t tmpfs none /var/lib; mkdir /var/lib/dhcpcd
		dhcpcd --nobackground --nodelay --ipv4only --noipv4ll --nodev --script /bin/true "$0" & wait`
	client := s.n1.Command(s.ctx, "unshare", "--mount", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", script, s.a1.Device)
	s.must(client.Start())
	t.Cleanup(func() {
		_ = client.Process.Kill()
		_ = client.Wait()
	})
	testkit.Eventually(t, "doctor names only that port", func() error {
		got := s.doctor(s.n1).WithCode(finding.PortOpenToHost)
		if len(got) != 1 || got[0].Object != finding.Device(s.a1.Device) {
			return fmt.Errorf("%q", got)
		}
		return nil
	})
	out, _ := s.n1.Command(s.ctx, picot, "doctor").Output()
	if !strings.Contains(string(out), "dhcpcd[") {
		t.Errorf("doctor does not name the process:\n%s", out)
	}
}
