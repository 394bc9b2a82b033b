// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// noAnswer stands for an agent that sees no successor which lacks room.
func noAnswer(ctx context.Context) bool {
	<-ctx.Done()
	return false
}

func TestHookMarksTheAgentAsLeavingUntilItIsReplaced(t *testing.T) {
	dir := t.TempDir()
	leaving := control.Leaving(dir)
	testkit.Must(t, os.WriteFile(string(leaving), nil, 0o600)) // as a killed hook leaves its socket
	var marked []bool
	testkit.Must(t, awaitSuccessor(t.Context(), leaving, func(context.Context) bool {
		marked = append(marked, leaving.IsSet())
		return len(marked) < 2
	}, noAnswer))
	if len(marked) != 2 || marked[0] || !marked[1] {
		t.Errorf("the marker at each check: %v, want it only once the agent was seen to forward", marked)
	}
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("the hook left %v (error: %v)", left, err)
	}
}

// In a rollout, the marker would make the next agent believe that the new pod is deleted.
func TestHookOfAReplacedAgentEndsAtOnce(t *testing.T) {
	checks := 0
	testkit.Must(t, awaitSuccessor(t.Context(), control.Leaving("/nonexistent"), func(context.Context) bool {
		checks++
		return false
	}, noAnswer))
	if checks != 1 {
		t.Errorf("the hook checked %d times, want once", checks)
	}
}

// An unready agent may still forward. If it does not, a standby sees the marker and takes the node back.
func TestHookWaitsOnlyForALiveAgent(t *testing.T) {
	for _, live := range []bool{true, false} {
		dir := t.TempDir()
		l, err := net.Listen("unix", control.Socket(dir))
		testkit.Must(t, err)
		agent := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var report finding.Report
			if r.URL.Path == "/readyz" || !live {
				report.Findings = finding.List{{Code: finding.TakeoverUnconfirmed, Severity: finding.Unready}}
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_ = json.NewEncoder(w).Encode(report)
		})}}
		agent.Start()
		if got := forwards(t.Context(), dir); got != live {
			t.Errorf("the unready agent is live: %t, and the hook waits: %t", live, got)
		}
		agent.Close()
	}
}

// The agent stays live for a number of checks after its answer. Only a hook that keeps waiting makes them all.
func TestHookEndsEarlyOnlyIfTheSuccessorIsBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		code  int
		body  string
		waits bool
	}{
		"blocked":                           {http.StatusOK, "true", false},
		"the API server does not answer":    {http.StatusOK, "false", true},
		"the agent does not know this path": {http.StatusNotFound, "404 page not found", true},
	} {
		dir := t.TempDir()
		l, err := net.Listen("unix", control.Socket(dir))
		testkit.Must(t, err)
		var asked, checksSince atomic.Int32
		limit := int32(3)
		if !c.waits {
			limit = int32(leaveWithin/leaveInterval) / 2 // a busy machine may take some checks to read the answer
		}
		agent := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/successor":
				asked.Add(1)
				w.WriteHeader(c.code)
				_, _ = w.Write([]byte(c.body))
			case asked.Load() > 0 && checksSince.Add(1) > limit:
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})}}
		agent.Start()
		testkit.Must(t, AwaitSuccessor(t.Context(), dir))
		agent.Close()
		if waited := checksSince.Load() > limit; waited != c.waits || asked.Load() != 1 {
			t.Errorf("%s: the hook asked %d times, and waited for the agent's end: %t", name, asked.Load(), waited)
		}
	}
}

// An error would become a warning Event.
func TestHookSucceedsWithoutAnAgent(t *testing.T) {
	testkit.Must(t, AwaitSuccessor(t.Context(), t.TempDir()))
}
