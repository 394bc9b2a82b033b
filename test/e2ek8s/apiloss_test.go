// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/lease"
)

// node1, which runs the active controller replica, loses its connection to the API server. As long as node1 forwards,
// node2 answers ARP and NDP for node1's pod and learned host. That continues even after node1's Node and Lease are
// deleted and the agents restart, because the lab's SRv6Nodes are written by hand. node2 stops answering when node1's
// agent is killed. The pod's address is never allocated again.
func TestNodeLosesOnlyTheAPIServer(t *testing.T) {
	t.Parallel()
	const forget = 4 * time.Second
	l := newLearnLab(t, slices.Concat(patient, mortal, quickElection, []string{"--lease-forget=" + forget.String()})...)
	d := l.NewPod(l.N2, "d")
	l.WantReady(d)
	// This host needs a real network stack, because picot protects a learned address only while the address's owner
	// answers ARP and NDP.
	learned := l.silentHostAt(l.vm1, l.w1, "node1")
	wantAlive(l.Cluster, l.N1, l.N2, true)
	a, c := newAsker(l.w2, hostN(30)), hostOf(l.T, l.c)
	reachable := func(when string) {
		t.Helper()
		t.Log(when)
		l.wantAnswers(a, c)
		l.wantAnswers(a, learned)
		_, err := d.Run(testkit.Context(t), "ip", "neigh", "flush", "all")
		testkit.Must(t, err)
		l.Reaches(d, l.c)
	}
	addressIsKept := func() {
		t.Helper()
		allocator := ipam.New(l.API, "node2")
		_, err := allocator.Allocate(testkit.Context(t), "red", types.NamespacedName{Namespace: "default", Name: "later"}, "", []netip.Addr{c.V4})
		if !errors.Is(err, ipam.ErrTaken) {
			t.Errorf("allocating the address of an existing endpoint: got %v, want ErrTaken", err)
		}
	}

	l.Proxies[1].Cut()
	l.Eventually("the Lease of node1 to be stale", func() error {
		var o v1alpha1.SRv6Node
		err := l.API.Get(testkit.Context(t), client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, "node1", &o)
		if err == nil && !meta.IsStatusConditionFalse(o.Status.Conditions, v1alpha1.ConditionAlive) {
			err = fmt.Errorf("conditions %+v", o.Status.Conditions)
		}
		return err
	})
	time.Sleep(forget) // node1's bindings must survive for longer than --lease-forget
	reachable("node1's Lease is stale")
	wantNote(l.Cluster, l.N2, lease.AnsweringAnnotation, "node1")

	l.Server.Delete(t, "/api/v1/nodes/node1")
	l.Server.Delete(t, "/apis/coordination.k8s.io/v1/namespaces/picot-nodes/leases/node1")
	time.Sleep(forget)
	reachable("node1's Node and Lease are deleted")
	addressIsKept()

	// Keep node2's agent stopped until node1 forwards again. On a busy machine, node1 can miss five of node2's probes
	// during a restart. node2 would then correctly treat node1 as down, and delete node1's bindings.
	testkit.Must(t, l.N2.Kill(), l.N1.Kill())
	testkit.Must(t, l.N1.Start(testkit.Context(t)))
	_, err := l.N1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		if len(s.Nodes) != 1 || len(s.Nodes[0].NextHops) == 0 {
			return fmt.Errorf("node1 has no path to node2: %+v", s.Nodes)
		}
		return nil
	})
	testkit.Must(t, err, l.N2.Start(testkit.Context(t)))
	reachable("both agents restarted")

	testkit.Must(t, l.N1.Kill())
	wantAlive(l.Cluster, l.N1, l.N2, false)
	l.wantSilence(a, hostOf(l.T, d), c, learned)
	wantNote(l.Cluster, l.N2, lease.SilentAnnotation, "node1")
	wantNobody(l.Cluster, learned)
	addressIsKept()
}
