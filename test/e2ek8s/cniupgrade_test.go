// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
)

// loggingPlugin runs a plugin and keeps its warnings, because DEL succeeds even if the agent refuses its request.
const loggingPlugin = `#!/bin/sh
exec %q 2>>%q
`

// buildsLab is a LAN whose nodes have the CNI plugins of two builds.
type buildsLab struct {
	leaseLab
	plugins map[string]string // the directory of each build's plugin
	peer    string            // the address of a pod in the Network red on node2
}

// mixedPod is a pod that one build's plugin attaches, and that a possibly different one detaches.
type mixedPod struct {
	*kubelab.Member
	deleter   string
	endpoints []string
	peer      string // an address on another node or on the LAN that the pod must reach
	mac       string
	hasLease  bool
}

// During an upgrade or a rollback, a node's plugin and agent are replaced at different times, and pods outlive both.
func TestCNIPluginAndAgentOfDifferentBuilds(t *testing.T) {
	previous := previousBuild(t)
	t.Parallel()
	l := newBuildsLab(t, previous)
	l.wantAgent(previous)
	for round, next := range []string{kubelab.Picot(), previous} {
		var pods []mixedPod
		for adder := range l.plugins {
			for deleter := range l.plugins {
				pods = append(pods, l.attach(fmt.Sprintf("%s-%s-%d", adder, deleter, round), adder, deleter)...)
			}
		}
		testkit.Must(t, l.N1.TakeOver(testkit.Context(t)))
		l.wantAgent(next)
		for _, p := range pods {
			l.wantConnected(p)
			l.detach(p)
		}
	}
}

// previousBuild returns the program picot of the previous release, or skips the test.
func previousBuild(t *testing.T) string {
	previous := os.Getenv("PICOT_PREVIOUS_BUILD")
	if previous == "" {
		t.Skip("set PICOT_PREVIOUS_BUILD to the program picot of the previous release, with picot-cni in the same directory")
	}
	return previous
}

// pluginsOfBothBuilds returns the directory of each build's plugin. The test fails if a plugin warns.
func pluginsOfBothBuilds(t *testing.T, previous string) map[string]string {
	plugins := map[string]string{}
	warnings := filepath.Join(t.TempDir(), "warnings")
	programs := map[string]string{"previous": filepath.Join(filepath.Dir(previous), "picot-cni"), "current": filepath.Join(kubelab.PluginDir(), "picot")}
	for build, program := range programs {
		_, err := os.Stat(program)
		testkit.Must(t, err)
		plugins[build] = t.TempDir()
		testkit.WriteProgram(t, filepath.Join(plugins[build], "picot"), fmt.Appendf(nil, loggingPlugin, program, warnings))
	}
	t.Cleanup(func() {
		if text, _ := os.ReadFile(warnings); len(text) > 0 {
			t.Errorf("the plugins have warned:\n%s", text)
		}
	})
	return plugins
}

func newBuildsLab(t *testing.T, previous string) buildsLab {
	l := buildsLab{lanLab: newLANLab(t, false), dir: t.TempDir(), released: &sync.Map{}, plugins: pluginsOfBothBuilds(t, previous)}
	l.prepareLeases()
	l.startDaemon()
	l.AddRed()
	testkit.Must(t, l.AddNetwork("blue", 101, []string{"10.1.0.0/24"}, ""))
	r := l.Runtime(l.N2)
	peer := &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox("peer", ""), List: r.Config("1.1.0", `"network": "red"`)}
	l.peer = attachWithRetries(peer).IPs[0].Address.IP.String()
	return l
}

// wantAgent checks which program the agent of node1 runs.
func (l buildsLab) wantAgent(program string) {
	l.T.Helper()
	want, err := os.Stat(program)
	testkit.Must(l.T, err)
	got, err := os.Stat(fmt.Sprintf("/proc/%d/exe", l.N1.PID()))
	testkit.Must(l.T, err)
	if !os.SameFile(got, want) {
		l.T.Fatalf("the agent does not run %s", program)
	}
}

// use makes the runtime of a pod call the plugin of a build.
func (l buildsLab) use(m *kubelab.Member, build string) {
	m.CNI.Path = []string{l.plugins[build], l.dir, kubelab.PluginDir()}
}

// attach starts three pods on node1: one with an address from picot, one with a trunk, and one with a DHCP lease.
func (l buildsLab) attach(name, adder, deleter string) []mixedPod {
	start := func(kind, config string) mixedPod {
		r := l.Runtime(l.N1)
		m := &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox(kind+"-"+name, ""), List: r.Config("1.1.0", config)}
		l.use(m, adder)
		mac := attachWithRetries(m).Interfaces[1].Mac
		testkit.Must(l.T, m.Check(m.List, m.Sandbox))
		return mixedPod{Member: m, deleter: deleter, peer: l.peer, mac: mac, endpoints: []string{endpointOfVLAN(m, 0)}}
	}
	plain := start("plain", `"network": "red"`)
	trunk := start("trunk", `"network": "red", "trunk": [{"vlan": 20, "network": "blue"}]`)
	trunk.endpoints = append(trunk.endpoints, endpointOfVLAN(trunk.Member, 20))
	lease := start("lease", `"network": "lan", `+dhcpIPAM)
	lease.peer = lanAddress(20).String()
	lease.hasLease = true
	pods := []mixedPod{plain, trunk, lease}
	for _, p := range pods {
		l.wantConnected(p)
	}
	return pods
}

func (l buildsLab) wantConnected(p mixedPod) {
	l.T.Helper()
	for _, name := range p.endpoints {
		_, err := l.Endpoint(name)
		testkit.Must(l.T, err)
	}
	l.succeeds(p.NS, "ping -c1 -W1 "+p.peer)
}

func (l buildsLab) detach(p mixedPod) {
	l.T.Helper()
	l.use(p.Member, p.deleter)
	testkit.Must(l.T, p.Check(p.List, p.Sandbox))
	testkit.Must(l.T, p.Del(p.List, p.Sandbox))
	l.Sh(p.NS, "! ip link show net1")
	for _, name := range p.endpoints {
		l.WantGone(name)
	}
	if p.hasLease {
		l.waitReleased(p.mac)
	}
}
