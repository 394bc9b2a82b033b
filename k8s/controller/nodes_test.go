// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// A dead node still counts as dead when another replica of the controller becomes active. That replica may list the
// SRv6Nodes before the Leases, and must not count its first read of a Lease as a renewal.
func TestDeadNodeStaysDeadWhenAnotherReplicaTakesOver(t *testing.T) {
	api, err := client.New(&rest.Config{Host: "http://unused"})
	testkit.Must(t, err)
	n, err := newNodes(testOptions(), api)
	testkit.Must(t, err)
	name := metav1.ObjectMeta{Name: "dead", ResourceVersion: "7"}
	node := &v1alpha1.SRv6Node{ObjectMeta: name}
	node.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAlive, Status: metav1.ConditionFalse}}
	n.setSRv6Node(node, false)
	n.check([numWatches]bool{srv6Nodes: true})
	n.setLease(&coordinationv1.Lease{ObjectMeta: name}, false)
	n.check([numWatches]bool{true, true, true})
	if v := n.verdict("dead"); v.Node == "" || v.Alive {
		t.Errorf("got the verdict %+v, want a dead node", v)
	}
}

// After a stall, the controller reads the renewal of one node before that of another.
func TestOnlySilenceThatTheControllerHasWatchedCounts(t *testing.T) {
	for name, c := range map[string]struct {
		stalled, watched time.Duration
		alive            bool
	}{
		"almost stale":        {0, 40 * time.Second, true},
		"stale":               {0, 41 * time.Second, false},
		"a short stall":       {3 * time.Second, 38 * time.Second, false},
		"just after a stall":  {time.Minute, 2 * time.Second, true},
		"stale after a stall": {time.Minute, 42 * time.Second, false},
	} {
		apisim.Test(t, func(t *testing.T) {
			api, err := client.New(apisim.New().Link().Config())
			testkit.Must(t, err)
			n, err := newNodes(testOptions(), api)
			testkit.Must(t, err)
			renew := func(node string) {
				object := metav1.ObjectMeta{Name: node, ResourceVersion: time.Now().String()}
				n.setLease(&coordinationv1.Lease{ObjectMeta: object}, false)
				n.check([numWatches]bool{true, true, true})
			}
			renew("silent")
			time.Sleep(c.stalled)
			for range c.watched / time.Second {
				time.Sleep(time.Second)
				renew("other")
			}
			if v := n.verdict("silent"); v.Node == "" || v.Alive != c.alive {
				t.Errorf("%s: got the verdict %+v, want Alive %t", name, v, c.alive)
			}
		})
	}
}
