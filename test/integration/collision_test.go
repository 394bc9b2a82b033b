// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"errors"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func (r *rig) collisionMAC(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	first := endpoint(unique("ep"), net, "node-a", mac(1), "10.0.0.1")
	testkit.Must(t, create(r.c, first))
	r.untilReady(t, first)
	second := endpoint(unique("ep"), net, "node-b", mac(1), "10.0.0.2")
	testkit.Must(t, create(r.c, second))
	r.untilCondition(t, second, v1alpha1.ConditionConflict, metav1.ConditionTrue, "Duplicate")
	r.untilCondition(t, second, v1alpha1.ConditionReady, metav1.ConditionFalse, "Duplicate")
	r.bothAgree(t)
	if f := r.fdb(t, net, mac(1)); f.Status.ManagingNode != "node-a" {
		t.Errorf("the MAC moved to %s, want it to stay on node-a", f.Status.ManagingNode)
	}
	if r.neighbor(t, net, "10.0.0.2") != nil {
		t.Error("the refused endpoint got a Neighbor with the first endpoint's MAC")
	}
	if list := r.b.refusal(second); len(list) != 1 || !errors.Is(&list[0], model.ErrDuplicate) || !strings.Contains(list[0].Cause, first.Name) {
		t.Errorf("got the problems %v, want one duplicate that names the first endpoint", list)
	}
	r.b.mu.Lock()
	if _, ok := r.b.state.Endpoints[model.EndpointKey{Namespace: "default", Name: second.Name}]; ok {
		t.Error("the refused endpoint is in effect")
	}
	r.b.mu.Unlock()
	// When the first endpoint is deleted, the refused endpoint gets the MAC.
	r.remove(t, first)
	r.untilGone(t, first)
	r.untilReady(t, second)
	r.bothAgree(t)
	if f := r.fdb(t, net, mac(1)); f == nil || f.Status.ManagingNode != "node-b" {
		t.Errorf("after the first endpoint was deleted, the FDBEntry is %+v, want it on node-b", f)
	}
	r.remove(t, second)
	r.untilGone(t, second)
}

func (r *rig) collisionIP(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	first := endpoint(unique("ep"), net, "node-a", mac(1), "10.0.0.1")
	testkit.Must(t, create(r.c, first))
	r.untilReady(t, first)
	second := endpoint(unique("ep"), net, "node-b", mac(2), "10.0.0.2", "10.0.0.1")
	testkit.Must(t, create(r.c, second))
	r.untilCondition(t, second, v1alpha1.ConditionConflict, metav1.ConditionTrue, "Duplicate")
	r.untilReady(t, second) // the endpoint is still ready, because its other address has no conflict
	r.bothAgree(t)
	if n := r.neighbor(t, net, "10.0.0.1"); string(n.Status.MAC) != mac(1) {
		t.Errorf("10.0.0.1 moved to the MAC %s, want it to stay with the first endpoint", n.Status.MAC)
	}
	r.b.mu.Lock()
	if x := r.b.state.Endpoints[model.EndpointKey{Namespace: "default", Name: second.Name}]; len(x.Addresses) != 1 {
		t.Errorf("the second endpoint has the addresses %v, want one", x.Addresses)
	}
	r.b.mu.Unlock()
	r.remove(t, first)
	r.untilGone(t, first)
	r.untilCondition(t, second, v1alpha1.ConditionConflict, metav1.ConditionFalse, "NoConflict")
	if n := r.neighbor(t, net, "10.0.0.1"); n == nil || string(n.Status.MAC) != mac(2) {
		t.Errorf("after the first endpoint was deleted, the Neighbor is %+v, want the second endpoint's MAC", n)
	}
	r.remove(t, second)
	r.untilGone(t, second)
}

func (r *rig) collisionHere(t *testing.T) {
	net := r.network(t, "10.0.0.0/24")
	first := endpoint(unique("ep"), net, "node-a", mac(1))
	second := endpoint(unique("ep"), net, "node-a", mac(1))
	testkit.Must(t, create(r.c, first))
	r.untilReady(t, first)
	testkit.Must(t, create(r.c, second))
	r.untilCondition(t, second, v1alpha1.ConditionConflict, metav1.ConditionTrue, "Duplicate")
	r.remove(t, first)
	r.untilGone(t, first)
	r.untilReady(t, second)
	r.bothAgree(t)
	r.remove(t, second)
	r.untilGone(t, second)
}
