// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
	"picot.dev/picot/k8s/controller/reclaim"
	"picot.dev/picot/k8s/lease"
	"picot.dev/picot/k8s/source"
)

// candidate is an agent that stands for election and checks while elected.
type candidate struct {
	stop context.CancelFunc
	done sync.WaitGroup
}

func (c *candidate) end() {
	c.stop()
	c.done.Wait()
}

func stand(t *testing.T, s *apitest.Server, node string, leaders *atomic.Int32, names *sync.Map) *candidate {
	t.Helper()
	rc := s.AgentConfig(t, node)
	cl, err := client.New(rc)
	testnet.Must(t, err)
	e, err := lease.New(lease.Options{Config: rc, Namespace: "picot-system", Name: "picot-reclaimer", Identity: node,
		Times: lease.Times{Duration: 3 * time.Second, Renew: 1500 * time.Millisecond, Retry: 200 * time.Millisecond}})
	testnet.Must(t, err)
	watch := source.New(source.Options{Client: cl, Node: node, SecretNamespace: "picot-system"})
	ctx, stop := context.WithCancel(context.Background())
	c := &candidate{stop: stop}
	c.done.Go(func() { watch.Run(ctx) })
	c.done.Go(func() {
		e.Run(ctx, func(term context.Context) {
			if leaders.Add(1) > 1 {
				t.Error("two agents are elected")
			}
			names.Store(node, true)
			_ = controller.Run(term, controller.Options{Client: cl, Rate: 1000, Secret: &controller.SecretOptions{Source: watch, MayForward: func(string) bool { return false }},
				Nodes: &controller.NodeOptions{Namespace: "picot-nodes", Self: node, Times: optiontest.Override(reclaim.DefaultOptions(), reclaim.Options{Stale: stale})}})
			names.Delete(node)
			leaders.Add(-1)
		})
	})
	t.Cleanup(c.end)
	return c
}

// TestLeaderChecksNetworks elects one of two, sees the conditions it writes,
// ends it, and sees the other go on.
func TestLeaderChecksNetworks(t *testing.T) {
	t.Parallel()
	s := server(t)
	c := s.Client(t)
	var leaders atomic.Int32
	var names sync.Map
	both := map[string]*candidate{"node-a": stand(t, s, "node-a", &leaders, &names), "node-b": stand(t, s, "node-b", &leaders, &names)}

	old := network(unique("net"), 5, "10.0.0.0/24")
	testnet.Must(t, create(c, old))
	time.Sleep(1100 * time.Millisecond) // creation times are whole seconds
	young := network(unique("net"), 5, "10.1.0.0/24")
	testnet.Must(t, create(c, young))
	condition := func(name, kind string, status metav1.ConditionStatus, reason string) {
		t.Helper()
		testnet.Eventually(t, 0, fmt.Sprintf("%s of %s to be %s", kind, name, status), func() error {
			var n v1alpha1.Network
			testnet.Must(t, c.Get(ctx(), client.Resource{Name: v1alpha1.ResourceNetworks}, name, &n))
			x := meta.FindStatusCondition(n.Status.Conditions, kind)
			if x == nil || x.Status != status || x.Reason != reason || x.ObservedGeneration != n.Generation || x.Message == "" {
				return fmt.Errorf("conditions %+v", n.Status.Conditions)
			}
			return nil
		})
	}
	condition(old.Name, v1alpha1.ConditionReady, metav1.ConditionTrue, "Valid")
	condition(young.Name, v1alpha1.ConditionReady, metav1.ConditionFalse, "DuplicateID")

	var first string
	// On a busy machine the leader can lose its Lease, so there may briefly be no leader.
	testnet.Until(t, "an agent leads", func() bool {
		names.Range(func(k, _ any) bool { first = k.(string); return true })
		return first != ""
	})
	both[first].end()
	handed := time.Now()
	testnet.Eventually(t, 0, "the other to be elected", func() error {
		if leaders.Load() != 1 {
			return fmt.Errorf("%d elected", leaders.Load())
		}
		return nil
	})
	t.Logf("handed over in %v", time.Since(handed).Round(time.Millisecond))
	// The older one goes: the younger gets the id, and its conditions report it.
	testnet.Must(t, c.Delete(ctx(), client.Resource{Name: v1alpha1.ResourceNetworks}, old.Name, "", ""))
	condition(young.Name, v1alpha1.ConditionReady, metav1.ConditionTrue, "Valid")
}

// TestElectionSurvivesTheServer kills the server: the elected one steps down in
// time, and one is elected again after.
func TestElectionSurvivesTheServer(t *testing.T) {
	t.Parallel()
	s := server(t)
	var leaders atomic.Int32
	var names sync.Map
	stand(t, s, "node-a", &leaders, &names)
	stand(t, s, "node-b", &leaders, &names)
	one := func(what string, want int32) {
		t.Helper()
		testnet.Eventually(t, 0, what, func() error {
			if n := leaders.Load(); n != want {
				return fmt.Errorf("%d elected", n)
			}
			return nil
		})
	}
	one("one to be elected", 1)
	s.Kill(t)
	one("the elected one to step down", 0)
	s.Restart(t)
	one("one to be elected again", 1)
}
