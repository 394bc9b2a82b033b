// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"picot.dev/picot/k8s/client"
)

// A list or a watch of one resource is reported, also through Changes, once it has failed
// for WatchFailureTimeout, and until it succeeds.
func TestFailingWatchIsReportedAfterTheTimeout(t *testing.T) {
	forbidden := apierrors.NewForbidden(schema.GroupResource{Group: "picot.dev", Resource: "networks"}, "", errors.New("no role"))
	missing := apierrors.NewNotFound(schema.GroupResource{Group: "picot.dev", Resource: "networks"}, "")
	networks := view{resource: "networks"}
	for _, c := range []struct {
		name          string
		errs          []error
		remedy        string
		fails         request
		between, ends *request // succeeds between the failures; ends the report
	}{
		{"a list is forbidden", []error{forbidden}, "deploy/rbac", request{networks, false}, nil, &request{networks, false}},
		{"a list is forbidden, then a streamed one succeeds", []error{forbidden}, "deploy/rbac", request{networks, false}, nil, &request{networks, true}},
		{"a watch is forbidden while lists succeed", []error{forbidden}, "deploy/rbac", request{networks, true}, &request{networks, false}, &request{networks, true}},
		{"the CRD is missing", []error{missing}, "install picot's CRDs, deploy/crd", request{networks, false}, nil, &request{networks, false}},
		{"an error that changes", []error{errors.New("port 1"), errors.New("port 2")}, "check that the API server runs", request{networks, false}, nil, &request{networks, false}},
		{"the view is not followed any more", []error{forbidden}, "deploy/rbac", request{networks, true}, nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := New(Options{Client: &client.Client{}, Node: "node1"})
				told := func() bool {
					select {
					case <-s.Changes():
						return true
					default:
						return false
					}
				}
				fail := func(times int, every time.Duration) {
					for i := range times {
						s.recordResult(context.Background(), c.fails, c.errs[i%len(c.errs)])
						if c.between != nil {
							s.recordResult(context.Background(), *c.between, nil)
						}
						time.Sleep(every)
					}
				}
				fail(119, time.Second)
				if got := s.WatchErrors(WatchFailureTimeout); len(got) != 0 {
					t.Errorf("reported after 119 s: %q", got)
				}
				if got := s.WatchErrors(0); len(got) != 1 {
					t.Errorf("fails now: %q", got)
				}
				told()
				time.Sleep(time.Second)
				synctest.Wait()
				if got := s.WatchErrors(WatchFailureTimeout); !told() || len(got) != 1 || !strings.HasPrefix(got[0], "networks.picot.dev: ") || !strings.Contains(got[0], c.remedy) {
					t.Errorf("after 2 minutes: %q", got)
				}
				fail(24*60, time.Minute)
				if got := s.WatchErrors(WatchFailureTimeout); len(got) != 1 {
					t.Errorf("after a day: %q", got)
				}
				told()
				if c.ends == nil {
					s.forget(networks)
				} else if s.recordResult(context.Background(), *c.ends, nil); !told() {
					t.Error("Changes does not report the end")
				}
				if got := s.WatchErrors(0); len(got) != 0 {
					t.Errorf("after its end: %q", got)
				}
			})
		})
	}
}

// A server that is gone costs one log line a minute, however many requests fail, and one
// when it answers again.
func TestServerInTroubleIsOneLineAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		s := New(Options{Client: &client.Client{}, Node: "node1", Log: slog.New(slog.NewTextHandler(&log, nil))})
		requests := []request{{view{resource: "networks"}, false}, {view{resource: "fdbentries"}, false}, {view{resource: "neighbors"}, true}}
		for range 5 * 60 {
			for i, r := range requests {
				s.recordResult(t.Context(), r, &url.Error{Op: "Get", URL: fmt.Sprintf("https://10.0.0.1:6443/?timeout=%d", i), Err: errors.New("dial tcp 10.0.0.1:6443: connection refused")})
			}
			time.Sleep(time.Second)
		}
		if n := strings.Count(log.String(), "\n"); n != 5 || strings.Count(log.String(), "fdbentries.picot.dev, neighbors.picot.dev, networks.picot.dev: dial tcp 10.0.0.1:6443: connection refused: check that") != 4 {
			t.Errorf("%d lines in 5 minutes, want 5, and all resources with one cause and remedy in the last 4:\n%s", n, log.String())
		}
		log.Reset()
		for _, r := range requests {
			s.recordResult(t.Context(), r, nil)
		}
		if n := strings.Count(log.String(), "\n"); n != 1 || !strings.Contains(log.String(), "succeed again") || !strings.Contains(log.String(), "after=5m0s") {
			t.Errorf("when it answers again: %q", log.String())
		}
	})
}

func TestNamespacesAreNotInPicotsAPIGroup(t *testing.T) {
	s := New(Options{Client: &client.Client{}, Node: "node1"})
	s.recordResult(t.Context(), request{view{resource: client.ResourceNamespaces}, true}, errors.New("refused"))
	if got := s.WatchErrors(0); len(got) != 1 || !strings.HasPrefix(got[0], "namespaces: ") {
		t.Errorf("got %q", got)
	}
}
