// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/client"
)

// When list or watch requests have failed for WatchFailureTimeout, the Source reports a problem until they succeed
// again. The channel that Changes returns gets a signal when the problem appears and when it disappears.
func TestFailingWatchIsReportedAfterTheTimeout(t *testing.T) {
	forbidden := apierrors.NewForbidden(schema.GroupResource{Group: "picot.dev", Resource: "networks"}, "", errors.New("no role"))
	networks := view{resource: "networks"}
	for _, c := range []struct {
		name   string
		errs   []error
		remedy string
		fails  request
		// The fields "between" and "ends" are requests that succeed. "between" comes between the failed requests, and
		// "ends" clears the reported problem.
		between, ends *request
	}{
		{"a list is forbidden", []error{forbidden}, "chart or manifests", request{networks, false}, nil, &request{networks, false}},
		{"a list is forbidden, then a streamed one succeeds", []error{forbidden}, "chart or manifests", request{networks, false}, nil, &request{networks, true}},
		{"a watch is forbidden while lists succeed", []error{forbidden}, "chart or manifests", request{networks, true}, &request{networks, false}, &request{networks, true}},
		{"an error that changes", []error{errors.New("port 1"), errors.New("port 2")}, "check that the API server runs", request{networks, false}, nil, &request{networks, false}},
		{"the watch is no longer needed", []error{forbidden}, "chart or manifests", request{networks, true}, nil, nil},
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
				if got := s.WatchFindings(true).Only(finding.Unready); len(got) != 0 {
					t.Errorf("after 119 s: got the findings %q, want none that makes the agent unready", got)
				}
				if got := s.WatchFindings(true); len(got) != 1 {
					t.Errorf("while the request fails: got the findings %q, want one", got)
				}
				told()
				time.Sleep(time.Second)
				synctest.Wait()
				if got := s.WatchFindings(true).Only(finding.Unready); !told() || len(got) != 1 || !strings.HasPrefix(got[0].Cause, "networks.picot.dev: ") || !strings.Contains(got[0].Text(), c.remedy) {
					t.Errorf("after 2 minutes: got the findings %q, want one with the cause and the remedy", got)
				}
				fail(24*60, time.Minute)
				if got := s.WatchFindings(true).Only(finding.Unready); len(got) != 1 {
					t.Errorf("after a day: got the findings %q, want one", got)
				}
				told()
				if c.ends == nil {
					s.forget(networks)
				} else {
					s.recordResult(context.Background(), *c.ends, nil)
					if !told() {
						t.Error("Changes does not report the end of the failure")
					}
				}
				if got := s.WatchFindings(true); len(got) != 0 {
					t.Errorf("after the failure ended: got the findings %q, want none", got)
				}
			})
		})
	}
}

func TestMissingCRDIsUnreadyAtOnce(t *testing.T) {
	s := New(Options{Client: &client.Client{}, Node: "node1"})
	list := request{view{resource: "networks"}, false}
	s.recordResult(t.Context(), list, apierrors.NewNotFound(schema.GroupResource{Group: "picot.dev", Resource: "networks"}, ""))
	if got := s.WatchFindings(true); len(got) != 1 || got.Ready() || !strings.Contains(got[0].Remedy, "install picot's CRDs") {
		t.Errorf("ready is %t with the findings %q, want unready with the remedy to install the CRDs", got.Ready(), got)
	}
	s.recordResult(t.Context(), list, nil)
	if got := s.WatchFindings(true); len(got) != 0 {
		t.Errorf("after the CRD has returned: got the findings %q, want none", got)
	}
}

func TestServerThatIsGoneIsOneFinding(t *testing.T) {
	s := New(Options{Client: &client.Client{}, Node: "node1"})
	for i, r := range []request{{view{resource: "networks"}, false}, {view{resource: "fdbentries"}, false}, {view{resource: "neighbors"}, true}} {
		s.recordResult(t.Context(), r, &url.Error{Op: "Get", URL: "https://10.0.0.1:6443/", Err: fmt.Errorf("read tcp 10.0.0.2:4000%d: connection reset", i)})
	}
	for _, listed := range []bool{true, false} {
		got := s.WatchFindings(listed)
		if len(got) != 1 || got.Ready() != listed || !strings.HasPrefix(got[0].Cause, "fdbentries.picot.dev, neighbors.picot.dev, networks.picot.dev: read tcp") {
			t.Errorf("listed %t: ready is %t with the findings %q, want one finding for all resources", listed, got.Ready(), got)
		}
	}
}

func TestNamespacesAreNotInPicotsAPIGroup(t *testing.T) {
	s := New(Options{Client: &client.Client{}, Node: "node1"})
	s.recordResult(t.Context(), request{view{resource: client.ResourceNamespaces}, true}, errors.New("refused"))
	if got := s.WatchFindings(true); len(got) != 1 || !strings.HasPrefix(got[0].Cause, "namespaces: ") {
		t.Errorf("got the findings %q, want one for namespaces", got)
	}
}

// An API server that restarts may refuse valid credentials for a moment.
func TestOnlyALastingRefusalIsAFaultOfCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Client: &client.Client{}, Node: "node1"})
		list := request{view{resource: "networks"}, false}
		forbidden := apierrors.NewForbidden(schema.GroupResource{Group: "picot.dev", Resource: "networks"}, "", errors.New("no role"))
		unauthorized := apierrors.NewUnauthorized("unknown token")
		for i, x := range []struct {
			err  error
			want finding.Code
		}{
			{forbidden, finding.APIForbidden},
			{errors.New("connection refused"), finding.APIUnreachable},
			{unauthorized, finding.APIUnreachable},
			{errors.New("connection refused"), finding.APIUnreachable},
			{unauthorized, finding.APIUnreachable},
			{unauthorized, finding.APIForbidden},
		} {
			s.recordResult(t.Context(), list, x.err)
			time.Sleep(startingRefusal)
			if got := s.WatchFindings(true); len(got) != 1 || got[0].Code != x.want {
				t.Errorf("after request %d: got the findings %q, want %s", i, got, x.want)
			}
		}
	})
}
