// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/source"
)

// stalled is an API server that never answers, and counts the requests that wait for it.
type stalled struct{ waiting atomic.Int32 }

func (s *stalled) RoundTrip(r *http.Request) (*http.Response, error) {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// When many pods start at once, the agent limits the number of concurrent requests to a slow API server. Each pod that
// is within the limit gets the full timeout. The other pods get an error that allows a retry.
func TestBurstTakesTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &stalled{}
		c, err := client.New(&rest.Config{Host: "http://api.test", Transport: api})
		testkit.Must(t, err)
		cached := source.New(source.Options{Client: c, Node: "node"})
		s := New(Options{Client: c, Source: cached, Records: &records.Store{}})
		var pods sync.WaitGroup
		for range 200 {
			pods.Go(func() {
				r := &cniapi.Request{}
				r.Pod.Namespace = "default"
				r.Pod.Name = "pod"
				if _, err := s.attach(t.Context(), r); err == nil || asCNI(err).Code != cnitypes.ErrTryAgainLater {
					t.Errorf("got %v, want an error that allows a retry", err)
				}
			})
		}
		for round := range 2 {
			time.Sleep(readyTimeout - time.Second)
			if n := api.waiting.Load(); n != 16 {
				t.Errorf("round %d: %d requests at once, want 16", round, n)
			}
		}
		pods.Wait()
	})
}

// holding is a fake API server with an endpoint whose deletion is blocked by another program's finalizer.
type holding struct{}

func (holding) RoundTrip(*http.Request) (*http.Response, error) {
	const object = `{"apiVersion": "picot.dev/v1alpha1", "kind": "NetworkEndpoint", "spec": {"nodeName": "node"}, "metadata": {
		"labels": {"picot.dev/attachment": "x"}, "deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["example.com/hold"]}}`
	return &http.Response{
		StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(object)),
	}, nil
}

// The agent has only a few slots for API requests, and a starting pod occupies one slot. The agent releases that slot
// while the pod waits for an endpoint, because the pod's tenant can prolong that wait. Otherwise one tenant's pods
// could occupy all slots.
func TestTenantCannotHoldATurn(t *testing.T) {
	r := &cniapi.Request{Pod: cniapi.Pod{Namespace: "default", Name: "pod"}}
	for name, wait := range map[string]func(context.Context, *Server, func()){
		"the tenant blocks the deletion of the older endpoint": func(ctx context.Context, s *Server, releaseSlot func()) {
			_, _ = s.create(ctx, r, &cniapi.Attachment{Endpoint: "pod.net1"}, &podObjects{pod: object(nil, nil)}, releaseSlot)
		},
		"the tenant deletes the new endpoint": func(ctx context.Context, s *Server, releaseSlot func()) {
			e := endpointOf(r, &cniapi.Attachment{Endpoint: "pod.net1", Network: "red"}, object(nil, nil), "node")
			s.o.Source.Keep(e, "")
			time.AfterFunc(time.Second, func() { s.o.Source.Release(keyOf(e)) })
			_, _ = s.waitReady(ctx, object(nil, nil), e, false, releaseSlot)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := &rest.Config{Host: "http://api.test", Transport: holding{}}
				api, err := client.New(config)
				testkit.Must(t, err)
				cached := source.New(source.Options{Client: api, Node: "node"})
				s := New(Options{Client: api, Source: cached, Node: "node"})
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				ended := false
				wait(ctx, s, func() { ended = true })
				if !ended {
					t.Error("the pod still holds its request slot after 2 s")
				}
			})
		})
	}
}
