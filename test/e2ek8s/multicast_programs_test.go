// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// everyday describes a common network program. The script testdata/program runs such programs.
type everyday struct {
	name     string
	protocol string   // at least one Event about the program's dropped frames must contain this word
	needs    []string // the settings that the program needs, sorted; the Events must recommend these settings
}

const (
	setMulticast = "spec.multicast: Groups"
	grantNone    = `{namespaces: [default], portSecurity: None}`
)

var everydayPrograms = []everyday{
	{"keepalived", "VRRP", []string{"keepalived=10.0.0.100", "keepalived=fd00:10::100", setMulticast}},
	{"arping", "10.0.0.100", []string{"arping=10.0.0.100"}},
	{"avahi", "mDNS", []string{setMulticast}},
	{"ospf", "OSPF", []string{setMulticast}},
	{"corosync-udp", "corosync", []string{setMulticast}},
	{"iperf", "UDP", []string{setMulticast}},
	{"wakeonlan", "wake-on-LAN", []string{"spec.multicast: GroupsAndBroadcasts"}},
	{"ping", "ping", []string{setMulticast}},
	{"isis", "IS-IS", []string{setMulticast, grantNone}},
	{"pppoe", "PPPoE", []string{setMulticast, grantNone}},
	{name: "etherwake"}, {name: "corosync-knet"}, {name: "bgp"}, {name: "ospf-neighbors"}, {name: "nmap"}, {name: "arp-scan"},
}

// everydayHosts are the hosts that testdata/program expects.
var everydayHosts = [2]struct{ name, mac, v4, v6 string }{
	{"a", "02:00:00:00:00:0a", "10.0.0.10/24", "fd00:10::a/64"},
	{"b", "02:00:00:00:00:0b", "10.0.0.11/24", "fd00:10::b/64"},
}

func requireEverydayPrograms(t *testing.T) {
	t.Helper()
	testkit.SkipInCore(t, "bird, corosync and other daemons")
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "keepalived", "arping", "avahi-daemon", "bird", "corosync", "iperf", "wakeonlan", "etherwake", "nmap", "arp-scan", "tcpdump",
		"nft", "vtysh", "pppoe-server", "pppoe-discovery")
}

// programRun is a program that runs in both hosts.
type programRun struct {
	stop  func()
	ended [2]chan struct{}
	err   [2]error // read err only after the channel "ended" is closed
}

func startProgram(t *testing.T, name string, hosts [2]*testnet.NS) *programRun {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r := &programRun{}
	for i, ns := range hosts {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		testkit.Must(t, err)
		cmd := ns.Command(ctx, "testdata/program", name, everydayHosts[i].name)
		cmd.Stdout = log
		cmd.Stderr = log
		testkit.Must(t, cmd.Start(), log.Close())
		r.ended[i] = make(chan struct{})
		go func() {
			r.err[i] = cmd.Wait()
			close(r.ended[i])
		}()
		t.Cleanup(func() {
			<-r.ended[i]
			if text, _ := os.ReadFile(log.Name()); t.Failed() && r.err[1] != nil {
				t.Logf("%s in %s:\n%s", name, everydayHosts[i].name, kubelab.LastLines(string(text), 15))
			}
		})
	}
	r.stop = func() {
		cancel()
		<-r.ended[0]
		<-r.ended[1]
	}
	t.Cleanup(r.stop)
	return r
}

// works reports whether the program has exited successfully in host b. If so, works stops the program in host a. The
// test fails if the program has failed in host b or has exited in host a.
func (r *programRun) works(t *testing.T, name string) bool {
	t.Helper()
	select {
	case <-r.ended[1]:
		if r.err[1] != nil {
			t.Fatalf("%s has failed in b: %v", name, r.err[1])
		}
		r.stop()
		return true
	case <-r.ended[0]:
		t.Fatalf("%s has ended in a: %v", name, r.err[0])
	default:
	}
	return false
}

// awaitPrograms calls "works" repeatedly for each program, until "works" has returned true for all programs.
func awaitPrograms(t *testing.T, works func(i int) bool) {
	t.Helper()
	began, done := time.Now(), make([]bool, len(everydayPrograms))
	testkit.Eventually(t, "all programs to work", func() (err error) {
		for i, p := range everydayPrograms {
			if done[i] {
				continue
			}
			done[i] = works(i)
			if done[i] {
				t.Logf("%s works after %v", p.name, time.Since(began).Round(time.Second))
			} else {
				err = errors.Join(err, fmt.Errorf("%s does not work yet", p.name))
			}
		}
		return err
	})
}

// All programs work on a Linux bridge that snoops IGMP. It has no IPv6 address, so it sends no MLD query and floods the
// IPv6 groups. keepalived and OSPF run behind a firewall that drops their reports. This is the control experiment for
// TestEverydayProgramsWorkAfterFollowingTheEvents.
func TestEverydayProgramsWorkOnALinuxBridge(t *testing.T) {
	t.Parallel()
	requireEverydayPrograms(t)
	node := testnet.New(t, "bridges")
	var runs []*programRun
	for i, p := range everydayPrograms {
		node.IP(t, fmt.Sprintf("link add br%d type bridge mcast_query_response_interval 10", i))
		node.Sysctl(t, fmt.Sprintf("net.ipv6.conf.br%d.disable_ipv6", i), "1")
		node.IP(t, fmt.Sprintf("link set br%d up type bridge mcast_querier 1", i))
		var hosts [2]*testnet.NS
		for j, h := range everydayHosts {
			hosts[j] = testnet.New(t, h.name)
			port := fmt.Sprint(h.name, i)
			testnet.Veth(t, testnet.End{NS: node, Name: port}, testnet.End{NS: hosts[j], Name: "net1", MAC: h.mac, Addrs: []string{h.v4, h.v6}})
			node.IP(t, fmt.Sprintf("link set %s master br%d", port, i))
		}
		runs = append(runs, startProgram(t, p.name, hosts))
	}
	awaitPrograms(t, func(i int) bool { return runs[i].works(t, everydayPrograms[i].name) })
}

// deployment runs a program in two pods on two nodes. The pods and their Network are named after the program.
type deployment struct {
	everyday
	c    *kubelab.Cluster
	pods [2]*kubelab.Member
	run  *programRun

	generation int      // how often the pods were created
	addresses  []string // the value of the pods' annotation picot.dev/virtual-addresses
	applied    []string // the settings that Events recommended and the test has applied
}

// createPods replaces the pods, as Kubernetes does after a change of the pod template, and starts the program.
func (d *deployment) createPods() {
	if d.run != nil {
		d.run.stop()
		d.c.DetachAll(d.pods[:])
	}
	d.attachPods()
	d.run = startProgram(d.c.T, d.name, [2]*testnet.NS{d.pods[0].NS, d.pods[1].NS})
}

// attachPods creates the next generation of the pods.
func (d *deployment) attachPods() {
	c, t := d.c, d.c.T
	d.generation++
	annotation := ""
	if len(d.addresses) > 0 {
		annotation = fmt.Sprintf("picot.dev/virtual-addresses: %q", strings.Join(d.addresses, ", "))
	}
	for i, n := range []*lab.Node{c.N1, c.N2} {
		if old := d.pods[i]; old != nil {
			c.Server.Patch(t, kubelab.PodsPath+old.PodName+"/status", `{"status": {"phase": "Succeeded"}}`)
			c.Server.Delete(t, kubelab.PodsPath+old.PodName)
		}
		h, r := everydayHosts[i], c.Runtime(n)
		d.pods[i] = &kubelab.Member{Runtime: r, List: r.Config("1.1.0", fmt.Sprintf(`"network": %q`, d.name)),
			Sandbox: r.NewSandbox(fmt.Sprint(d.name, "-", h.name, d.generation), annotation)}
		d.pods[i].Conf.CapabilityArgs = map[string]any{"mac": h.mac, "ips": []string{h.v4, h.v6}}
	}
	c.AttachAll(d.pods[:])
	c.SetRunning(d.pods[0].PodName, d.pods[1].PodName)
}

// These expressions match the fixes that an Event can recommend. The first capture group is the setting to apply.
var (
	multicastRemedy = regexp.MustCompile(`set (spec\.multicast: \w+) in Network`)
	grantRemedy     = regexp.MustCompile(`put (\{[^}]*\}) first in spec\.grants of Network`)
	addressRemedy   = regexp.MustCompile(`picot\.dev/virtual-addresses: ([\w-]+=[0-9a-f.:]*[0-9a-f])`)
)

// follow applies the fix that an Event recommends, unless the test has already applied that fix.
func (d *deployment) follow(e corev1.Event) {
	c, t := d.c, d.c.T
	isNew := func(remedy *regexp.Regexp) (string, bool) {
		m := remedy.FindStringSubmatch(e.Message)
		if m == nil || slices.Contains(d.applied, m[1]) {
			return "", false
		}
		t.Logf("%s: %s %s: %s", e.InvolvedObject.Name, e.Type, e.Reason, e.Message)
		d.applied = append(d.applied, m[1])
		return m[1], true
	}
	network := "/apis/picot.dev/v1alpha1/networks/" + d.name
	if setting, ok := isNew(multicastRemedy); ok {
		_, mode, _ := strings.Cut(setting, ": ")
		c.Server.Patch(t, network, `{"spec": {"multicast": "`+mode+`"}}`)
	}
	if grant, ok := isNew(grantRemedy); ok {
		text, err := yaml.YAMLToJSON([]byte(grant))
		testkit.Must(t, err)
		c.Server.Patch(t, network, `{"spec": {"grants": [`+string(text)+`]}}`)
	}
	if address, ok := isNew(addressRemedy); ok {
		d.addresses = append(d.addresses, address)
	}
}

// owns reports whether an Event is about one of the deployment's current or earlier pods.
func (d *deployment) owns(e corev1.Event) bool {
	name := e.InvolvedObject.Name
	return e.InvolvedObject.Kind == "Pod" && name[:strings.LastIndex(name, "-")] == d.name
}

// check compares all Events of the deployment with the expected ones.
func (d *deployment) check(events []corev1.Event) {
	t := d.c.T
	slices.Sort(d.applied)
	if !slices.Equal(d.applied, d.needs) {
		t.Errorf("%s works with the settings %q, want %q", d.name, d.applied, d.needs)
	}
	wantType, named := corev1.EventTypeWarning, d.protocol == ""
	if d.protocol == "mDNS" {
		wantType = corev1.EventTypeNormal
	}
	for _, e := range events {
		if !d.owns(e) || e.Reason == "FailedOver" { // either pod may be the first to hold a virtual address
			continue
		}
		named = named || strings.Contains(e.Message, d.protocol)
		hasRemedy := slices.ContainsFunc([]*regexp.Regexp{multicastRemedy, grantRemedy, addressRemedy}, func(r *regexp.Regexp) bool { return r.MatchString(e.Message) })
		if !hasRemedy || e.Type != wantType || e.Count > 1 {
			t.Errorf("%s has an unwanted Event, %d times: %s %s: %s", e.InvolvedObject.Name, e.Count, e.Type, e.Reason, e.Message)
		}
	}
	if !named {
		t.Errorf("no Event of %s names %s", d.name, d.protocol)
	}
}

// The Events of a pod are enough to make common network programs work. Each program starts in a Network with default
// settings, and the test applies only the fixes that the Events recommend.
func TestEverydayProgramsWorkAfterFollowingTheEvents(t *testing.T) {
	t.Parallel()
	requireEverydayPrograms(t)
	c := kubelab.New(t)
	for i, p := range everydayPrograms {
		testkit.Must(t, c.AddNetwork(p.name, 100+i, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	}
	c.StartAgents(0)
	var all []*deployment
	for _, p := range everydayPrograms {
		d := &deployment{everyday: p, c: c}
		d.createPods()
		all = append(all, d)
	}
	var events corev1.EventList
	var read time.Time
	awaitPrograms(t, func(i int) bool {
		if time.Since(read) > time.Second {
			events, read = corev1.EventList{}, time.Now()
			c.Read("/api/v1/namespaces/default/events", &events)
		}
		d := all[i]
		if d.run.works(t, d.name) {
			return true
		}
		before := len(d.addresses)
		for _, e := range events.Items {
			if d.owns(e) {
				d.follow(e)
			}
		}
		if len(d.addresses) > before {
			d.createPods()
		}
		return false
	})
	for _, d := range all {
		d.check(events.Items)
	}
}

// Routers that start while the API server is unreachable find each other.
func TestRoutersFindEachOtherWithoutTheAPIServer(t *testing.T) {
	t.Parallel()
	requireEverydayPrograms(t)
	c := newGroupCluster(t)
	d := &deployment{name: "red", c: c}
	d.attachPods()
	pings(c, d.pods[0].Sandbox, "10.0.0.11")
	c.Proxies.Cut()
	run := startProgram(t, "ospf", [2]*testnet.NS{d.pods[0].NS, d.pods[1].NS})
	testkit.Eventually(t, "OSPF to work", func() error {
		if !run.works(t, "ospf") {
			return errors.New("b has no routes from a")
		}
		return nil
	})
	c.Proxies.Restore()
}
