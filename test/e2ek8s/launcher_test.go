// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	current "github.com/containernetworking/cni/pkg/types/100"
	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// launcherPod simulates a virt-launcher pod, in which KubeVirt runs a guest.
type launcherPod struct {
	*kubelab.Member
	result *current.Result
	tap    string   // the device that the hypervisor opens
	file   *os.File // the open tap, while the guest runs
	guest  *kubelab.Sandbox
	pause  func() // stops the guest
}

// addLauncher attaches a running launcher pod to the Network red. "instance" is the Pod metadata that StartVM returns.
func addLauncher(c *kubelab.Cluster, n *lab.Node, name, instance, deviceType string) *launcherPod {
	c.T.Helper()
	r := c.Runtime(n)
	p := &launcherPod{tap: "net1", Member: &kubelab.Member{Runtime: r, Sandbox: r.NewSandbox(name, ""),
		List: r.Config("1.1.0", fmt.Sprintf(`"network": "red", "deviceType": %q`, deviceType))}}
	c.Server.Patch(c.T, kubelab.PodsPath+name, instance)
	var err error
	p.result, err = p.Add(p.List, p.Sandbox)
	testkit.Must(c.T, err)
	c.SetRunning(name)
	return p
}

// attachWithRetries attaches a pod as a kubelet would, and returns the result of ADD.
// It is for an agent whose watches may still be behind.
func attachWithRetries(m *kubelab.Member) *current.Result {
	t := m.Cluster.T
	t.Helper()
	m.Cluster.AttachWithin([]*kubelab.Member{m}, testkit.Patience)
	cached, err := m.CNI.GetNetworkListCachedResult(m.List, m.Conf)
	if cached == nil || err != nil {
		t.Fatalf("%s has no result of ADD: %v", m.PodName, err)
	}
	result, err := current.NewResultFromResult(cached)
	testkit.Must(t, err)
	return result
}

func (p *launcherPod) mac() string { return p.result.Interfaces[1].Mac }

// bindBridge moves the pod's interface into a bridge with a tap, as KubeVirt's bindings "bridge" and "managedTap" do
// after CNI ADD. KubeVirt also creates a dummy device with the interface's old name; the test uses an empty bridge for
// that.
func (p *launcherPod) bindBridge(t *testing.T) {
	t.Helper()
	for _, command := range []string{
		"link add k6t address 02:11:11:11:11:11 up type bridge", "link set net1 down", "address flush dev net1",
		"link set net1 name net1-nic address 02:11:11:11:11:11", "link set net1-nic master k6t up",
		"tuntap add tap1 mode tap vnet_hdr", "link set tap1 master k6t up", "link add net1 address " + p.mac() + " type bridge",
	} {
		p.IP(t, command)
	}
	if addresses := kubelab.AddressesOf(p.result); len(addresses) > 0 {
		p.IP(t, "address add "+addresses[0]+" dev net1")
	}
	p.tap = "tap1"
}

// resume starts the guest in this pod. The guest does not announce its MAC or its addresses.
func (p *launcherPod) resume(t *testing.T) {
	t.Helper()
	p.file = openTap(t, p.Do, p.tap, 0)
	p.guest, p.pause = boot(t, p.file, p.result)
}

// announce repeats the RARP frame that QEMU sends after a migration, until the MAC is bound to the pod's endpoint.
func (p *launcherPod) announce(t *testing.T) {
	t.Helper()
	mac, err := net.ParseMAC(p.mac())
	testkit.Must(t, err)
	const virtioHeader = 10
	frame := append(make([]byte, virtioHeader), kubelab.Host{MAC: mac}.RARP(t)...)
	p.Cluster.Eventually("the MAC to move to "+p.PodName, func() error {
		if _, err := p.file.Write(frame); err != nil {
			return err
		}
		return p.owns(p.mac())
	})
}

// owns returns an error unless key, a MAC or an IP address, is bound to the pod's endpoint.
func (p *launcherPod) owns(key string) error {
	_, fdb, neighbors := p.Cluster.Lists()
	want := p.PodName + "." + p.Conf.IfName
	for _, b := range fdb {
		if s := b.Status; string(b.Spec.MAC) == key && s.Endpoint != nil && s.Endpoint.Name == want {
			return nil
		}
	}
	for _, b := range neighbors {
		if s := b.Status; string(b.Spec.IP) == key && s.Endpoint != nil && s.Endpoint.Name == want {
			return nil
		}
	}
	return fmt.Errorf("%s is not bound to %s: %+v", key, want, p.Cluster.Stored())
}

// serves checks that the peers reach the guest in this pod at its IPv4 and its IPv6 address.
func (p *launcherPod) serves(peers []*kubelab.Member) {
	p.Cluster.T.Helper()
	for _, ip := range p.result.IPs {
		for _, peer := range peers {
			pings(p.Cluster, peer.Sandbox, ip.Address.IP.String())
		}
	}
}

// wantNoAlarm fails the test if a pod or an endpoint has a warning Event or a reported problem. It also fails the test
// if a port has dropped a frame with a spoofed MAC. It ignores the Events that have one of the expected reasons.
func wantNoAlarm(c *kubelab.Cluster, expected ...finding.Code) {
	c.T.Helper()
	var events corev1.EventList
	c.Read("/api/v1/namespaces/default/events?fieldSelector=type=Warning", &events)
	for _, e := range events.Items {
		if slices.Contains(expected, finding.Code(e.Reason)) {
			continue
		}
		if kind := e.InvolvedObject.Kind; kind == "Pod" || kind == "NetworkEndpoint" {
			c.T.Errorf("Event of %s: %s: %s", e.InvolvedObject.Name, e.Reason, e.Message)
		}
	}
	for _, n := range c.Nodes() {
		s, err := n.Status(testkit.Context(c.T))
		testkit.Must(c.T, err)
		if slices.ContainsFunc(s.Findings.AtLeast(finding.Workload).Strings(), func(p string) bool { return strings.Contains(p, "default/") }) {
			c.T.Errorf("problems of %s: %q", n.Name, s.Findings.AtLeast(finding.Workload).Strings())
		}
		for _, p := range s.Ports {
			if count := p.Drops["spoofed_mac"]; count > 0 {
				c.T.Errorf("%d frames of %s count as spoofed", count, p.Endpoint)
			}
		}
	}
}

// When a KubeVirt VM migrates, its traffic moves to the new launcher pod without any manual change to picot's objects.
func TestLaunchersMigrateTheirGuest(t *testing.T) {
	t.Parallel()
	c := kubelab.NewWith(t, apitest.Options{})
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: MAC\nallocation: {exclude: [10.0.0.200/32]}"))
	c.Server.InstallKubeVirt(t)
	c.Server.CreateVM(t, "vm")
	instance := c.Server.StartVM(t, "vm")
	c.StartAgents(0)
	peers := newMembers(c, 2)
	c.AttachAll(peers)
	source := addLauncher(c, c.N1, "source", instance, "veth")
	source.bindBridge(t)
	source.resume(t)
	source.serves(peers)
	peer, err := c.Endpoint("p1.net1")
	testkit.Must(t, err)
	peerAddress := string(peer.Spec.Addresses[0])

	t.Log("a cancelled migration: ADD works while the source's agent is down, and the traffic stays at the source")
	testkit.Must(t, c.N1.Kill())
	target := addLauncher(c, c.N2, "cancelled", instance, "veth")
	testkit.Must(t, c.N1.Start(testkit.Context(t)))
	if target.mac() != source.mac() || !slices.Equal(kubelab.AddressesOf(target.result), kubelab.AddressesOf(source.result)) {
		t.Fatalf("the target got %v, and the source has %v", target.result, source.result)
	}
	// This ping fails, because the reply still goes to the migration's source pod.
	_, _ = target.Try("ping", "-c", "1", "-W", "0.1", peerAddress)
	testkit.Must(t, c.N1.WaitReady(testkit.Context(t), 2))
	source.serves(peers)
	wantReason(c, "cancelled.net1", "Standby")
	c.DetachAll([]*kubelab.Member{target.Member})
	c.WantGone("cancelled.net1")
	testkit.Must(t, source.owns(source.mac()))

	t.Log("a migration fails after the traffic has moved to the target")
	target = addLauncher(c, c.N2, "failed", instance, "tap")
	target.resume(t)
	target.announce(t)
	wantReason(c, "source.net1", "Migrated")
	target.pause()
	c.Server.Patch(t, kubelab.PodsPath+"failed/status", `{"status": {"phase": "Failed"}}`)
	wantReason(c, "source.net1", "Programmed")
	source.serves(peers)
	c.DetachAll([]*kubelab.Member{target.Member})

	t.Log("the guest migrates to node2 and back, with a learned address, while the earlier pods still have their endpoints")
	source.guest.Addr(t, "eth0", "10.0.0.200/24")
	c.Eventually("the guest's second address to be learned", func() error {
		_, _ = source.guest.Try("ping", "-c", "1", "-W", "0.1", "-I", "10.0.0.200", peerAddress)
		return source.owns("10.0.0.200")
	})
	var earlier []*kubelab.Member
	for i, n := range []*lab.Node{c.N2, c.N1} {
		target = addLauncher(c, n, fmt.Sprint("target", i), instance, "veth")
		target.bindBridge(t)
		source.pause()
		target.resume(t)
		wantOnlyReady(c, source.PodName+".net1", target.PodName+".net1") // the source stays Ready until the guest announces itself
		target.announce(t)
		target.serves(peers)
		wantOnlyReady(c, target.PodName+".net1", source.PodName+".net1")
		wantReason(c, source.PodName+".net1", "Migrated")
		c.Eventually("the learned address to follow", func() error { return target.owns("10.0.0.200") })
		waitLearnedColumn(c, target.PodName+".net1", netip.MustParseAddr("10.0.0.200"))
		waitLearnedColumn(c, source.PodName+".net1")
		testkit.Must(t, source.Connected(source.List, source.Sandbox), target.Connected(target.List, target.Sandbox))
		earlier, source = append(earlier, source.Member), target
	}
	wantNoAlarm(c)
	c.DetachAll(earlier)
	for _, m := range earlier {
		c.WantGone(m.PodName + ".net1")
		if out := m.IP(t, "link show type veth"); out != "" {
			t.Errorf("DEL left a veth in %s: %s", m.PodName, out)
		}
	}
	source.serves(peers)

	t.Log("the target's agent misses the announcement")
	target = addLauncher(c, c.N2, "last", instance, "tap")
	testkit.Must(t, c.N2.Stop(testkit.Context(t)))
	source.pause()
	target.resume(t)
	testkit.Must(t, c.N2.Start(testkit.Context(t)))
	pings(c, target.guest, peerAddress)
	target.serves(peers)
}

// An interface is added to a running sandbox and removed again, and the pod's other interface is not touched.
func TestCNIHotPlug(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	testkit.Must(t, c.AddNetwork("blue", 101, []string{"10.0.1.0/24"}, ""))
	c.StartAgents(0)
	_, reached := attachPeer(c)
	first := startPod(c, c.N1, "a", "")
	conf := *first.Conf
	conf.IfName = "net2"
	second := &kubelab.Member{Runtime: first.Runtime, List: first.Runtime.Config("1.1.0", `"network": "blue"`), Sandbox: &kubelab.Sandbox{NS: first.NS, Conf: &conf, PodName: "a"}}
	wantListed := func(want ...string) {
		t.Helper()
		c.Eventually("the annotation "+kubelab.NetworkStatus, func() error {
			text := getPod(c, "a").Annotations[kubelab.NetworkStatus]
			for _, name := range []string{"net1", "net2"} {
				if strings.Contains(text, name) != slices.Contains(want, name) {
					return fmt.Errorf("%s, want the interfaces %q", text, want)
				}
			}
			return nil
		})
	}
	for _, unplug := range []func() error{
		func() error { return second.Del(second.List, second.Sandbox) },
		// Use a new simulated container runtime with an empty cache. Otherwise the GC function of libcni would itself
		// call CNI DEL for the cached interface.
		func() error { return c.Runtime(c.N1).GC(second.List, first.Sandbox) },
	} {
		c.AttachAll([]*kubelab.Member{second})
		wantListed("net1", "net2")
		testkit.Must(t, second.Configured(second.List, second.Sandbox), unplug())
		c.WantGone("a.net2")
		wantListed("net1")
		testkit.Must(t, first.Configured(first.List, first.Sandbox))
	}
	reached(first.Sandbox)
	c.DetachAll([]*kubelab.Member{first})
	wantListed()
}
