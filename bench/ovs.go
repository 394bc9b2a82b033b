// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
)

// ovs is a private Open vSwitch with the userspace datapath. With AF_XDP ports its polling thread never
// sleeps, so the benchmark stops the process while other forwarders run.
type ovs struct {
	host    *netns.Namespace
	release string   // see Config.OVS
	cgroup  string   // the directory of the daemons' cgroup, if they have one
	env     []string // further variables for the daemons
	dir     string
	daemons []*exec.Cmd // the started Open vSwitch daemons: ovsdb-server, then ovs-vswitchd
	log     *os.File
}

// errNoOVS means that Open vSwitch could not be started, so the comparison with it is skipped.
var errNoOVS = errors.New("OVS netdev-afxdp is not available")

// ovsForwarder starts Open vSwitch as the forwarder between the devices w.in and w.out.
func ovsForwarder(w wires) (forwarder, error) {
	for _, tool := range []string{"ovsdb-tool", "ovsdb-server", "ovs-vswitchd", "ovs-vsctl", "ovs-ofctl"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("%w: %w", errNoOVS, err)
		}
	}
	o := &ovs{host: w.host}
	if err := o.connect(w); err != nil {
		log := ""
		if o.dir != "" {
			b, _ := os.ReadFile(filepath.Join(o.dir, "log"))
			log = lastWarning(string(b))
		}
		return nil, errors.Join(fmt.Errorf("%w: %w%s", errNoOVS, err, log), o.Close())
	}
	return o, nil
}

// lastWarning returns the last warning or error in an Open vSwitch log, as a suffix for an error message.
func lastWarning(log string) string {
	last := ""
	for line := range strings.Lines(log) {
		if strings.Contains(line, "|WARN|") || strings.Contains(line, "|ERR|") {
			last = "; its log: " + strings.TrimSpace(line)
		}
	}
	return last
}

// program returns the path of one of Open vSwitch's programs.
func (o *ovs) program(name string) string {
	if o.release == "" {
		return name
	}
	return filepath.Join(o.release, "bin", name)
}

func (o *ovs) vsctl(args ...string) (string, error) {
	args = append([]string{"--db=unix:" + filepath.Join(o.dir, "db.sock"), "--timeout=60"}, args...)
	out, err := netns.Output(o.host.Command(context.Background(), o.program("ovs-vsctl"), args...))
	return strings.TrimSpace(out), err
}

// start starts the daemons with the given settings of other_config.
func (o *ovs) start(settings ...string) (err error) {
	o.dir, err = os.MkdirTemp("", dirPrefix()+"ovs-")
	if err != nil {
		return err
	}
	o.log, err = os.Create(filepath.Join(o.dir, "log"))
	if err != nil {
		return err
	}
	db := filepath.Join(o.dir, "conf.db")
	sock := filepath.Join(o.dir, "db.sock")
	schema := filepath.Join(cmp.Or(o.release, "/usr"), "share/openvswitch/vswitch.ovsschema")
	if err := runIn(o.host, o.program("ovsdb-tool"), "create", db, schema); err != nil {
		return err
	}
	if err := o.daemon("ovsdb-server", db, "--remote=punix:"+sock, "--unixctl="+filepath.Join(o.dir, "db.ctl"), "--no-chdir"); err != nil {
		return err
	}
	if err := waitFor(patience, func() bool { return exists(sock) }); err != nil {
		return fmt.Errorf("ovsdb-server: %w", err)
	}
	if _, err := o.vsctl("--no-wait", "init", "--", "set", "Open_vSwitch", ".", "other_config="+strings.Join(settings, ",")); err != nil {
		return err
	}
	return o.daemon("ovs-vswitchd", "unix:"+sock, "--unixctl="+filepath.Join(o.dir, "vs.ctl"), "--no-chdir", "-vconsole:info")
}

// addPort adds a device to a bridge as the OpenFlow port with the given number.
func (o *ovs) addPort(br, name string, number int, settings ...string) error {
	_, err := o.vsctl(append([]string{"add-port", br, name, "--", "set", "interface", name, fmt.Sprint("ofport_request=", number)}, settings...)...)
	if err != nil {
		return err
	}
	out, err := o.vsctl("get", "interface", name, "error", "ofport")
	if err == nil && out != fmt.Sprint("[]\n", number) {
		return fmt.Errorf("interface %s: %s", name, out)
	}
	return err
}

// connect starts Open vSwitch, and makes it forward between the devices w.in and w.out by AF_XDP.
func (o *ovs) connect(w wires) (err error) {
	if err := o.start(fmt.Sprintf("pmd-cpu-mask=%#x", 1<<forwardCPU)); err != nil {
		return err
	}
	br := uniqueName(w.number, "ob")
	if _, err := o.vsctl("add-br", br, "--", "set", "bridge", br, "datapath_type=netdev", "fail_mode=secure"); err != nil {
		return err
	}
	for i, name := range []string{w.in, w.out} {
		if err := o.addPort(br, name, i+1, "type=afxdp", "options:n_rxq=1", "options:xdp-mode=native"); err != nil {
			return err
		}
	}
	for _, flow := range []string{"in_port=1,actions=output:2", "in_port=2,actions=output:1"} {
		err = errors.Join(err, runIn(w.host, "ovs-ofctl", "-OOpenFlow13", "add-flow", "unix:"+filepath.Join(o.dir, br+".mgmt"), flow))
	}
	return err
}

// startOVS connects the pods by Open vSwitch with user-space TSO. The ports are packet sockets, because its
// AF_XDP ports do not support TSO.
func (p *podPair) startOVS(s *session) error {
	o := &ovs{host: p.nodes[0].host, release: s.OVS, cgroup: p.cgroups.dirs["node1"]}
	p.ovs = o
	if err := o.start("userspace-tso-enable=true"); err != nil {
		return err
	}
	if _, err := o.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "datapath_type=netdev"); err != nil {
		return err
	}
	for i := range p.pods {
		if err := o.addPort("br0", portName(i), i+1); err != nil {
			return err
		}
	}
	// The default buffer holds three TSO packets. That gives the shortest round trips, but loses a tenth of
	// the segments, so each benchmark gets the size with which Open vSwitch does best.
	if !p.neighbours {
		if err := o.enlargeBuffers(); err != nil {
			return fmt.Errorf("enlarge the receive buffers of ovs-vswitchd: %w", err)
		}
	}
	version, err := o.version()
	s.setup("%s: %s, user-space datapath with userspace-tso-enable, packet sockets as ports, the action NORMAL; "+
		"receive buffers of %d MiB, but in neighbours of the default size", ovsTSO, version, ovsBuffer>>20)
	return err
}

func (o *ovs) version() (string, error) {
	out, err := netns.Output(exec.Command(o.program("ovs-vswitchd"), "--version"))
	line, _, _ := strings.Cut(out, "\n")
	return line, err
}

// startPollingOVS connects the pods by Open vSwitch with AF_XDP ports, and one polling thread for each worker.
func (p *podPair) startPollingOVS(s *session) error {
	o := &ovs{host: p.nodes[0].host, release: s.OVS, cgroup: p.cgroups.dirs["node1"]}
	p.ovs = o
	// Without its dispatcher, libxdp runs one program less for each frame, and pins nothing.
	o.env = []string{"LIBXDP_SKIP_DISPATCHER=1", "LIBXDP_BPFFS=" + s.pins}
	if objects, _ := filepath.Glob(s.OVS + "/usr/lib/*/bpf"); len(objects) > 0 {
		o.env = append(o.env, "LIBXDP_OBJECT_PATH="+objects[0])
	}
	mask, err := cpuMask(p.workers)
	if err != nil {
		return err
	}
	if err := o.start("pmd-cpu-mask="+mask, ovsTuning); err != nil {
		return err
	}
	p.poller = o.daemons[1].Process.Pid
	if _, err := o.vsctl("add-br", "br0", "--", "set", "bridge", "br0", "datapath_type=netdev", "fail_mode=secure"); err != nil {
		return err
	}
	for i := range p.pods {
		if err := o.addPort("br0", portName(i), i+1, "type=afxdp", ovsPortTuning); err != nil {
			return fmt.Errorf("%w: %w", errNoOVS, err)
		}
		flow := fmt.Sprintf("dl_dst=%s,actions=output:%d", portMAC(i), i+1)
		if err := runIn(o.host, o.program("ovs-ofctl"), "add-flow", "unix:"+filepath.Join(o.dir, "br0.mgmt"), flow); err != nil {
			return err
		}
	}
	version, err := o.version()
	s.setup("%s: %s, a worker is a polling thread on its own CPU, one flow for each MAC; %s; %s", ovsXDP, version, ovsTuning, ovsPortTuning)
	return err
}

// With these settings Open vSwitch did best in the benchmark "workers"; see docs/benchmarks.md.
const (
	ovsTuning     = "pmd-rxq-assign=roundrobin,emc-insert-inv-prob=1,tx-flush-interval=50"
	ovsPortTuning = "options:xdp-mode=generic"
)

// cpuMask returns the hexadecimal mask of the first n CPUs that this process may use.
func cpuMask(n int) (string, error) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return "", fmt.Errorf("read own CPU affinity: %w", err)
	}
	var mask big.Int
	for cpu, left := 0, min(n, allowed.Count()); left > 0; cpu++ {
		if allowed.IsSet(cpu) {
			mask.SetBit(&mask, cpu, 1)
			left--
		}
	}
	return mask.Text(16), nil
}

// ovsBuffer is the size in bytes of a receive buffer with which Open vSwitch loses no segment of one stream.
const ovsBuffer = 4 << 20

// enlargeBuffers sets the receive buffer of each packet socket of ovs-vswitchd, which has no setting for that. A
// user would raise net.core.rmem_default, but that changes the whole machine.
func (o *ovs) enlargeBuffers() error {
	pid := o.daemons[1].Process.Pid
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	for _, file := range files {
		number, _ := strconv.Atoi(file.Name()) // All names are numbers.
		fd, getErr := unix.PidfdGetfd(process, number, 0)
		if errors.Is(getErr, unix.EBADF) { // The file has been closed since.
			continue
		}
		if getErr != nil {
			return getErr
		}
		if domain, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN); domain == unix.AF_PACKET {
			// The kernel doubles the value.
			err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, ovsBuffer/2))
		}
		err = errors.Join(err, unix.Close(fd))
	}
	return err
}

// verifyTSO checks that Open vSwitch has passed the first pod's TCP packets to the second without cutting them.
func (p *podPair) verifyTSO() error {
	port, err := p.pods[1].Netlink().LinkByName(portName(1))
	if err != nil {
		return err
	}
	if c := port.Attrs().Statistics; c.RxBytes <= c.RxPackets*uplinkMTU {
		return fmt.Errorf("%w: Open vSwitch delivered %d bytes in %d packets, so it uses no TSO", errWrongPath, c.RxBytes, c.RxPackets)
	}
	return nil
}

// daemon starts an Open vSwitch daemon in o.host. Close kills the daemon.
func (o *ovs) daemon(name string, args ...string) error {
	cmd := exec.CommandContext(context.Background(), o.program(name), args...)
	cmd.Env = append(os.Environ(), "OVS_RUNDIR="+o.dir, "OVS_LOGDIR="+o.dir, "OVS_DBDIR="+o.dir)
	cmd.Env = append(cmd.Env, o.env...)
	cmd.Stdout = o.log
	cmd.Stderr = o.log
	if err := o.host.Do(cmd.Start); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	o.daemons = append(o.daemons, cmd)
	return moveProcess(cmd.Process.Pid, o.cgroup)
}

func waitFor(within time.Duration, ok func() bool) error {
	deadline := time.Now().Add(within)
	for !ok() {
		if time.Now().After(deadline) {
			return fmt.Errorf("not within %s", within)
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func (o *ovs) signal(s unix.Signal) error {
	return o.daemons[len(o.daemons)-1].Process.Signal(s)
}

// Resume implements forwarder.
func (o *ovs) Resume() error { return o.signal(unix.SIGCONT) }

// Pause implements forwarder.
func (o *ovs) Pause() error { return o.signal(unix.SIGSTOP) }

// Sent implements forwarder.
func (o *ovs) Sent() (uint64, bool) { return 0, false }

// Close implements forwarder.
func (o *ovs) Close() error {
	for i := len(o.daemons) - 1; i >= 0; i-- {
		_ = o.daemons[i].Process.Kill() // Kill fails only if the daemon has exited already.
		_ = o.daemons[i].Wait()         // Wait's error only reports that the daemon was killed.
	}
	var err error
	if o.log != nil {
		err = o.log.Close()
	}
	if o.dir != "" {
		err = errors.Join(err, os.RemoveAll(o.dir))
	}
	return err
}
