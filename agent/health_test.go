// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/device/devicetest"
	"picot.dev/picot/agent/lifecycle/health"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/xsk/xdp"
)

// probe sends a request to one of the agent's health endpoints, and returns the response.
func (w *world) probe(path string) (code int, body string) {
	w.t.Helper()
	mux := http.NewServeMux()
	w.agent.health(mux, publish.Readiness)
	r := httptest.NewRecorder()
	mux.ServeHTTP(r, httptest.NewRequest(http.MethodGet, path, nil))
	return r.Code, r.Body.String()
}

// probes fails the test unless the liveness and readiness endpoints return the given HTTP status codes.
func (w *world) probes(what string, live, ready int) {
	w.t.Helper()
	for path, want := range map[string]int{"/livez": live, "/readyz": ready, "/healthz": ready} {
		if code, body := w.probe(path); code != want {
			w.t.Errorf("%s: %s is %d, want %d: %s", what, path, code, want, body)
		}
	}
}

const good200, bad503 = http.StatusOK, http.StatusServiceUnavailable

// The health endpoints detect a hung event loop without help from that loop. The endpoints report success again when
// the loop resumes.
func TestHungLoopIsSeen(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start()
		w.pass(time.Minute)
		w.probes("before the sources have synced", good200, bad503)
		w.listLinks()
		w.say(all(good()))
		w.pass(time.Second)
		w.probes("after the sources have synced", good200, good200)
		w.pass(time.Hour)
		w.probes("idle for an hour", good200, good200)

		release := make(chan struct{})
		go func() { _ = w.agent.ask(context.Background(), func() { <-release }) }()
		w.pass(health.HungAfter - tick - time.Second)
		w.probes("slow", good200, good200)
		w.pass(tick + 2*time.Second)
		w.probes("hung", bad503, bad503)
		if _, body := w.probe("/livez"); !strings.Contains(body, "the event loop has made no progress") {
			t.Errorf("/livez does not mention the hung event loop: %s", body)
		}
		close(release)
		synctest.Wait()
		w.probes("again", good200, good200)
	})
}

// slowKernel is a fake kernel in which attaching each XDP program takes a long time.
type slowKernel struct {
	*devicetest.Kernel
	each time.Duration
}

func (k slowKernel) Attach(o xdp.AttachOptions) (device.Program, error) {
	time.Sleep(k.each)
	return k.Kernel.Attach(o)
}

// The agent may need many slow steps to apply its state. That does not count as a hang, even if all steps together take
// much longer than the hang timeout.
func TestSlowApplyIsNoHang(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start()
		slow := slowKernel{w.devices, health.HungAfter - time.Second}
		w.kernel.Kernel = slow
		began := time.Now()
		w.listLinks()
		w.say(all(good()))
		for len(w.devices.IDs()) < workloads+1 {
			w.pass(time.Second)
			if code, body := w.probe("/livez"); code != good200 {
				t.Fatalf("/livez failed after %v: %s", time.Since(began), body)
			}
		}
		if took := time.Since(began); took < 2*health.HungAfter {
			t.Errorf("the apply took only %v, want at least twice the hang timeout", took)
		}
	})
}

// The detailed health report names each device that has failed.
func TestHealthDetailNamesEachResource(t *testing.T) {
	inWorld(t, func(w *world) {
		w.devices.Fail("attach v2", -1)
		w.devices.Fail("check up0", -1)
		w.start()
		w.listLinks()
		w.say(all(good()))
		w.pass(time.Second)
		_, body := w.probe("/healthz")
		var detail finding.Report
		if err := json.Unmarshal([]byte(body), &detail); err != nil {
			t.Fatal(err)
		}
		bad := detail.Findings.Only(finding.Unready).Strings()
		if text := strings.Join(bad, "\n"); detail.Ready || len(bad) != 2 || !strings.Contains(text, "v2") || !strings.Contains(text, uplinkName) {
			t.Errorf("ready is %v with the findings %q, want not ready because of v2 and the uplink", detail.Ready, bad)
		}
		w.probes("with two failed devices", good200, bad503)
	})
}

// If the watch on a source of state fails after the first sync, the agent prints the remedy. The agent is not ready
// until the watch works again.
func TestFailingWatchMakesTheAgentNotReady(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start()
		w.listLinks()
		w.say(all(good()))
		w.pass(time.Second)
		w.probes("in sync", good200, good200)
		w.agent.desired <- update{synced: true, findings: finding.List{{Code: finding.APIForbidden, Severity: finding.Unready, Remedy: "install picot's chart or manifests again"}}}
		w.pass(time.Second)
		w.probes("failing watch", good200, bad503)
		if _, body := w.probe("/readyz"); !strings.Contains(body, "chart or manifests") {
			t.Errorf("/readyz does not show the remedy: %s", body)
		}
		w.agent.desired <- update{synced: true}
		w.pass(time.Second)
		w.probes("after the watch recovered", good200, good200)
	})
}

func TestBriefStatusGivesTheSameSummary(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.ask(func() {
			full, brief := w.agent.status(), w.agent.briefStatus()
			brief.Ready = brief.Findings.Ready()
			if got, want := brief.Summary(), full.Summary(); !reflect.DeepEqual(got, want) || want.Ports == 0 || want.Peers == 0 {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	})
}

// The supervisor receives heartbeats while the event loop and the workers run. The heartbeats stop while the loop or
// any worker is stuck. The loop does not count as stuck if it has ended, or if it waits for the new agent during an
// upgrade.
func TestPulseStopsWithTheLoopOrAWorker(t *testing.T) {
	inWorld(t, func(w *world) {
		var count, worker atomic.Uint64
		w.config.Pulse = count.Store
		w.started()
		w.ask(func() {
			w.agent.pulse.Workers = func() []uint64 { return []uint64{uint64(time.Now().Unix()), worker.Load()} }
		})
		want := func(what string, workerRuns bool, state string) {
			t.Helper()
			w.pass(2 * time.Second)
			before := count.Load()
			if workerRuns {
				worker.Add(1)
			}
			w.pass(2 * time.Second)
			got := "beats"
			if now := count.Load(); now == 0 {
				got = "suspended"
			} else if now == before {
				got = "stands"
			}
			if got != state {
				t.Errorf("%s: the pulse %s, want %s", what, got, state)
			}
		}
		want("idle", true, "beats")
		want("stuck worker", false, "stands")
		release := make(chan struct{})
		go func() { _ = w.agent.ask(w.t.Context(), func() { <-release }) }()
		want("stuck loop", true, "stands")
		release <- struct{}{}
		go func() { _ = w.agent.askForSuccessor(w.t.Context(), func() { <-release }) }()
		want("takeover", true, "suspended")
		release <- struct{}{}
		want("failed takeover", true, "beats")
		w.cancel()
		want("ended", true, "suspended")
	})
}
