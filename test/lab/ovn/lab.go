// SPDX-License-Identifier: Apache-2.0

// Package ovn runs the real OVN of one node for tests: the three databases, northd, ovn-controller, and
// ovs-vswitchd with the userspace datapath. The node has a default gateway router and any number of
// user-defined networks behind breth0, with pods and an external host.
//
// Each lab has its own run directory and network namespaces, so tests can run in parallel and never touch the
// machine's own Open vSwitch. The script ovn-lab.sh does the work, and can also be run by hand. A Lab is safe
// for concurrent use; each method runs one command.
//
// The tests use the OVN of Debian unstable, 26.03 or later. OVN_LAB_RELEASE=25.03 selects that release instead, and
// OVN_LAB_RELEASE=installed the machine's own packages. The lab writes the flows and rows of ovn-kubernetes 1.2.0, and
// TestFlowsAreThoseOfTheRelease compares its flows with a recording.
package ovn

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

//go:embed ovn-lab.sh
var script []byte

// These addresses must match the ones in ovn-lab.sh.
const (
	NodeMAC       = "06:38:d6:0b:4b:a7" // the MAC address of breth0 and of every gateway router on it
	NodeIP4       = "172.18.0.2"
	NodeIP6       = "fd00:18::2"
	ExtMAC        = "06:38:d6:00:00:01"
	ExtIP4        = "172.18.0.1"
	ExtIP6        = "fd00:18::1"
	UplinkMAC     = "06:38:d6:0b:4b:b8" // the MAC address of the uplink bridge br-up1
	UplinkNodeIP4 = "172.19.0.2"
	UplinkNodeIP6 = "fd00:19::2"
	UplinkExtMAC  = "06:38:d6:00:00:02"
	UplinkExtIP4  = "172.19.0.1"
	UplinkExtIP6  = "fd00:19::1"
)

// Options select the size of the lab. The zero value gives a lab with only the default network.
type Options struct {
	UDNs      int  // the number of OVN-Kubernetes primary user-defined networks on the bridge breth0
	VLAN      int  // the VLAN ID of the gateway routers; 0 means untagged
	Localnets int  // the number of secondary networks with the localnet topology on the bridge breth0
	Uplinks   int  // the number of user-defined networks on the separate bridge br-up1
	NoPods    bool // if true, the lab starts without pods, which is faster; Lab.Pod creates them later
	Bare      bool // if true, the lab runs only Open vSwitch with the networks' patch ports: no OVN, no pods
	Raft      bool // if true, OVN's northbound database runs as a cluster of three servers
	Age       int  // OVN's mac_binding_age_threshold in seconds; 0 selects the default of ovn-lab.sh

	Release Release // set only by a test that depends on the behaviour of one release
}

// Lab is a running lab.
type Lab struct {
	Prefix
	t    testing.TB
	dir  string
	tag  string
	env  []string
	opts Options
}

// require skips the test without root, with -short, or if a program is missing.
func require(t testing.TB) {
	t.Helper()
	testkit.RequireRoot(t)
	if testing.Short() {
		t.Skip("the OVN lab takes seconds: not in -short")
	}
	testkit.RequireTool(t, "arping")
}

// Start starts a lab and removes it when the test ends. It skips the test without root or with -short. If the
// test process is killed or times out, a watcher process removes the lab.
func Start(t testing.TB, o Options) *Lab {
	t.Helper()
	prefix := o.Release.Require(t)
	require(t)
	dir, err := os.MkdirTemp("", fmt.Sprintf("ovn-lab-%d-", os.Getpid()))
	if err != nil {
		t.Fatal(err)
	}
	testkit.WriteProgram(t, filepath.Join(dir, "ovn-lab.sh"), script)
	l := &Lab{Prefix: prefix, t: t, dir: dir, opts: o}
	l.env = append(os.Environ(), "OVN_LAB_PREFIX="+string(prefix), "PATH="+string(prefix)+"/bin:"+os.Getenv("PATH"),
		"OVN_LAB_DIR="+filepath.Join(dir, "lab"), "OVN_LAB_VLAN="+strconv.Itoa(o.VLAN), "OVN_LAB_LOCALNET="+strconv.Itoa(o.Localnets),
		"OVN_LAB_UPLINK="+strconv.Itoa(o.Uplinks), "OVN_LAB_PODS="+map[bool]string{true: "0", false: "1"}[o.NoPods])
	if o.Raft {
		l.env = append(l.env, "OVN_LAB_RAFT=1")
	}
	if o.Age > 0 {
		l.env = append(l.env, "OVN_LAB_AGE="+strconv.Itoa(o.Age))
	}
	reaper := exec.Command(filepath.Join(dir, "ovn-lab.sh"), "reap", strconv.Itoa(os.Getpid()))
	reaper.Env = l.env
	reaper.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := reaper.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		l.down()
		// The lab is removed, so kill the watcher script that would have removed it after a crash. Killing
		// the process group also ends the script's child processes.
		_ = syscall.Kill(-reaper.Process.Pid, syscall.SIGKILL)
		_ = reaper.Wait()
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	t.Log(strings.Join(strings.Fields(l.Run("ovn-northd", "--version")), " "))
	l.Script(map[bool]string{true: "bare", false: "up"}[o.Bare], strconv.Itoa(o.UDNs))
	for line := range strings.Lines(l.Script("env")) {
		for kv := range strings.FieldsSeq(strings.TrimPrefix(line, "export ")) {
			l.env = append(l.env, kv)
			if v, ok := strings.CutPrefix(kv, "OVN_LAB_PODNS="); ok {
				l.tag = strings.TrimSuffix(v, "-pod")
			}
		}
	}
	return l
}

func (l *Lab) down() {
	if l.t.Failed() {
		for _, name := range []string{"ovs-vswitchd", "ovn-controller", "ovn-northd"} {
			if log, err := os.ReadFile(filepath.Join(l.dir, "lab", "log", name+".log")); err == nil {
				l.t.Logf("warnings of %s.log:\n%s", name, warnings(log))
			}
		}
	}
	if out, err := l.run(testkit.Patience, "down"); err != nil {
		l.t.Errorf("lab down: %v\n%s", err, out)
	}
}

// warnings returns the last 20 lines of a log whose level is not INFO.
func warnings(log []byte) string {
	var out []string
	for line := range strings.Lines(string(log)) {
		if !strings.Contains(line, "|INFO|") {
			out = append(out, line)
		}
	}
	return strings.Join(out[max(0, len(out)-20):], "")
}

func (l *Lab) run(limit time.Duration, args ...string) (string, error) {
	return l.output(limit, filepath.Join(l.dir, "ovn-lab.sh"), args...)
}

func (l *Lab) output(limit time.Duration, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, l.Program(name), args...)
	cmd.Env = l.env
	// Limit how long cmd.Wait waits for the command's output, because a daemon that the command started may
	// keep the output pipes open. A busy machine can take seconds to read the last output.
	cmd.WaitDelay = 20 * time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Script runs ovn-lab.sh and returns its output. If the script fails, the test fails.
func (l *Lab) Script(args ...string) string {
	l.t.Helper()
	// The script gets ten minutes, because creating 100 networks takes minutes on a busy machine.
	out, err := l.run(10*time.Minute, args...)
	if err != nil {
		l.t.Fatalf("ovn-lab.sh %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// Run runs a program with the lab's environment (OVS_RUNDIR, OVN_NB_DB, ...) and returns its output. If the
// program fails, the test fails.
func (l *Lab) Run(name string, args ...string) string {
	l.t.Helper()
	out, err := l.Try(name, args...)
	if err != nil {
		l.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

// Try is like Run, but returns the error instead of failing the test.
func (l *Lab) Try(name string, args ...string) (string, error) {
	return l.output(testkit.Patience, name, args...)
}

// Dir returns the lab's directory, which is removed when the test ends.
func (l *Lab) Dir() string { return l.dir }

// NB, SB and OVS return the endpoints of the databases, in the syntax of OVSDB clients.
func (l *Lab) NB() string {
	first := "unix:" + l.path("nb.sock")
	if !l.opts.Raft {
		return first
	}
	return fmt.Sprintf("%s.sock,%[1]s2.sock,%[1]s3.sock", strings.TrimSuffix(first, ".sock"))
}
func (l *Lab) SB() string  { return "unix:" + l.path("sb.sock") }
func (l *Lab) OVS() string { return "unix:" + l.path("db.sock") }

// Mgmt returns the path of a bridge's OpenFlow management socket.
func (l *Lab) Mgmt(bridge string) string { return l.path(bridge + ".mgmt") }

func (l *Lab) path(name string) string { return filepath.Join(l.dir, "lab", "run", name) }

// NodeNS, ExtNS and PodNS return the network namespaces of the node, the external host and a network's pod.
// Networks are named as in ovn-lab.sh: "0" is the default network, "1" and up are the user-defined networks
// on breth0, and "u1" and up are those on br-up1.
func (l *Lab) NodeNS() string          { return l.tag + "-node" }
func (l *Lab) ExtNS() string           { return l.tag + "-ext" }
func (l *Lab) PodNS(net string) string { return l.tag + "-pod" + net }

// VSCtl runs ovs-vsctl and returns its trimmed output.
func (l *Lab) VSCtl(args ...string) string {
	l.t.Helper()
	return strings.TrimSpace(l.Run("ovs-vsctl", append([]string{"--db=" + l.OVS(), "--timeout=200"}, args...)...))
}

// Ping sends count pings from a network's pod to dst, and reports whether all were answered. It waits minutes for
// an answer, so use it where none may be lost.
func (l *Lab) Ping(net, dst string, count int) bool { return l.ping(net, dst, count, "200") }

// PingBriefly is Ping for a caller that tries again, or that expects no answer. It waits five seconds for each.
func (l *Lab) PingBriefly(net, dst string, count int) bool { return l.ping(net, dst, count, "5") }

func (l *Lab) ping(net, dst string, count int, seconds string) bool {
	// Each request gets its own process. After a first reply, ping waits only two round-trip times for the
	// last one, which is too short on a busy machine.
	for range count {
		if _, err := l.Try("ip", "netns", "exec", l.PodNS(net), "ping", "-c", "1", "-W", seconds, dst); err != nil {
			return false
		}
	}
	return true
}

// Sync waits until the switch forwards packets according to the present contents of OVN's databases.
func (l *Lab) Sync() {
	l.t.Helper()
	l.Run("ovn-nbctl", "--wait=hv", "--timeout=200", "sync")
	// The OpenFlow tables are now current, but the datapath uses its cached flows until another thread of
	// ovs-vswitchd has revalidated them.
	l.Run("ovs-appctl", "-t", l.path("ovs-vswitchd.ctl"), "revalidator/purge")
}

// ForgetBindings deletes all MAC_Binding rows, so that a router must ask before it sends its next packet.
func (l *Lab) ForgetBindings() {
	l.t.Helper()
	l.Run("ovn-sbctl", "--all", "destroy", "MAC_Binding")
	l.Sync()
}

// Pod creates the pod of one network in a lab that was started with NoPods.
func (l *Lab) Pod(net string) {
	l.t.Helper()
	l.Script("pod", net)
}

// Trace traces a packet through a bridge, and returns the number of flow table look-ups and the trace's text.
// ovs-vswitchd drops a packet after 4,096 resubmits.
func (l *Lab) Trace(bridge, packet string) (resubmits int, text string) {
	l.t.Helper()
	text = l.Run("ovs-appctl", "-t", l.path("ovs-vswitchd.ctl"), "ofproto/trace", bridge, packet)
	return strings.Count(text, "resubmit("), text
}

// TraceAndLearn returns the trace of a packet from which the switch learns, as it does from a real one.
func (l *Lab) TraceAndLearn(bridge, packet string) string {
	l.t.Helper()
	return l.Run("ovs-appctl", "-t", l.path("ovs-vswitchd.ctl"), "ofproto/trace", bridge, packet, "--generate")
}

// Patches returns the OpenFlow number of every patch port of a bridge, by port name. The number is 0 if the
// port has none yet.
func (l *Lab) Patches(bridge string) map[string]uint32 {
	l.t.Helper()
	on := map[string]bool{}
	for name := range strings.FieldsSeq(l.VSCtl("list-ports", bridge)) {
		on[name] = true
	}
	ports := map[string]uint32{}
	out := l.VSCtl("--format=csv", "--no-headings", "--data=bare", "--columns=name,ofport", "find", "interface", "type=patch")
	for line := range strings.FieldsSeq(out) {
		name, n, _ := strings.Cut(line, ",")
		if v, err := strconv.ParseUint(n, 10, 32); on[name] {
			if err != nil {
				v = 0
			}
			ports[name] = uint32(v)
		}
	}
	return ports
}

// PatchName returns the name that OVN-Kubernetes gives a network's patch port on a bridge.
func PatchName(bridge, net string) string {
	switch {
	case net == "0":
		return "patch-" + bridge + "_node1-to-br-int"
	case strings.HasPrefix(net, "u"):
		return "patch-" + bridge + "_up" + net[1:] + "_node1-to-br-int"
	}
	return "patch-" + bridge + "_t." + net + "_net_node1-to-br-int"
}

// TryScript is like Script, but returns the error instead of failing the test.
func (l *Lab) TryScript(args ...string) (string, error) { return l.run(5*time.Minute, args...) }
