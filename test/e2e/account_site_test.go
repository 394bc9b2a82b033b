// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/xsk/xdp"
)

// site is a cluster of two nodes, for tests that inject faults. Pods a1 and a2 run on the first node and b1 on the
// second, all in network red. The agents create the routes between the nodes.
type site struct {
	cluster
	n1, n2     *lab.Node
	a1, a2, b1 *lab.Pod
	base       map[*lab.Node]lab.Sample // the counters from which each node's frame accounting starts
}

// patience is the timeout for events that take only a moment on an idle machine.
const patience = 4 * time.Minute

// pingPatience is ping's timeout (-W) in seconds, for pings that expect a reply or an ICMP error. Only a failing test
// waits that long.
const pingPatience = "60"

func newSite(t *testing.T, options lab.Options, o ...lab.NodeOptions) *site {
	t.Helper()
	s := buildSite(t, options, o...)
	s.startAll()
	return s
}

// newOpenSite is like newSite, but its pods have no port security.
func newOpenSite(t *testing.T, options lab.Options, o ...lab.NodeOptions) *site {
	t.Helper()
	s := buildSite(t, options, o...)
	s.withoutPortSecurity()
	s.startAll()
	return s
}

// buildSite is like newSite, but does not start the agents.
func buildSite(t *testing.T, options lab.Options, o ...lab.NodeOptions) *site {
	t.Helper()
	testkit.RequireRoot(t)
	s := &site{cluster: *newCluster(t, options, lab.Shared), base: map[*lab.Node]lab.Sample{}}
	o = append(o, lab.NodeOptions{}, lab.NodeOptions{})
	for i, n := range []**lab.Node{&s.n1, &s.n2} {
		var err error
		*n, err = s.AddNode(o[i])
		s.must(err)
		// Keep the uplink's address when the link goes down. On a real node, a network manager would restore it.
		_, err = (*n).Run(s.ctx, "sysctl", "-qw", "net.ipv6.conf."+lab.UplinkDevice+".keep_addr_on_down=1")
		s.must(err)
	}
	s.a1 = s.addPod(s.n1, 1)
	s.a2 = s.addPod(s.n1, 2)
	s.b1 = s.addPod(s.n2, 3)
	return s
}

func (s *site) startAll() {
	s.t.Helper()
	unmute := s.mute(s.podsWithAFPacket()...)
	defer unmute()
	for _, n := range s.Nodes() {
		s.must(n.Start(s.ctx))
	}
	s.ready()
	awaitSessions(s.t, s.Nodes()...)
}

// ready waits until the port of every pod is up, and every node has a next hop to the other nodes.
func (s *site) ready() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	for _, n := range s.Nodes() {
		ports := 0
		for _, p := range s.Pods() {
			if p.Node == n {
				ports++
			}
		}
		s.must(n.WaitReady(ctx, ports))
	}
}

// addPod adds the pod p<number> to network red. Its MAC ends in the number, and its IP addresses in 10 + number.
func (s *site) addPod(n *lab.Node, number int) *lab.Pod {
	s.t.Helper()
	p, err := s.AddPod(lab.PodOptions{
		Name: fmt.Sprintf("p%d", number), Node: n, Network: "red", MAC: fmt.Sprintf("02:00:00:00:00:%02x", number),
		Addresses: []string{fmt.Sprintf("10.0.0.%d", 10+number), fmt.Sprintf("fd00:10::%d", 10+number)},
	})
	s.must(err)
	_, err = p.Run(s.ctx, "sysctl", "-qw", "net.ipv6.conf.default.keep_addr_on_down=1", "net.ipv6.conf."+lab.PodDevice+".keep_addr_on_down=1")
	s.must(err)
	return p
}

// at waits until check accepts the status of the node's agent, and returns that status.
func (s *site) at(n *lab.Node, what string, check func(status.Status) error) status.Status {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, patience)
	defer cancel()
	st, err := n.WaitStatus(ctx, check)
	if err != nil {
		s.t.Fatalf("%s: %v", what, err)
	}
	return st
}

func port(st status.Status, device string) (status.Port, bool) {
	for _, p := range st.Ports {
		if p.Device == device {
			return p, true
		}
	}
	return status.Port{}, false
}

// netnsOf returns the name that ip(8) uses for the network namespace at path.
func netnsOf(path string) string { return filepath.Base(path) }

// ip runs ip(8) in a namespace with the space-separated arguments, and fails the test on an error.
func (s *site) ip(namespace, args string) string {
	s.t.Helper()
	out, err := netns.Output(exec.CommandContext(s.ctx, "ip", append([]string{"-n", netnsOf(namespace)}, strings.Fields(args)...)...))
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

func (s *site) samples(nodes ...*lab.Node) map[*lab.Node]lab.Sample {
	s.t.Helper()
	all := map[*lab.Node]lab.Sample{}
	for _, n := range nodes {
		var err error
		all[n], err = n.Sample(s.ctx)
		s.must(err)
	}
	return all
}

// counted logs each counter of the agents and their devices that has changed since the given samples.
func (s *site) counted(before map[*lab.Node]lab.Sample) {
	s.t.Helper()
	for n, was := range before {
		now, err := n.Sample(s.ctx)
		s.must(err)
		old, flat := s.flat(was), s.flat(now)
		for _, k := range slices.Sorted(maps.Keys(flat)) {
			if old[k] != flat[k] {
				s.t.Logf("%s%s: %v, was %v", n.Name, k, flat[k], old[k])
			}
		}
	}
}

// flat returns the values of a sample as a map. Each key is the JSON path of its value.
func (s *site) flat(sample lab.Sample) map[string]any {
	s.t.Helper()
	flat := map[string]any{}
	var walk func(path string, v any)
	walk = func(path string, v any) {
		switch v := v.(type) {
		case map[string]any:
			for k, v := range v {
				walk(path+"."+k, v)
			}
		case []any:
			for i, v := range v {
				walk(fmt.Sprintf("%s.%d", path, i), v)
			}
		default:
			flat[path] = v
		}
	}
	text, err := json.Marshal(sample)
	s.must(err)
	var tree any
	s.must(json.Unmarshal(text, &tree))
	walk("", tree)
	return flat
}

// cutOff fails the test if one pod gets any ping reply from the other, over IPv4 or IPv6.
func (s *site) cutOff(from, to *lab.Pod) {
	s.t.Helper()
	s.must(inBoth(func(f family) error {
		if out, err := from.Run(s.ctx, "ping", "-q", "-c5", "-i0.05", "-W1", f.of(to).String()); err == nil {
			return fmt.Errorf("%s reaches %s:\n%s", from.Name, to.Name, out)
		}
		return nil
	}))
}

// flood starts a ping flood that may lose frames. The pings' payload contains the marker and the name of the IP family.
func (s *site) flood(by family, from, to *lab.Pod, marker string) *flood {
	s.t.Helper()
	return startFlood(s.t, by, from, to, floodOptions{mark: by.mark(marker)})
}

// everywhere starts IPv4 and IPv6 ping floods within a node and between the nodes. The returned function stops the
// floods, and fails the test if a flood got no reply.
func (s *site) everywhere() (stop func()) {
	s.t.Helper()
	v4, v6 := families[0], families[1]
	all := []*flood{
		s.flood(v4, s.a1, s.a2, "picot"), s.flood(v6, s.a2, s.a1, "picot"),
		s.flood(v4, s.a1, s.b1, "picot"), s.flood(v6, s.b1, s.a2, "picot"),
	}
	return func() {
		s.t.Helper()
		for _, f := range all {
			if sent, answered := f.stop(); answered == 0 {
				s.t.Errorf("flood %s: none of %d requests was answered", f.name, sent)
			}
		}
	}
}

// books fails the test unless every agent runs, has counted every frame since the sample in s.base, and has lost no
// frame buffer.
func (s *site) books() {
	s.t.Helper()
	for _, n := range s.Nodes() {
		if !n.Running() {
			s.t.Errorf("%s: the agent is not running; its log ends with:\n%s", n.Name, n.LogTail())
			continue
		}
		if _, err := n.Account(s.ctx, s.base[n]); err != nil {
			s.t.Errorf("frame accounting: %v\nthese counters changed since its start:", err)
			s.counted(map[*lab.Node]lab.Sample{n: s.base[n]})
		}
	}
}

// reopen restarts a node's frame accounting from a sample that was taken while no agent ran.
func (s *site) reopen(n *lab.Node, dead lab.Sample) {
	s.t.Helper()
	st := s.status(n)
	dead.Status.Frames = st.Frames
	for i := range dead.Status.Ports {
		now, ok := port(st, dead.Status.Ports[i].Device)
		if !ok {
			s.t.Fatalf("no port %s", dead.Status.Ports[i].Device)
		}
		dead.Status.Ports[i].Port = now.Port // the new agent process assigns new port numbers
	}
	s.base[n] = dead
}

// deadSample returns the kernel's counters of a node on which no agent runs.
func (s *site) deadSample(n *lab.Node) lab.Sample {
	s.t.Helper()
	var out lab.Sample
	var names []string
	for _, p := range s.pins(n) {
		if !p.Alive {
			continue
		}
		names = append(names, p.Name)
		traffic := status.Traffic{XDP: s.pinnedCounters(n, p.Name)}
		if p.Kind == xdp.Uplink {
			out.Status.Uplinks = append(out.Status.Uplinks, status.Uplink{Device: p.Name, Traffic: traffic})
		} else {
			out.Status.Ports = append(out.Status.Ports, status.Port{Device: p.Name, Traffic: traffic})
		}
	}
	var err error
	out.Devices, err = n.Devices(s.ctx, names...)
	s.must(err)
	return out
}

// quiet waits until the counters of a node without an agent stop changing, and returns them.
func (s *site) quiet(n *lab.Node) lab.Sample {
	s.t.Helper()
	var last, now lab.Sample
	testkit.Eventually(s.t, n.Name+"'s counters stop changing", func() error {
		last, now = now, s.deadSample(n)
		if !reflect.DeepEqual(last, now) {
			return fmt.Errorf("the counters changed from %+v to %+v", last.Devices, now.Devices)
		}
		return nil
	})
	return now
}

func (s *site) pinDir(n *lab.Node) string { return filepath.Join(s.BPFFS(), xdp.DirName(n.Name)) }

// pins returns the XDP attachments that the node's agent has pinned in the bpffs.
func (s *site) pins(n *lab.Node) []xdp.Pin {
	s.t.Helper()
	pins, err := xdp.List(s.pinDir(n))
	s.must(err)
	return pins
}

// pinnedUplinks returns the number of uplinks that have a pin on each node.
func (s *site) pinnedUplinks() int {
	if s.Transport() == model.UDP {
		return 0
	}
	return 1
}

// pinNames returns the node's pins by device name.
func (s *site) pinNames(n *lab.Node) map[string]xdp.Pin {
	names := map[string]xdp.Pin{}
	for _, p := range s.pins(n) {
		names[p.Name] = p
	}
	return names
}

// pinnedCounters reads the counters of a pinned XDP program. They are stored in the order of "enum outcome" in
// xsk/xdp/bpf/picot.c.
func (s *site) pinnedCounters(n *lab.Node, device string) *status.XDP {
	s.t.Helper()
	m, err := ebpf.LoadPinnedMap(filepath.Join(s.pinDir(n), device, "counters"), nil)
	s.must(err)
	defer m.Close()
	c := &status.XDP{}
	for i, field := range []*uint64{&c.Redirected, &c.DroppedEmpty, &c.Passed, &c.Errors, &c.Tags} {
		var perCPU []uint64
		s.must(m.Lookup(uint32(i), &perCPU))
		for _, v := range perCPU {
			*field += v
		}
	}
	return c
}

// held describes the resources that an agent's process uses.
type held struct{ fds, rss, threads int }

func (s *site) held(n *lab.Node) held {
	s.t.Helper()
	proc := fmt.Sprintf("/proc/%d/", n.PID())
	entries, err := os.ReadDir(proc + "fd")
	s.must(err)
	text, err := os.ReadFile(proc + "status")
	s.must(err)
	// The agent opens its two raw sockets for ICMP errors only with its first probes, so they do not count.
	raw := 0
	for _, e := range entries {
		protocol := make([]byte, 32)
		_, _ = unix.Getxattr(proc+"fd/"+e.Name(), "system.sockprotoname", protocol) // only sockets have it
		if strings.HasPrefix(string(protocol), "RAW") {
			raw++
		}
	}
	h := held{fds: len(entries) - min(raw, 2)}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		field := strings.Fields(value)
		switch name {
		case "VmRSS":
			h.rss, _ = strconv.Atoi(field[0])
		case "Threads":
			h.threads, _ = strconv.Atoi(field[0])
		}
	}
	return h
}

// holdsNoMore waits until the agent has no more open file descriptors than before.
func (s *site) holdsNoMore(n *lab.Node, before held) {
	s.t.Helper()
	testkit.Eventually(s.t, n.Name+" has no more file descriptors than before", func() error {
		if now := s.held(n); now.fds > before.fds {
			return fmt.Errorf("got %d, want at most %d", now.fds, before.fds)
		}
		return nil
	})
}
