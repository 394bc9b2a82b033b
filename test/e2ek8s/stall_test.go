// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// These tests migrate a VM while the API server stalls. They check that it has not confirmed the move, and compare no times.

const (
	nestedMAC = "02:00:00:00:02:00"
	nestedV4  = "10.0.0.200"
	nestedV6  = "fd00:10::200"
)

// addNestedHost gives the guest a host with its own MAC, as a container with macvlan is, and waits until picot has learned it.
func (l *stallLab) addNestedHost() {
	l.guest.Exec(l.T, "sh", "-ec", `sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.rp_filter=0
ip link add inner link eth0 address `+nestedMAC+` up type macvlan
ip address add `+nestedV4+`/32 dev inner; ip address add `+nestedV6+`/128 dev inner nodad
ip route add 10.0.0.0/24 dev inner table 9; ip rule add from `+nestedV4+` table 9
ip -6 route add fd00:10::/64 dev inner table 9; ip -6 rule add from `+nestedV6+` table 9`)
	l.reachNestedHost()
	l.Eventually("the nested host to be learned", func() error { return l.source.owns(nestedMAC) })
}

func (l *stallLab) reachNestedHost() {
	l.T.Helper()
	for _, peer := range l.peers {
		pings(l.Cluster, peer.Sandbox, nestedV4)
		pings(l.Cluster, peer.Sandbox, nestedV6)
	}
}

// connectPeers opens a TCP connection from each peer to the guest. The returned function exchanges data on all of them.
func (l *stallLab) connectPeers() (exchange func()) {
	t := l.T
	address := l.source.result.IPs[0].Address.IP.String() + ":7"
	var listener net.Listener
	l.guest.Run(t, func() {
		var err error
		listener, err = net.Listen("tcp", address)
		testkit.Must(t, err)
	})
	defer listener.Close()
	var pairs [][2]net.Conn
	for _, peer := range l.peers {
		var client net.Conn
		testkit.Must(t, peer.Do(func() (err error) {
			client, err = net.DialTimeout("tcp", address, testkit.Patience)
			return err
		}))
		server, err := listener.Accept()
		testkit.Must(t, err)
		t.Cleanup(func() { _, _ = client.Close(), server.Close() })
		pairs = append(pairs, [2]net.Conn{server, client}, [2]net.Conn{client, server})
	}
	return func() {
		t.Helper()
		for _, pair := range pairs {
			_, err := pair[0].Write([]byte("ping"))
			testkit.Must(t, err, pair[1].SetReadDeadline(time.Now().Add(testkit.Patience)))
			_, err = io.ReadFull(pair[1], make([]byte, len("ping")))
			testkit.Must(t, err)
		}
	}
}

// The guest migrates while the API server is paused, or cut off from the target node or from the third node. For 35 s,
// it must then stay reachable from every node, and its TCP connections must continue.
func TestMigrationDoesNotWaitForTheAPIServer(t *testing.T) {
	t.Parallel()
	// Each function begins a stall, and returns the nodes that cannot learn of the move from the API server.
	for name, stall := range map[string]func(*stallLab) (unaware []*lab.Node, end func()){
		"the server is paused":      func(l *stallLab) ([]*lab.Node, func()) { return l.Nodes(), l.pauseServer() },
		"the target is cut off":     func(l *stallLab) ([]*lab.Node, func()) { return l.Nodes(), l.cutOff(l.N2) },
		"the third node is cut off": func(l *stallLab) ([]*lab.Node, func()) { return []*lab.Node{l.n3}, l.cutOff(l.n3) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newStallLab(t, model.UDP)
			testkit.Must(t, l.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, `portSecurity: None
allocation: {exclude: [10.0.0.200/32]}
isolation:
  deny:
  - from: [{namespaceSelector: {}, podSelector: {matchLabels: {kubevirt.io: virt-launcher}}}]
    to: [{namespaceSelector: {}, podSelector: {matchLabels: {app: denied}}}]`))
			l.Server.InstallPolicies(t)
			// The guest's replies pass the peers' policy only as part of their connections.
			l.AddPolicy("vm", "podSelector: {matchLabels: {kubevirt.io: virt-launcher}}, ingress: [{from: [{"+kubelab.OfApp("peer")+"}]}]")
			l.AddPolicy("peers", kubelab.OfApp("peer")+", policyTypes: [Ingress]")
			l.begin()
			l.addNestedHost()
			exchange := l.connectPeers()
			denied := l.NewLabelledPod(l.n3, "denied", 99, `"app": "denied"`).Attach()
			atDenied := newStation(l.Cluster, denied.Sandbox, "net1")
			target := l.launcher(l.N2)
			vm := identityIn(target.Member, 0)

			unaware, end := stall(l)
			l.migrate(target)
			// The long run lasts until the nodes report the move.
			for over := time.Now().Add(testkit.Size(5*time.Second, 35*time.Second)); ; time.Sleep(time.Second) {
				l.guest.Exec(t, "sh", "-c", "ip neigh replace 10.0.0.99 lladdr 02:00:00:00:00:99 dev eth0; bash -c 'echo >/dev/udp/10.0.0.99/9'")
				target.serves(l.peers)
				l.reachNestedHost()
				exchange()
				if time.Now().After(over) {
					break
				}
			}
			wantUnconfirmed(l.Cluster, vm.mac, unaware...)
			if out := l.Show(l.n3, "fdb"); !strings.Contains(out, "node2 (notice)") {
				t.Errorf("show fdb does not mark the entry:\n%s", out)
			}
			trace, err := l.n3.Run(t.Context(), l.Picot(), "trace", "--run-dir", l.n3.RunDir(), "--in", "default/peer-node3.net1", "--dst", vm.v4)
			if err != nil || !strings.Contains(trace, "rests on the notice") {
				t.Errorf("the trace does not mark the entry (%v):\n%s", err, trace)
			}
			if testkit.Long() {
				wantProblemsOf(l.Cluster, l.n3, "FDBEntry ", "the VM migrated to node node2 more than 30s ago")
			}

			end()
			l.wantSettled(target)
			l.reachNestedHost()
			exchange()
			wantProblemsOf(l.Cluster, l.n3, "FDBEntry ")
			if atDenied.hasHeard(vm, 0) {
				t.Error("the pod that the isolation rule denies got a frame of the VM")
			}
		})
	}
}

func TestSeveralMigrationsInOneStallEndAtTheLastTarget(t *testing.T) {
	t.Parallel()
	l := newStallLab(t, model.UDP)
	l.AddRed()
	l.begin()
	pods := []*launcherPod{l.source, l.launcher(l.N2), l.launcher(l.n3)}
	for _, route := range [][]int{{1, 2}, {0, 2}, {1, 0}} {
		t.Logf("the guest migrates through the pods %v", route)
		resume := l.pauseServer()
		var last *launcherPod
		for _, i := range route {
			last = pods[i]
			l.migrate(last)
			l.wantAt(last.Node)
			last.serves(l.peers)
		}
		wantUnconfirmed(l.Cluster, last.mac(), l.Nodes()...)
		resume()
		l.wantSettled(last)
	}
}

// The target cannot delete its endpoint, and must not store its move when it reaches the API server again.
func TestMigrationThatFailsLateWhileTheTargetIsCutOffEndsAtTheSource(t *testing.T) {
	t.Parallel()
	l := newStallLab(t, model.UDP)
	l.AddRed()
	l.begin()
	target := l.launcher(l.N2)
	restore := l.cutOff(l.N2)
	l.migrate(target)
	l.wantAt(l.N2)

	l.guest.resumeIn(l.source) // QEMU announces nothing when the source resumes
	testkit.Must(t, target.file.Close())
	l.DetachAll([]*kubelab.Member{target.Member})
	l.wantAt(l.N1)
	l.source.serves(l.peers)

	restore()
	l.WantGone("vm-node2.net1")
	l.wantSettled(l.source)
	_, fdb, _ := l.Lists()
	for _, entry := range fdb {
		if string(entry.Spec.MAC) == target.mac() && entry.Status.Moves > 0 {
			t.Errorf("the failed move was stored: %+v", entry.Status)
		}
	}
}

func TestLANFollowsAMigrationWithoutTheAPIServer(t *testing.T) {
	t.Parallel()
	l := newStallLab(t, model.UDP)
	sw, err := l.AddSwitch()
	testkit.Must(t, err, l.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"},
		"portSecurity: None\nallocation: {ranges: [10.0.0.0/26, 'fd00:10::/122']}\nexternal: {device: "+lab.ExternalDevice+"}"))
	host := (&outsideLab{Cluster: l.Cluster, sw: sw}).host(201)
	l.begin()
	l.addNestedHost()
	target := l.launcher(l.N2)
	vm := identityIn(target.Member, 0)
	reachedFromTheLAN := func() {
		t.Helper()
		for _, address := range []string{vm.v4, vm.v6, nestedV4, nestedV6} {
			succeeds(l.Cluster, host, "ping -c1 -W1 "+address)
		}
	}
	reachedFromTheLAN()

	resume := l.pauseServer()
	l.migrate(target)
	reachedFromTheLAN()
	target.serves(l.peers)
	l.reachNestedHost()
	wantUnconfirmed(l.Cluster, vm.mac, l.Nodes()...)
	resume()
	l.wantSettled(target)
	reachedFromTheLAN()
}

func TestAllVLANsOfATrunkFollowAMigrationWithoutTheAPIServer(t *testing.T) {
	t.Parallel()
	c := newTrunkCluster(t)
	if c.Transport() != model.UDP {
		t.Skip("needs the UDP transport: unset PICOT_TRANSPORT")
	}
	peers := newTrunkPeers(c)
	c.Server.CreateVM(t, "db")
	instance := c.Server.StartVM(t, "db")
	setInterfaces(c, "db", "lan=trunk")
	source, _ := trunkGuest(ownedPod(c, c.N2, "source", instance), ifLAN, 20, 30)
	target, guest := trunkGuest(ownedPod(c, c.N1, "target", instance), ifLAN, 20, 30)
	ids := map[int]identity{}
	for vlan := range peers {
		ids[vlan] = identityIn(target.Member, vlan)
	}

	t.Cleanup(testkit.Pause(t, c.Server.PID))
	source.pause()
	for vlan, peer := range peers {
		testkit.Until(t, fmt.Sprint("a frame for the target in VLAN ", vlan), func() bool {
			testkit.Must(t, target.sendRARP(t))
			peer.sendUDP(peer.id, ids[vlan], 0)
			return guest.hasHeard(peer.id, vlan)
		})
	}
	wantUnconfirmed(c, target.mac(), c.Nodes()...)
}

// Any host of the underlay could forge a notice on native SRv6, so the nodes wait for the API server there.
func TestNativeSRv6SendsNoNoticeOfAMigration(t *testing.T) {
	t.Parallel()
	l := newStallLab(t, model.Native)
	l.AddRed()
	l.begin()
	target := l.launcher(l.N2)
	restore := l.cutOff(l.n3)
	l.migrate(target)
	l.Eventually("the source to see the write", func() error { return checkEntry(l.Cluster, l.N1, target.mac(), l.N2) })
	// The target would have sent its notice before this datagram, which takes the same path.
	atPeer := newStation(l.Cluster, l.peers[2].Sandbox, "net1")
	vm, peer := identityIn(target.Member, 0), identityIn(l.peers[2], 0)
	testkit.Until(t, "a datagram from the target", func() bool {
		l.guest.Exec(t, "bash", "-c", "echo >/dev/udp/"+peer.v4+"/9")
		return atPeer.hasHeard(vm, 0)
	})
	testkit.Must(t, checkEntry(l.Cluster, l.n3, target.mac(), l.N1))
	restore()
	l.wantSettled(target)
}
