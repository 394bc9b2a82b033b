// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"

	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/lease"
	"picot.dev/picot/test/lab/testnet"
)

// process is one process of a node that keeps the node's Lease.
type process struct {
	writes atomic.Bool
	stop   context.CancelFunc
	done   sync.WaitGroup
}

func (p *process) end() {
	p.stop()
	p.done.Wait()
}

func startProcess(t *testing.T, rc *rest.Config, node, instance string, alone bool, lasts time.Duration) *process {
	t.Helper()
	api, err := client.New(rc)
	testnet.Must(t, err)
	n, err := lease.NewNode(lease.NodeOptions{Client: api, Namespace: "picot-nodes", Node: node, Instance: instance,
		Every: 100 * time.Millisecond, Duration: lasts})
	testnet.Must(t, err)
	p := &process{}
	var run context.Context
	run, p.stop = context.WithCancel(ctx())
	p.done.Go(func() {
		n.Run(run, alone, func(term context.Context) {
			p.writes.Store(true)
			<-term.Done()
			p.writes.Store(false)
		})
	})
	t.Cleanup(p.end)
	return p
}

func untilWrites(t *testing.T, what string, p *process, want bool) {
	t.Helper()
	testnet.Eventually(t, 0, what, func() error {
		if p.writes.Load() != want {
			return errNotYet
		}
		return nil
	})
}

// leases is an administrator's client of Leases.
func leases(t *testing.T, s *apitest.Server) *rest.RESTClient {
	t.Helper()
	return leasesBy(t, s.Config())
}

// leasesBy is a client of Leases.
func leasesBy(t *testing.T, rc *rest.Config) *rest.RESTClient {
	t.Helper()
	scheme := runtime.NewScheme()
	testnet.Must(t, coordinationv1.AddToScheme(scheme))
	c := rest.CopyConfig(rc)
	c.GroupVersion = &coordinationv1.SchemeGroupVersion
	c.APIPath = "/apis"
	c.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	r, err := rest.RESTClientFor(c)
	testnet.Must(t, err)
	return r
}

func nodeLease(t *testing.T, s *apitest.Server, node string) *coordinationv1.Lease {
	t.Helper()
	var l coordinationv1.Lease
	testnet.Must(t, leases(t, s).Get().Namespace("picot-nodes").Resource("leases").Name(node).Do(ctx()).Into(&l))
	return &l
}

// untilRenewed waits until a holder has renewed a node's Lease.
func untilRenewed(t *testing.T, s *apitest.Server, node, holder string) {
	t.Helper()
	var before string
	testnet.Eventually(t, 0, "a renewal by "+holder, func() error {
		var l coordinationv1.Lease
		if err := leases(t, s).Get().Namespace("picot-nodes").Resource("leases").Name(node).Do(ctx()).Into(&l); err != nil {
			return err
		}
		if *l.Spec.HolderIdentity != holder {
			return fmt.Errorf("the holder is %q", *l.Spec.HolderIdentity)
		}
		before = cmp.Or(before, l.ResourceVersion)
		if l.ResourceVersion == before {
			return errNotYet
		}
		return nil
	})
}

// TestNodeLease holds that of the processes of one node one writes: a newer one
// only when the older released, or after it fell silent.
func TestNodeLease(t *testing.T) {
	t.Parallel()
	s := server(t)
	rc := s.AgentConfig(t, "node-a")
	first := startProcess(t, rc, "node-a", "1", true, time.Hour)
	untilWrites(t, "a lone process to write", first, true)
	untilRenewed(t, s, "node-a", "node-a/1")
	second := startProcess(t, rc, "node-a", "2", false, time.Hour)
	for range 20 {
		untilRenewed(t, s, "node-a", "node-a/1")
		if second.writes.Load() {
			t.Fatal("two processes write")
		}
	}
	first.end()
	untilWrites(t, "the newer one to write", second, true)
	if h := *nodeLease(t, s, "node-a").Spec.HolderIdentity; h != "node-a/2" {
		t.Errorf("held by %s", h)
	}
	// A process that knows that it is alone does not wait.
	third := startProcess(t, rc, "node-a", "3", true, time.Hour)
	untilWrites(t, "a lone process to write", third, true)
	untilWrites(t, "the other to step down", second, false)
	second.end()
	if h := *nodeLease(t, s, "node-a").Spec.HolderIdentity; h != "node-a/3" {
		t.Errorf("the one that ended let another's Lease go: %q", h)
	}
	third.end()
	// The next process waits for one that dies without releasing the Lease.
	dying := startProcess(t, rc, "node-a", "4", true, time.Second)
	untilRenewed(t, s, "node-a", "node-a/4")
	s.Kill(t)
	dying.end()
	s.Restart(t)
	last := startProcess(t, rc, "node-a", "5", false, time.Second)
	untilWrites(t, "the Lease to run out", last, true)
}

// TestNodeLeaseIsTheNodesOwn tries what the admission policy refuses.
func TestNodeLeaseIsTheNodesOwn(t *testing.T) {
	t.Parallel()
	s := server(t)
	own := startProcess(t, s.AgentConfig(t, "node-a"), "node-a", "1", true, time.Hour)
	testnet.Eventually(t, 0, "the Lease", func() error {
		return leases(t, s).Get().Namespace("picot-nodes").Resource("leases").Name("node-a").Do(ctx()).Error()
	})
	own.end()
	other := startProcess(t, s.AgentConfig(t, "node-b"), "node-a", "1", false, time.Hour)
	testnet.Eventually(t, 0, "another node's agent to be refused", func() error {
		l := nodeLease(t, s, "node-a")
		if h := *l.Spec.HolderIdentity; h != "" {
			t.Fatalf("taken by another node's agent: %q", h)
		}
		time.Sleep(500 * time.Millisecond)
		if other.writes.Load() {
			return fmt.Errorf("it writes")
		}
		return nil
	})
}
