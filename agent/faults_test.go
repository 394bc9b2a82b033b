// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/model"
)

// object returns the name of the device that an operation acts on, or "" if there is none.
func object(op string) string {
	_, rest, _ := strings.Cut(op, " ")
	name, _, _ := strings.Cut(rest, "/")
	return name
}

// firstApply lets a new agent apply the state good(). It returns the operations that the agent tried on the fake
// kernel, and the operations that succeeded.
func firstApply(t *testing.T) (tried, done []string) {
	inWorld(t, func(w *world) {
		w.start()
		w.listLinks()
		w.say(all(good()))
		w.pass(applyEvery)
		tried, done = w.devices.Ops(), w.mutations()
	})
	return tried, done
}

// The test makes each kernel operation fail in turn, once or permanently. The agent must still complete all other
// operations at the same time, and report the failure. It must retry with a growing backoff, and succeed once the fault
// ends. The agent must neither flood the log nor run in a busy loop.
func TestOneFailingOperationStopsNoOther(t *testing.T) {
	tried, done := firstApply(t)
	if len(tried) < 15 {
		t.Fatalf("the agent tried only %q, want at least 15 operations", tried)
	}
	for _, op := range tried {
		for _, forEver := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s for ever %v", op, forEver), func(t *testing.T) {
				inWorld(t, func(w *world) {
					if n := 1; forEver {
						w.devices.Fail(op, -1)
					} else {
						w.devices.Fail(op, n)
					}
					w.start()
					w.listLinks()
					w.say(all(good()))
					w.pass(applyEvery)
					w.othersLanded(op, done)
					w.named(op, forEver)
					w.closed("with the fault")
					if !forEver {
						w.pass(time.Minute)
						w.healed()
						return
					}
					calls, lines := w.devices.Calls(), w.log.count()
					w.pass(10 * time.Minute)
					if n := w.devices.Tries(op); n < 10 || n > 200 {
						t.Errorf("the agent tried the operation %d times in ten minutes, want 10 to 200", n)
					}
					if n := w.devices.Calls() - calls; n > 3000 {
						t.Errorf("%d kernel calls in ten minutes, want at most 3000", n)
					}
					if n := w.log.count() - lines; n > 10 {
						t.Errorf("%d log lines in ten minutes, want at most 10:\n%s", n, strings.Join(w.log.text[lines:], ""))
					}
					w.named(op, true)
					if err, ended := w.ended(); ended {
						t.Fatalf("the agent ended: %v", err)
					}
					w.devices.Fail(op, 0)
					w.pass(2*lastRetry + time.Second)
					w.healed()
				})
			})
		}
	}
}

// othersLanded fails the test unless the agent has made every change in the list "done". It ignores the changes of the
// device on which the operation op fails.
func (w *world) othersLanded(op string, done []string) {
	w.t.Helper()
	got := w.mutations()
	for _, m := range done {
		about := object(op)
		// The operation "place" chooses the worker for each new port, so its failure affects every workload device.
		if op == "place" {
			about = "v"
		}
		if about != "" && strings.HasPrefix(object(m), about) {
			continue
		}
		if object(op) == uplinkName && strings.HasPrefix(m, "manage") {
			continue // next hops on an uplink wait until the uplink works
		}
		if !slices.Contains(got, m) {
			w.t.Errorf("the change %q is missing from the first apply, which made:\n%s", m, strings.Join(got, "\n"))
		}
	}
}

// named checks that the agent reports the failure of op as a reason for not being ready. If the argument "fails" is
// false, named checks nothing.
func (w *world) named(op string, fails bool) {
	w.t.Helper()
	waiting := strings.Join(w.waiting(), "\n")
	if fails && (!strings.Contains(waiting, "injected failure") || !strings.Contains(waiting, object(op))) {
		w.t.Errorf("the agent does not report the failure of %q; it reports:\n%s", op, waiting)
	}
}

// healed fails the test unless the agent is ready, and its tables and devices are as they would be without the fault.
func (w *world) healed() {
	w.t.Helper()
	if waiting := w.waiting(); len(waiting) > 0 {
		w.t.Errorf("the agent is not ready: %q", waiting)
	}
	w.closed("healed")
	w.bound("healed", good())
	for _, line := range w.devices.State() {
		if (strings.HasPrefix(line, "v") && !strings.Contains(line, "up true silent true")) ||
			(!strings.HasPrefix(line, "pin") && !strings.Contains(line, "slots [0]")) {
			w.t.Errorf("a device is not fully set up: %s", line)
		}
	}
}

// When one kind of operation on routes or rules fails, the agent still sets up all devices and reports the failure.
func TestFailingRouteStopsNoOther(t *testing.T) {
	for _, op := range []routestest.Op{routestest.Lookup, routestest.Link, routestest.Neighbors, routestest.Manage,
		routestest.Routes, routestest.AddRoute, routestest.Rules, routestest.AddRule} {
		t.Run(string(op), func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.routes.FailNext(op, -1)
				w.start()
				w.listLinks()
				w.say(all(good()))
				w.pass(time.Second)
				for _, m := range w.devices.Mutations() {
					if strings.Contains(m, "down") {
						t.Errorf("the agent set a device down: %q", m)
					}
				}
				if ids := w.devices.IDs(); len(ids) != workloads+1 {
					t.Errorf("the pins are %v, want one for each workload and one for the uplink", ids)
				}
				w.ask(func() {
					logged := strings.Join(w.agent.status().Findings.Strings(), "\n")
					// The operation Manage only keeps a neighbor entry fresh. Its failure does not stop traffic, so it
					// needs no finding.
					if !strings.Contains(logged, "injected failure") && op != routestest.Manage {
						t.Errorf("the findings do not mention the failure: %s", logged)
					}
				})
				lines := w.log.count()
				w.pass(10 * time.Minute)
				if n := w.log.count() - lines; n > 10 {
					t.Errorf("%d log lines in ten minutes, want at most 10", n)
				}
				w.routes.FailNext(op, 0)
				w.pass(time.Minute)
				w.bound("in the end", good())
				w.mutations()
				if left := w.left(); len(left) != (workloads+1)+4+3+1 {
					t.Errorf("after the fault ended, the kernel has the wrong number of pins, routes, rules and neighbors: %q", left)
				}
			})
		})
	}
}

// If the agent keeps failing to close a removed port, the agent exits within a time limit. The error contains the
// port's name. The exit makes the kernel close the port's sockets. Until then, everything else keeps working.
func TestPortThatCannotBeClosedEndsTheAgent(t *testing.T) {
	for _, op := range []string{"down v1", "close v1"} {
		t.Run(op, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.started()
				w.devices.Fail(op, -1)
				s := good()
				delete(s.Endpoints, endpoint(1).EndpointKey)
				delete(s.Endpoints, endpoint(2).EndpointKey)
				w.say(model.Diff(good(), s))
				w.pass(time.Second)
				got := w.mutations()
				for _, m := range []string{"down v2", "close v2", "detach v2"} {
					if !slices.Contains(got, m) {
						t.Errorf("the change %q is missing from the apply, which made:\n%s", m, strings.Join(got, "\n"))
					}
				}
				if slices.Contains(got, "detach v1") {
					t.Error("the agent detached the XDP program before it closed the port")
				}
				w.named(op, true)
				w.pass(manager.CloseWithin - 2*time.Second)
				if err, ended := w.ended(); ended {
					t.Fatalf("the agent exited too early: %v", err)
				}
				w.pass(2*time.Second + lastRetry)
				err, ended := w.ended()
				if !ended || !errors.Is(err, manager.ErrNotClosed) || !strings.Contains(err.Error(), "default/p1") || !strings.Contains(err.Error(), "v1") {
					t.Fatalf("the agent exited: %v, with %v; want ErrNotClosed naming the endpoint and the device", ended, err)
				}
				w.die()
				w.closed("after the end")
			})
		})
	}
}

// If closing a port fails at first but succeeds within the time limit, the agent keeps running.
func TestPortThatClosesLate(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.devices.Fail("down v1", 5)
		s := good()
		delete(s.Endpoints, endpoint(1).EndpointKey)
		w.say(model.Diff(good(), s))
		w.pass(50 * time.Millisecond)
		w.say(model.Diff(s, good())) // the endpoint returns, but the agent must first finish closing the old port
		w.pass(time.Minute)
		if err, ended := w.ended(); ended {
			t.Fatal(err)
		}
		if got := w.mutations(); !slices.Contains(got, "detach v1") || !slices.Contains(got, "up v1") {
			t.Errorf("want v1 detached and set up again, got the changes:\n%s", strings.Join(got, "\n"))
		}
		w.healed()
	})
}

// Even if links and Networks change ten times per second, the agent retries a failing operation at most once per
// second.
func TestChangesDoNotDefeatTheBackoff(t *testing.T) {
	for _, op := range []string{"attach up0", "attach v1"} {
		t.Run(op, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.devices.Fail(op, -1)
				w.start()
				w.listLinks()
				w.say(all(good()))
				w.pass(time.Minute)
				before := w.devices.Tries(op)
				for i := range 600 {
					w.agent.links <- w.links
					n := good().Networks["red"]
					n.MTU = 1300 + i%2
					w.say(model.Delta{Networks: map[string]*model.Network{"red": &n}})
					w.pass(100 * time.Millisecond)
				}
				if n := w.devices.Tries(op) - before; n < 10 || n > 61 {
					t.Errorf("tried %d times in a minute of changes, want 10 to 61", n)
				}
				w.devices.Fail(op, 0)
				w.agent.links <- w.links
				w.pass(earlyRetry + applyEvery)
				w.healed()
			})
		})
	}
}
