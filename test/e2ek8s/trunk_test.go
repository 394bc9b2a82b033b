// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containernetworking/cni/pkg/types"
	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab/kubelab"
)

// trunkNetworks has the Network of each VLAN in these tests. VLAN 0 is the untagged one.
var trunkNetworks = map[int]string{0: "red", 20: "blue", 30: "green"}

// newTrunkCluster returns a cluster with these Networks. Pods may not choose their MAC in blue.
func newTrunkCluster(t *testing.T) *kubelab.Cluster {
	c := kubelab.NewWith(t, apitest.Options{}, "--max-ports=256") // as shipped; the lab has fewer
	c.AddRed()
	testkit.Must(t,
		c.AddNetwork("blue", 101, []string{"10.1.0.0/24", "fd00:11::/64"}, "grants: [{namespaces: [default], chooseMAC: false}]"),
		c.AddNetwork("green", 102, []string{"10.2.0.0/24", "fd00:12::/64"}, ""))
	c.Server.InstallKubeVirt(t)
	c.StartAgents(0)
	return c
}

// trunkIn returns an interface of a pod that is untagged in red, and has VLANs of trunkNetworks. It is not attached yet.
func trunkIn(pod *kubelab.Member, ifname, deviceType string, vlans ...int) *kubelab.Member {
	var entries []string
	for _, id := range vlans {
		entries = append(entries, fmt.Sprintf(`{"vlan": %d, "network": %q}`, id, trunkNetworks[id]))
	}
	m := pod.In("red", ifname, deviceType)
	m.List = m.Config("1.1.0", fmt.Sprintf(`"network": "red", "deviceType": %q, "trunk": [%s]`, deviceType, strings.Join(entries, ",")))
	return m
}

func endpointOfVLAN(m *kubelab.Member, vlan int) string {
	if vlan == 0 {
		return m.PodName + "." + m.Conf.IfName
	}
	return m.PodName + "." + cniapi.VLANInterface(m.Conf.IfName, vlan)
}

func identityIn(m *kubelab.Member, vlan int) identity {
	m.Cluster.T.Helper()
	e, err := m.Cluster.Endpoint(endpointOfVLAN(m, vlan))
	testkit.Must(m.Cluster.T, err)
	return identity{string(e.Spec.MAC), string(e.Spec.Addresses[0]), string(e.Spec.Addresses[len(e.Spec.Addresses)-1])}
}

func (id identity) host() kubelab.Host {
	return kubelab.Host{MAC: kubelab.ParsedMAC(id.mac), V4: netip.MustParseAddr(id.v4), V6: netip.MustParseAddr(id.v6)}
}

func withTag(frame []byte, vlan int) []byte {
	if vlan == 0 {
		return frame
	}
	return slices.Concat(frame[:12], []byte{0x81, 0, byte(vlan >> 8), byte(vlan)}, frame[12:])
}

// station sends raw frames, because the kernel may lack VLAN devices. It records the UDP datagrams that it receives.
type station struct {
	*wire
	heard sync.Map // the keys are such as "10.0.0.5 in VLAN 20"
}

func newStation(c *kubelab.Cluster, at *kubelab.Sandbox, device string) *station {
	s := &station{wire: newWireAt(c, at.Do, device)}
	s.onFrame(func(frame []byte) {
		p := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Default)
		if p.Layer(layers.LayerTypeUDP) == nil {
			return
		}
		vlan := 0
		if tag, ok := p.Layer(layers.LayerTypeDot1Q).(*layers.Dot1Q); ok {
			vlan = int(tag.VLANIdentifier)
		}
		s.heard.Store(fmt.Sprint(p.NetworkLayer().NetworkFlow().Src(), " in VLAN ", vlan), true)
	})
	return s
}

func (s *station) hasHeard(from identity, vlan int) bool {
	_, ok := s.heard.Load(fmt.Sprint(from.v4, " in VLAN ", vlan))
	return ok
}

func (s *station) sendUDP(from, to identity, vlan int) {
	s.send(withTag(from.host().UDP(s.t, to.mac, to.host().V4), vlan))
}

// trunkPeer is an ordinary pod in the Network of one VLAN.
type trunkPeer struct {
	*station
	id identity
}

func newTrunkPeers(c *kubelab.Cluster) map[int]trunkPeer {
	peers := map[int]trunkPeer{}
	for vlan, network := range trunkNetworks {
		m := ownedPod(c, c.N2, network, "{}").In(network, "net1", "veth")
		id := identityOf(c, m)
		peers[vlan] = trunkPeer{newStation(c, m.Sandbox, "net1"), id}
	}
	return peers
}

// wantTraffic checks that the workload of a trunk and a peer reach each other in a VLAN. The peer sends first, so the
// workload's frames cannot be the reason that picot finds it.
func wantTraffic(trunk *kubelab.Member, workload *station, peer trunkPeer, vlan int) {
	c := trunk.Cluster
	c.T.Helper()
	id := identityIn(trunk, vlan)
	peer.heard.Clear()
	testkit.Until(c.T, fmt.Sprint("a frame for the trunk in VLAN ", vlan), func() bool {
		peer.sendUDP(peer.id, id, 0)
		return workload.hasHeard(peer.id, vlan)
	})
	testkit.Until(c.T, fmt.Sprint("a frame of the trunk in VLAN ", vlan), func() bool {
		workload.sendUDP(id, peer.id, vlan)
		return peer.hasHeard(id, 0)
	})
}

// wantNothingOf checks that a pod has no endpoint and no device.
func wantNothingOf(m *kubelab.Member) {
	c := m.Cluster
	c.T.Helper()
	c.Eventually("the endpoints of "+m.PodName+" to be gone", func() error {
		endpoints, _, _ := c.Lists()
		for _, e := range endpoints {
			if strings.HasPrefix(e.Name, m.PodName+".") {
				return fmt.Errorf("%s exists", e.Name)
			}
		}
		return nil
	})
	if links := m.IP(c.T, "link show type veth") + m.IP(c.T, "link show type tun"); links != "" {
		c.T.Errorf("%s still has devices: %s", m.PodName, links)
	}
}

func TestTrunkOfAPod(t *testing.T) {
	t.Parallel()
	c := newTrunkCluster(t)
	peers := newTrunkPeers(c)
	m := trunkIn(ownedPod(c, c.N1, "fw", "{}"), "net1", "veth", 20)
	m.Conf.CapabilityArgs = map[string]any{"bandwidth": map[string]int{"egressRate": 10_000_000}}
	c.AttachAll([]*kubelab.Member{m})
	c.SetRunning("fw")
	pod := newStation(c, m.Sandbox, "net1")
	pings(c, m.Sandbox, peers[0].id.v4)
	wantTraffic(m, pod, peers[20], 20)
	wantNoAlarm(c)

	t.Log("each VLAN has the card's rate limit")
	e, err := c.Endpoint(endpointOfVLAN(m, 20))
	testkit.Must(t, err)
	if b := e.Spec.RequestedBandwidth; b == nil || b.Egress == "" {
		t.Errorf("the VLAN has the limits %+v", b)
	}

	t.Log("a pod that removes the programs reaches no further Network")
	m.Exec(t, "tc", "qdisc", "del", "dev", "net1", "clsact")
	m.Exec(t, "tc", "qdisc", "del", "dev", e.Spec.Interface, "clsact")
	id := identityIn(m, 0)
	for _, vlan := range []int{20, 30} {
		peers[vlan].heard.Clear()
		pod.sendUDP(id, peers[vlan].id, vlan)
		pod.sendUDP(id, peers[vlan].id, 0)
	}
	wantTraffic(m, pod, peers[0], 0) // these frames follow the others
	for _, vlan := range []int{20, 30} {
		if peers[vlan].hasHeard(id, 0) || peers[vlan].hasHeard(id, vlan) {
			t.Errorf("the pod's untagged port has reached Network %s", trunkNetworks[vlan])
		}
	}

	c.StopPod(m)
	wantNothingOf(m)
}

func TestWrongTrunkLeavesNothing(t *testing.T) {
	t.Parallel()
	c := newTrunkCluster(t)
	testkit.Must(t, c.AddNetwork("jumbo", 103, []string{"10.3.0.0/24"}, "mtu: 1600"))
	c.Server.Apply(t, `{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: closed},
spec: {prefixes: [10.4.0.0/24], namespaceSelector: {matchLabels: {team: other}}}}`)
	trunk := func(network string) string {
		return fmt.Sprintf(`"network": "red", "trunk": [{"vlan": 30, "network": "green"}, {"vlan": 20, "network": %q}]`, network)
	}
	for i, x := range []struct{ fields, mac, remedy string }{
		{fields: `"network": "red", "trunk": [20]`, remedy: "write it like"},
		{fields: `"trunk": [{"vlan": 20, "network": "blue"}]`, remedy: "network"},
		{fields: trunk("blue") + `, "device": "eth7"`, remedy: "remove trunk"},
		{fields: trunk("green"), remedy: "keep one"},
		{fields: trunk("typo"), remedy: "typo"},
		{fields: trunk("closed"), remedy: "namespaceSelector"},
		{fields: trunk("jumbo"), remedy: "raise spec.mtu"},
		{fields: trunk("blue"), mac: "02:00:00:00:00:77", remedy: "chooseMAC"},
	} {
		m := ownedPod(c, c.N1, fmt.Sprint("p", i), "{}").Asking(x.mac)
		m.List = m.Config("1.1.0", x.fields)
		c.Eventually("the remedy "+x.remedy, func() error { // the agent may not know a Network yet
			_, err := m.Add(m.List, m.Sandbox)
			if err == nil {
				t.Fatalf("%s was accepted", x.fields)
			}
			if !strings.Contains(err.Error(), x.remedy) {
				return err
			}
			t.Log(err)
			return nil
		})
		wantNothingOf(m)
		testkit.Must(t, m.Del(m.List, m.Sandbox))
	}
}

func TestTrunksAndCardsMixInAnyOrder(t *testing.T) {
	t.Parallel()
	c := newTrunkCluster(t)
	var entries []string
	for i := range cniapi.MaxVLANs {
		name := fmt.Sprint("n", i)
		testkit.Must(t, c.AddNetwork(name, 200+i, []string{fmt.Sprintf("10.100.%d.0/24", i)}, ""))
		entries = append(entries, fmt.Sprintf(`{"vlan": %d, "network": %q}`, 100+i, name))
	}
	c.Server.CreateVM(t, "db")
	for i, order := range [][]string{{"net1", "net2", "net3", "net4"}, {"net4", "net3", "net2", "net1"}} {
		instance := c.Server.StartVM(t, "db")
		setInterfaces(c, "db", "a=full", "b=trunk", "c=trunk", "d=blue")
		pod := ownedPod(c, c.N1, fmt.Sprint("vm", i), instance)
		cards := map[string]*kubelab.Member{
			"net1": pod.In("green", "net1", "tap"),
			"net2": trunkIn(pod, "net2", "tap", 20, 30),
			"net3": trunkIn(pod, "net3", "tap", 20),
			"net4": pod.In("blue", "net4", "tap"),
		}
		cards["net1"].List = pod.Config("1.1.0", `"network": "green", "deviceType": "tap", "trunk": [`+strings.Join(entries, ",")+`]`)
		for _, name := range order {
			c.AttachWithin([]*kubelab.Member{cards[name]}, testkit.Patience)
			t.Logf("ADD of %s took %v", name, cards[name].Took)
		}
		inBlue := map[identity]bool{identityIn(cards["net2"], 20): true, identityIn(cards["net3"], 20): true, identityIn(cards["net4"], 0): true}
		if len(inBlue) != 3 {
			t.Errorf("three interfaces have only these identities in blue: %v", inBlue)
		}
		for _, m := range cards {
			testkit.Must(t, m.Connected(m.List, m.Sandbox))
		}
		for _, m := range cards {
			c.StopPod(m)
		}
		wantNothingOf(pod)
		c.Server.Delete(t, apitest.Instances+"db")
	}
}

// trunkGuest attaches a tap with VLANs to a VM's pod, and starts a guest on it.
func trunkGuest(pod *kubelab.Member, ifname string, vlans ...int) (*launcherPod, *station) {
	c := pod.Cluster
	c.T.Helper()
	p := &launcherPod{Member: trunkIn(pod, ifname, "tap", vlans...), tap: ifname}
	p.result = attachWithRetries(p.Member)
	c.SetRunning(p.PodName)
	p.resume(c.T)
	return p, newStation(c, p.guest, "eth0")
}

func TestVMKeepsItsAddressesInATrunk(t *testing.T) {
	t.Parallel()
	c := newTrunkCluster(t)
	peers := newTrunkPeers(c)
	c.Server.CreateVM(t, "db")

	t.Log("the VM begins with a card in red and one in blue")
	pod := ownedPod(c, c.N1, "cards", c.Server.StartVM(t, "db"))
	setInterfaces(c, "db", "lan=red", "a=blue")
	red := addCard(c, pod, "red", ifLAN)
	blue := addCard(c, pod, "blue", ifA)
	c.StopPod(red.Member)
	c.StopPod(blue.Member)
	want := map[int]identity{0: red.id, 20: {red.id.mac, blue.id.v4, blue.id.v6}}
	wantVLANs := func(p *launcherPod, guest *station, vlans ...int) {
		t.Helper()
		for _, vlan := range vlans {
			if got := identityIn(p.Member, vlan); got != want[vlan] {
				t.Errorf("%s has %v in VLAN %d, want %v", p.PodName, got, vlan, want[vlan])
			}
			wantTraffic(p.Member, guest, peers[vlan], vlan)
		}
	}

	t.Log("one trunk replaces both")
	instance := restartVM(c, "db")
	setInterfaces(c, "db", "lan=trunk")
	source, guest := trunkGuest(ownedPod(c, c.N1, "source", instance), ifLAN, 20)
	wantVLANs(source, guest, 0, 20)

	t.Log("the target of a migration has a further VLAN, and the untagged announcement moves all")
	target, guest := trunkGuest(ownedPod(c, c.N2, "target", instance), ifLAN, 20, 30)
	want[30] = identityIn(target.Member, 30)
	source.pause()
	target.announce(t)
	wantVLANs(target, guest, 0, 20, 30)
	wantNoAlarm(c)
	c.StopPod(source.Member)
	wantNothingOf(source.Member)

	t.Log("a restart")
	c.StopPod(target.Member)
	wantNothingOf(target.Member)
	instance = restartVM(c, "db")
	setInterfaces(c, "db", "lan=trunk")
	restarted, guest := trunkGuest(ownedPod(c, c.N1, "restarted", instance), ifLAN, 20, 30)
	wantVLANs(restarted, guest, 0, 20, 30)

	t.Log("the VM gets an Event if a changed MTU would keep it from starting")
	c.Server.Patch(t, "/apis/picot.dev/v1alpha1/networks/green", `{"spec": {"mtu": 1600}}`)
	(&askingVM{c: c, name: "db"}).wantEvents("raise spec.mtu")

	t.Log("a VLAN does not give a VM the MAC of its choice")
	c.Server.CreateVM(t, "other")
	other := trunkIn(ownedPod(c, c.N1, "other", c.Server.StartVM(t, "other")), ifLAN, "tap", 20)
	wantRefused(c, other.Asking("02:00:00:00:00:77"), types.ErrTryAgainLater, "chooseMAC")
}
