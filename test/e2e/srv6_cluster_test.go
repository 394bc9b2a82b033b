// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// cluster is the lab of one test, with helpers that fail the test on an error.
type cluster struct {
	*lab.Lab
	t   *testing.T
	ctx context.Context
}

// newCluster creates a lab with the Network red and no nodes.
func newCluster(t *testing.T, options lab.Options, underlay lab.Underlay) *cluster {
	t.Helper()
	testkit.RequireTool(t, "ip", "nsenter", "sysctl", "ping", "ethtool")
	options.Underlay = underlay
	c := &cluster{Lab: newLab(t, options), t: t, ctx: testkit.Within(t, wholeTest)}
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	return c
}

// withoutPortSecurity lets the pods of the Network red send any frame. Call it before the agents start.
func (c *cluster) withoutPortSecurity() {
	c.t.Helper()
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: None"))
}

// fourPods creates a cluster of two nodes with two pods each, starts the agents and waits until they are ready.
func fourPods(t *testing.T, options lab.Options, o ...lab.NodeOptions) *cluster {
	t.Helper()
	c := newCluster(t, options, lab.Routed)
	o = append(o, lab.NodeOptions{}, lab.NodeOptions{})
	for i := range 2 {
		n := c.node(o[i])
		c.pod(n, 2*i+1)
		c.pod(n, 2*i+2)
	}
	c.start(2)
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	testkit.Must(c.t, err)
}

func (c *cluster) node(o lab.NodeOptions) *lab.Node {
	c.t.Helper()
	n, err := c.AddNode(o)
	c.must(err)
	return n
}

// pod adds pod N to a node. The pod has the MAC 02:00:00:00:00:0N and the addresses 10.0.0.1N and fd00:10::1N.
func (c *cluster) pod(n *lab.Node, number int) *lab.Pod {
	c.t.Helper()
	p, err := c.AddPod(podOptions(n, number))
	c.must(err)
	return p
}

func podOptions(n *lab.Node, number int) lab.PodOptions {
	return lab.PodOptions{
		Name: fmt.Sprintf("pod%d", number), Node: n, Network: "red", MAC: fmt.Sprintf("02:00:00:00:00:%02x", number),
		Addresses: []string{fmt.Sprintf("10.0.0.1%d", number), fmt.Sprintf("fd00:10::1%d", number)},
	}
}

// start starts all agents, and waits until each is ready with the given number of ports.
func (c *cluster) start(ports int) {
	c.t.Helper()
	unmute := c.mute(c.podsWithAFPacket()...)
	defer unmute()
	for _, n := range c.agents() {
		c.must(n.Start(c.ctx))
	}
	for _, n := range c.agents() {
		c.must(n.WaitReady(c.ctx, ports))
	}
	awaitSessions(c.t, c.agents()...)
}

// podsWithAFPacket returns the guests, or all pods if the lab uses the port driver af_packet.
func (c *cluster) podsWithAFPacket() (pods []*lab.Pod) {
	for _, p := range c.Pods() {
		c.must(p.Do(func() error {
			link, err := netlink.LinkByName(lab.PodDevice) // the test may have deleted the device
			if err == nil && (c.AFPacket() || link.Type() == "tuntap") {
				pods = append(pods, p)
			}
			return nil
		}))
	}
	return pods
}

// mute discards all frames that the pods send, until unmute is called. A pod's kernel sends some by itself, but
// [lab.Account] needs silence while an af_packet port opens.
func (c *cluster) mute(pods ...*lab.Pod) (unmute func()) {
	for _, p := range pods {
		c.on(p, "tc qdisc add dev eth0 root blackhole")
	}
	return func() {
		for _, p := range pods {
			c.on(p, "tc qdisc del dev eth0 root")
		}
	}
}

// awaitSessions waits until each agent with the UDP transport has a session with every other node.
// An agent becomes ready after a second even without one, and then drops the frames for that node.
func awaitSessions(t *testing.T, nodes ...*lab.Node) {
	t.Helper()
	for _, n := range nodes {
		_, err := n.WaitStatus(testkit.Context(t), func(s status.Status) error {
			for _, peer := range s.Nodes {
				if s.Transport == string(model.UDP) && !peer.Encrypted {
					return fmt.Errorf("no session with %s", peer.Node)
				}
			}
			return nil
		})
		testkit.Must(t, err)
	}
}

// agents returns the nodes that run an agent.
func (c *cluster) agents() []*lab.Node {
	var all []*lab.Node
	for _, n := range c.Nodes() {
		if !plain[n.Name] {
			all = append(all, n)
		}
	}
	return all
}

// plain holds the names of the nodes that run no agent.
var plain = map[string]bool{"linux": true}

func (c *cluster) status(n *lab.Node) status.Status {
	c.t.Helper()
	return statusOf(c.t, n)
}

func statusOf(t *testing.T, n *lab.Node) status.Status {
	t.Helper()
	s, err := n.Status(context.Background())
	testkit.Must(t, err)
	return s
}

func portOf(t *testing.T, s status.Status, device string) status.Port {
	t.Helper()
	for _, p := range s.Ports {
		if p.Device == device {
			return p
		}
	}
	t.Fatalf("no port %s in the status", device)
	return status.Port{}
}

// account checks on every node that the frame counters of each port add up, counted from the agent's start.
func (c *cluster) account() {
	c.t.Helper()
	for _, n := range c.agents() {
		if _, err := n.Account(c.ctx, lab.Sample{}); err != nil {
			c.t.Errorf("accounting: %v", err)
		}
	}
}

// ping sends echo requests from a pod, a node or the underlay, and fails the test unless each gets exactly one reply.
func (c *cluster) ping(from testnet.Commander, count int, args ...string) {
	c.t.Helper()
	args = append([]string{"-w", "240"}, args...) // a long deadline, because ping runs slowly on a busy machine
	if _, err := testnet.Echoes(c.ctx, from, count, args...); err != nil {
		c.t.Error(err)
	}
}

// dump is a running tcpdump.
type dump struct {
	c      *cluster
	File   string
	cmd    *exec.Cmd
	stderr *lockedBuffer
	decode []string // further arguments of tshark
}

// lockedBuffer is a buffer that the test may read while a command still writes to it.
type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer // mu guards buf
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// noProbes is a tcpdump filter that excludes the agents' probes. The destination SID of a probe has the network ID 0.
const noProbes = "ip6[34:4] & 0xffffff00 != 0"

// dump starts a tcpdump on a device and waits until it listens.
func (c *cluster) dump(where testnet.Commander, device string, filter ...string) *dump {
	c.t.Helper()
	testkit.RequireTool(c.t, "tcpdump", "tshark")
	k := &dump{c: c, File: filepath.Join(c.t.TempDir(), "capture.pcap"), stderr: &lockedBuffer{}}
	args := append([]string{"-i", device, "-U", "-n", "-B", "65536", "--immediate-mode", "-Z", "root", "-w", k.File}, filter...)
	k.cmd = where.Command(c.ctx, "tcpdump", args...)
	k.cmd.Stderr = k.stderr
	c.must(k.cmd.Start())
	c.t.Cleanup(func() {
		if k.cmd.ProcessState == nil {
			_ = k.cmd.Process.Kill()
			_ = k.cmd.Wait()
		}
	})
	testkit.Eventually(c.t, "tcpdump on "+device, func() error {
		if s := k.stderr.String(); !strings.Contains(s, "listening on") {
			return fmt.Errorf("tcpdump printed %q", s)
		}
		return nil
	})
	return k
}

var dumpCounts = regexp.MustCompile(`(\d+) packets? captured\D+(\d+) packets? received by filter\D+(\d+) packets? dropped by kernel`)

// stop waits until tcpdump has written all pending packets to the file, and then ends tcpdump.
func (k *dump) stop() {
	t := k.c.t
	t.Helper()
	if k.cmd.ProcessState != nil {
		return
	}
	// Wait until tcpdump sleeps, which means that it has read all packets. tcpdump's counters cannot show that:
	// "received by filter" includes packets from before the filter was set, and tcpdump never captures those packets.
	testkit.Eventually(t, "tcpdump to catch up", func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", k.cmd.Process.Pid))
		if err == nil && !bytes.Contains(stat, []byte("(tcpdump) S ")) {
			err = fmt.Errorf("its state is %.30s", stat)
		}
		return err
	})
	testkit.Must(t, k.cmd.Process.Signal(os.Interrupt))
	if err := k.cmd.Wait(); err != nil {
		t.Fatalf("tcpdump: %v: %s", err, k.stderr)
	}
	m := dumpCounts.FindAllStringSubmatch(k.stderr.String(), -1)
	if len(m) == 0 || m[len(m)-1][3] != "0" {
		t.Errorf("tcpdump lost packets or printed no counters: %s", k.stderr)
	}
}

// tshark stops the capture, and returns one row for each frame that matches the display filter. A row has one string
// for each field. If a field has several values, commas separate them.
func (k *dump) tshark(filter string, fields ...string) [][]string {
	k.c.t.Helper()
	k.stop()
	args := []string{"-r", k.File, "-n", "-o", "sctp.checksum:CRC 32c", "-o", "ip.check_checksum:TRUE",
		"-o", "tcp.check_checksum:TRUE", "-o", "udp.check_checksum:TRUE", "-d", "udp.port==4754,udpencap", "-T", "fields"}
	args = append(args, k.decode...)
	if filter != "" {
		args = append(args, "-Y", filter)
	}
	for _, f := range fields {
		args = append(args, "-e", f)
	}
	cmd := exec.CommandContext(k.c.ctx, "tshark", args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		k.c.t.Fatalf("tshark %v: %v: %s", args, err, stderr.String())
	}
	var rows [][]string
	for line := range strings.Lines(stdout.String()) {
		rows = append(rows, strings.Split(strings.TrimRight(line, "\n"), "\t"))
	}
	return rows
}

func atoi(t *testing.T, s string) int {
	t.Helper()
	n, err := strconv.ParseInt(strings.TrimSpace(s), 0, 64)
	if err != nil {
		t.Fatal(err)
	}
	return int(n)
}
