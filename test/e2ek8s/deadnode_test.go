// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// mortal holds the flags for short Leases: a node counts as dead after it misses 12 renewals. picot marks only a
// limited fraction of all nodes as dead, but always allows one dead node. So a node can count as dead even in a cluster
// of two nodes.
var mortal = []string{"--lease-interval=250ms", "--lease-stale=3s"}

// quickElection holds the flag for tests that lose the active replica of the controller. A term still outlasts a stall
// of 3 s. That matters, because a new term counts the nodes' silence from its own start.
var quickElection = []string{"--election-lease=8s"}

// wantAlive waits until the condition Alive of node n has the given value, and the agent on the node "at" has the same
// view of n.
func wantAlive(c *kubelab.Cluster, n, at *lab.Node, alive bool) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("Alive of %s to be %t", n.Name, alive), func() error {
		var o v1alpha1.SRv6Node
		if err := c.API.Get(testkit.Context(c.T), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, n.Name, &o); err != nil {
			return err
		}
		if meta.IsStatusConditionTrue(o.Status.Conditions, v1alpha1.ConditionAlive) != alive {
			return fmt.Errorf("conditions %+v", o.Status.Conditions)
		}
		s, err := at.Status(testkit.Context(c.T))
		if err != nil {
			return err
		}
		for _, x := range s.Nodes {
			if x.Node == n.Name && x.Alive != alive {
				return fmt.Errorf("%s reports %+v", at.Name, x)
			}
		}
		return nil
	})
}

// asker sends ARP requests, Neighbor Solicitations and DAD probes from a pod's raw socket, and counts the answers.
type asker struct {
	kubelab.Host
	w *wire

	mu sync.Mutex
	// mu guards answers. Each key is "ARP", "NS" or "DAD", followed by the address.
	answers map[string]int
}

func newAsker(w *wire, s kubelab.Host) *asker {
	a := &asker{Host: s, w: w, answers: map[string]int{}}
	w.onFrame(func(b []byte) {
		var key string
		switch {
		case len(b) >= 42 && b[12] == 8 && b[13] == 6 && b[21] == 2:
			key = "ARP " + netip.AddrFrom4([4]byte(b[28:32])).String()
		case isNeighborAdvertisementFrame(b) && b[0] == 0x33:
			key = "DAD " + netip.AddrFrom16([16]byte(b[62:78])).String()
		case isNeighborAdvertisementFrame(b):
			key = "NS " + netip.AddrFrom16([16]byte(b[62:78])).String()
		default:
			return
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.answers[key]++
	})
	return a
}

// ask sends one ARP request, one Neighbor Solicitation and one DAD probe for a host's addresses.
func (a *asker) ask(t *testing.T, who kubelab.Host) {
	t.Helper()
	a.w.send(a.ARP(t, a.V4, who.V4))
	a.w.send(a.NS(t, who.V6))
	a.w.send(kubelab.Host{MAC: a.MAC, V6: who.V6}.DAD(t))
}

// take returns the numbers of ARP, NS and DAD answers for a host's addresses, and resets these counters.
func (a *asker) take(who kubelab.Host) (n [3]int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, key := range []string{"ARP " + who.V4.String(), "NS " + who.V6.String(), "DAD " + who.V6.String()} {
		n[i] = a.answers[key]
		delete(a.answers, key)
	}
	return n
}

// wantAnswers waits until ARP requests, Neighbor Solicitations and DAD probes for a host all get an answer.
func (l *learnLab) wantAnswers(a *asker, who kubelab.Host) {
	l.T.Helper()
	a.take(who)
	var got [3]int
	l.Eventually("answers for "+who.MAC.String(), func() error {
		a.ask(l.T, who)
		time.Sleep(50 * time.Millisecond)
		for i, n := range a.take(who) {
			got[i] += n
		}
		if slices.Min(got[:]) == 0 {
			return fmt.Errorf("got %v answers to ARP, NS and DAD, want at least one of each", got)
		}
		return nil
	})
}

// wantSilence fails the test if an ARP, NS or DAD request for one of the hosts in "gone" gets an answer. For
// comparison, it sends the same requests for the live host "there", and these requests must get answers.
func (l *learnLab) wantSilence(a *asker, there kubelab.Host, gone ...kubelab.Host) {
	l.T.Helper()
	for _, s := range append(gone, there) {
		a.take(s)
	}
	asked := 0
	l.Eventually("answers for "+there.MAC.String(), func() error {
		for range 10 {
			asked++
			for _, s := range append(gone, there) {
				a.ask(l.T, s)
			}
			time.Sleep(50 * time.Millisecond)
		}
		if got := a.take(there); slices.Min(got[:]) == 0 {
			return fmt.Errorf("got %v answers to ARP, NS and DAD, want at least one of each", got)
		}
		return nil
	})
	for _, s := range gone {
		if got := a.take(s); got != [3]int{} {
			l.T.Errorf("host %s on a dead node: got %v answers to ARP, NS and DAD in %d tries, want none", s.MAC, got, asked)
		}
	}
}

// leavesFor waits until node1 forwards a frame from pod c for host s to node2. The UDP transport encrypts the frame, so
// the test recognises the frame by its length.
func (l *learnLab) leavesFor(s kubelab.Host) {
	l.T.Helper()
	underlay := newWireAt(l.Cluster, l.Underlay().Do, l.N1.RouterIf)
	from := newWire(l.Cluster, l.c)
	came := make(chan struct{}, 1)
	const length, mostOverhead = 700, 200
	underlay.onFrame(func(b []byte) {
		if len(b) < length || len(b) > length+mostOverhead {
			return
		}
		to := netip.AddrFrom16([16]byte(b[38:54]))
		native := l.N2.Locator.Contains(to) && bytes.Equal(b[54:60], s.MAC)
		if native || to == l.N2.Address {
			select {
			case came <- struct{}{}:
			default:
			}
		}
	})
	frame := make([]byte, length)
	copy(frame, hostOf(l.T, l.c).UDP(l.T, s.MAC.String(), s.V4))
	l.Eventually("a frame for "+s.MAC.String()+" to be sent to node2", func() error {
		from.send(frame)
		select {
		case <-came:
			return nil
		case <-time.After(200 * time.Millisecond):
			return errors.New("no such frame was captured")
		}
	})
}

// silentHost adds addresses to vm2's kernel, and announces them until picot has learned them. After that the host only
// answers requests.
func (l *learnLab) silentHost() kubelab.Host {
	l.T.Helper()
	return l.silentHostAt(l.vm2, l.w2, "node2")
}

// silentHostAt is like silentHost, but uses the given guest, its raw socket w, and its node.
func (l *learnLab) silentHostAt(vm *lab.Pod, w *wire, node string) kubelab.Host {
	l.T.Helper()
	s := kubelab.Host{MAC: l.DeviceMAC(vm), V4: netip.MustParseAddr("10.0.0.90"), V6: netip.MustParseAddr("fd00:10::90")}
	for _, a := range []string{"10.0.0.90/24", "fd00:10::90/64"} {
		_, err := vm.Run(testkit.Context(l.T), "ip", "addr", "add", a, "dev", lab.PodDevice, "nodad")
		testkit.Must(l.T, err)
	}
	stop := w.repeat(200*time.Millisecond, s.GARP(l.T), s.NA(l.T, 0x20))
	defer stop()
	wantHolder(l.Cluster, s, node, s.V4, s.V6)
	return s
}

// wantReachable waits until pod c can ping a host over IPv4 and IPv6.
func (l *learnLab) wantReachable(s kubelab.Host) {
	l.T.Helper()
	for _, a := range []netip.Addr{s.V4, s.V6} {
		l.Eventually(fmt.Sprintf("c reaches %s", a), func() error {
			_, err := l.c.Run(testkit.Context(l.T), "ping", "-c", "1", "-W", "1", a.String())
			return err
		})
	}
}

// When a node loses its network, the other node keeps forwarding frames to the dead node's hosts, but answers no ARP,
// NS or DAD for these hosts. If such a host appears on the live node, the host's bindings move there at once.
// When the dead node returns, its remaining hosts are reachable again.
func TestDeadNode(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, mortal...)
	silent, moving := l.silentHost(), hostN(31)
	stop := l.w2.repeat(200*time.Millisecond, moving.GARP(t), moving.NA(t, 0x20))
	wantHolder(l.Cluster, moving, "node2", moving.V4, moving.V6)
	wantAlive(l.Cluster, l.N2, l.N1, true)
	a, c := newAsker(l.w1, hostN(30)), hostOf(l.T, l.c)
	for _, s := range []kubelab.Host{silent, moving, c} {
		l.wantAnswers(a, s)
	}

	restore := l.CutOff(l.N2)
	stop()
	began := time.Now()
	wantAlive(l.Cluster, l.N2, l.N1, false)
	t.Logf("Alive became false %v after the disconnection; a Lease is stale after 3 s", time.Since(began).Round(10*time.Millisecond))
	l.wantSilence(a, c, silent, moving)
	for _, s := range []kubelab.Host{silent, moving} {
		testkit.Must(t, forwards(l.Cluster, l.N1, s.MAC, "node2"))
		l.leavesFor(s)
	}
	if got := []string{holderOf(l.Cluster, silent.MAC), holderOf(l.Cluster, moving.MAC)}; !slices.Equal(got, []string{"node2", "node2"}) {
		t.Errorf("the bindings of the disconnected node are on %q, want them to stay on node2", got)
	}

	began = time.Now()
	stop = l.w1.repeat(200*time.Millisecond, moving.GARP(t), moving.NA(t, 0x20))
	defer stop()
	l.Eventually("node1 to take over the host that moved", func() error {
		if got := holderOf(l.Cluster, moving.MAC); got != "node1" {
			return fmt.Errorf("the host's MAC is on %q", got)
		}
		return forwards(l.Cluster, l.N1, moving.MAC, "node1")
	})
	t.Logf("node1 took the host over %v after its first announcement (repeated every 200 ms)", time.Since(began).Round(time.Millisecond))

	restore()
	wantAlive(l.Cluster, l.N2, l.N1, true)
	l.wantAnswers(a, silent)
	l.wantReachable(silent)
	wantHolder(l.Cluster, silent, "node2", silent.V4, silent.V6)
	wantHolder(l.Cluster, moving, "node1", moving.V4, moving.V6)
	wantEvent(l.Cluster, "vm1", "Moved")
}

// When the Node object of a disconnected node is deleted, picot deletes that node's learned bindings. That node's
// endpoints keep their addresses, and the other node's bindings remain. If the deleted node returns, its silent hosts
// and its endpoints are reachable again.
func TestNodeDeleted(t *testing.T) {
	t.Parallel()
	// Use the long learning timers. With the short timers, node2 would have only 400 ms to write the bindings of its
	// silent host again.
	l := newLearnLab(t, slices.Concat(patient, mortal)...)
	silent, d := l.silentHost(), l.NewPod(l.N2, "d")
	l.WantReady(d)
	wantAlive(l.Cluster, l.N2, l.N1, true)
	l.Reaches(l.c, d)
	of := func(node string) (all []string) {
		for _, b := range l.Stored() {
			if b.Node == node {
				all = append(all, fmt.Sprintf("%s %s", b.Source, b.Name))
			}
		}
		return all
	}
	kept := func(node string) (all []string) {
		endpoints, _, _ := l.Lists()
		for _, e := range endpoints {
			if e.Spec.NodeName == node && slices.Contains(e.Finalizers, v1alpha1.EndpointFinalizer) {
				all = append(all, e.Name)
			}
		}
		return all
	}
	others := of("node1")
	if got := of("node2"); len(got) < 6 || !slices.Equal(kept("node2"), []string{"d", "vm2"}) {
		t.Fatalf("node2 has the bindings %q and finalizers on %q, want at least 6 bindings, and finalizers on d and vm2", got, kept("node2"))
	}

	restore := l.CutOff(l.N2)
	l.Server.Delete(t, "/api/v1/nodes/node2")
	l.Eventually("node2's learned bindings to be deleted", func() error {
		if b := of("node2"); slices.ContainsFunc(b, func(s string) bool { return strings.HasPrefix(s, "learned") }) {
			return fmt.Errorf("node2 has the bindings %q", b)
		}
		return knows(l.Cluster, l.N1, silent.MAC.String(), false)
	})
	if b, f := of("node2"), kept("node2"); len(b) != 3 || len(f) != 2 {
		t.Errorf("node2 has the bindings %q and finalizers on %q, want the static bindings of d, and both finalizers", b, f)
	}
	wantAlive(l.Cluster, l.N2, l.N1, false)
	for _, x := range others {
		if !strings.HasPrefix(x, string(v1alpha1.SourceStatic)) {
			continue // a learned binding may have expired meanwhile
		}
		if !slices.Contains(of("node1"), x) {
			t.Errorf("node1 lost the binding %s", x)
		}
	}

	l.Server.Apply(t, "apiVersion: v1\nkind: Node\nmetadata: {name: node2}\n")
	restore()
	wantAlive(l.Cluster, l.N2, l.N1, true)
	wantHolder(l.Cluster, silent, "node2", silent.V4, silent.V6)
	l.wantReachable(silent)
	l.WantReady(d)
	l.Reaches(l.c, d)
}
