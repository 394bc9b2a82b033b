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

	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/test/lab/testnet"
)

// stalled is an API server that never answers, and counts the requests that wait for it.
type stalled struct{ waiting atomic.Int32 }

func (s *stalled) RoundTrip(r *http.Request) (*http.Response, error) {
	s.waiting.Add(1)
	defer s.waiting.Add(-1)
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// Of a burst of pods only some reach a slow API server at once. Each of them has its full time,
// and those that get no turn may try again.
func TestBurstTakesTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &stalled{}
		c, err := client.New(&rest.Config{Host: "http://api.test", Transport: api})
		testnet.Must(t, err)
		cached := source.New(source.Options{Client: c, Node: "node"})
		s := New(Options{Client: c, Source: cached})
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

// holding is an API server with an endpoint that a foreign finalizer holds.
type holding struct{}

func (holding) RoundTrip(*http.Request) (*http.Response, error) {
	const object = `{"apiVersion": "picot.dev/v1alpha1", "kind": "NetworkEndpoint", "spec": {"nodeName": "node"}, "metadata": {
		"labels": {"picot.dev/attachment": "x"}, "deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["example.com/hold"]}}`
	return &http.Response{
		StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(object)),
	}, nil
}

// A tenant's pods that wait for what the tenant holds back must not use up the turns of all pods.
func TestTenantCannotHoldATurn(t *testing.T) {
	r := &cniapi.Request{Pod: cniapi.Pod{Namespace: "default", Name: "pod"}}
	for name, wait := range map[string]func(context.Context, *Server, func()){
		"it holds the older endpoint": func(ctx context.Context, s *Server, releaseSlot func()) {
			_, _ = s.create(ctx, r, &cniapi.Attachment{Endpoint: "pod.net1"}, &podObjects{pod: object(nil, nil)}, releaseSlot)
		},
		"it deletes the new endpoint": func(ctx context.Context, s *Server, releaseSlot func()) {
			e := endpointOf(r, &cniapi.Attachment{Endpoint: "pod.net1", Network: "red"}, object(nil, nil), "node")
			s.o.Source.Keep(e, "")
			time.AfterFunc(time.Second, func() { s.o.Source.Release(keyOf(e)) })
			_, _ = s.waitReady(ctx, object(nil, nil), keyOf(e), "", releaseSlot)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := &rest.Config{Host: "http://api.test", Transport: holding{}}
				api, err := client.New(config)
				testnet.Must(t, err)
				cached := source.New(source.Options{Client: api, Node: "node"})
				s := New(Options{Client: api, Source: cached, Node: "node"})
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				ended := false
				wait(ctx, s, func() { ended = true })
				if !ended {
					t.Error("the pod still has its turn after 2 s")
				}
			})
		})
	}
}
