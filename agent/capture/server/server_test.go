// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
)

// onePort is a node whose only port belongs to the endpoint default/p1.
type onePort struct {
	Node
	id table.PortID
}

func (n onePort) Ports() map[string]ports.Port {
	return map[string]ports.Port{"v1": {ID: n.id, Endpoint: model.EndpointKey{Namespace: "default", Name: "p1"}}}
}

// A capture finds the endpoint of a newly added port at its next lookup. If the agent's event loop is busy, the capture
// waits for the loop only once, not once per frame.
func TestCaptureAsksForEndpointsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id, busy := table.NewPortID(1, 1), false
		s := &Server{Node: onePort{id: id}, InLoop: func(ctx context.Context, f func()) error {
			if busy {
				<-ctx.Done()
				return ctx.Err()
			}
			f()
			return nil
		}}
		c := &capturing{server: s, ctx: context.Background(), lastLookup: time.Now()}
		took := func(want string) time.Duration {
			t.Helper()
			start := time.Now()
			if got := c.Endpoint(id); got != want {
				t.Errorf("port %v is %q, want %q", id, got, want)
			}
			return time.Since(start)
		}
		took("")
		time.Sleep(lookupInterval)
		took("default/p1")

		c.endpoints = nil
		time.Sleep(lookupInterval)
		busy = true
		if d := took(""); d != lookupInterval {
			t.Errorf("the capture waited %v for a busy event loop, want %v", d, lookupInterval)
		}
		if d := took(""); d != 0 {
			t.Errorf("the next frame waited %v, want no wait", d)
		}
		busy = false
		time.Sleep(lookupInterval)
		took("default/p1")
	})
}

// The server rejects a filter parameter that is misspelt, repeated or empty. If the server ignored such a parameter,
// the capture would show every frame.
func TestCaptureRefusesUnknownParameters(t *testing.T) {
	mux := http.NewServeMux()
	new(Server).Handle(context.Background(), mux)
	for query, say := range map[string]string{
		"prot=v1": `unknown parameter "prot"`, "port=v1&port=v2": `parameter "port" is given 2 times`, "ip=": "--ip is given, but empty",
	} {
		rec := httptest.NewRecorder()
		mux.ServeHTTP(rec, httptest.NewRequest(http.MethodGet, "/capture?"+query, nil))
		if rec.Code != http.StatusBadRequest || !strings.Contains(rec.Body.String(), say) {
			t.Errorf("%s: got %d %q, want status 400 with the reason", query, rec.Code, rec.Body)
		}
	}
}
