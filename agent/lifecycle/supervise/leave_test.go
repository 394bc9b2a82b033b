// SPDX-License-Identifier: Apache-2.0

package supervise

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

func TestHookMarksTheAgentAsLeavingUntilItIsReplaced(t *testing.T) {
	dir := t.TempDir()
	leaving := control.Leaving(dir)
	testkit.Must(t, os.WriteFile(string(leaving), nil, 0o600)) // as a killed hook leaves its socket
	var marked []bool
	testkit.Must(t, awaitSuccessor(t.Context(), leaving, func(context.Context) bool {
		marked = append(marked, leaving.IsSet())
		return len(marked) < 2
	}))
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
	}))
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

// An error would become a warning Event.
func TestHookSucceedsWithoutAnAgent(t *testing.T) {
	testkit.Must(t, AwaitSuccessor(t.Context(), t.TempDir()))
}
