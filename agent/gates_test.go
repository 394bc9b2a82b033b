// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/source"
)

// orders are all orders of n things.
func orders(n int) (all [][]int) {
	if n == 0 {
		return [][]int{nil}
	}
	for _, o := range orders(n - 1) {
		for at := range n {
			next := append(append(append([]int{}, o[:at]...), n-1), o[at:]...)
			all = append(all, next)
		}
	}
	return all
}

// Nothing is touched before every source has reported everything once, in any
// order they speak; then everything is, once.
func TestNothingIsTouchedBeforeAllGatesAreOpen(t *testing.T) {
	half := func(first bool) model.Delta {
		d := all(good())
		if first {
			return model.Delta{Networks: d.Networks, Nodes: d.Nodes, Endpoints: d.Endpoints}
		}
		return model.Delta{FDB: d.FDB, Neighbors: d.Neighbors}
	}
	const links, firstHalf, secondHalf, routesChanged = 0, 1, 2, 3
	var state string
	for _, order := range orders(4) {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.start()
				listed, logged := false, 0
				for _, what := range order {
					switch what {
					case links:
						w.listLinks()
						listed = true
					case firstHalf, secondHalf:
						logged++
						if d := half(what == firstHalf); logged == 2 {
							w.say(d)
						} else {
							w.sayNot(d)
						}
					case routesChanged:
						w.agent.routes <- struct{}{}
					}
					w.pass(2 * defaultRefresh)
					if !listed || logged < 2 {
						w.want("before the gates are open")
						if w.agent.applies > 0 || w.agent.node.Status().Snapshot > 0 {
							t.Errorf("%d applies, snapshot %d", w.agent.applies, w.agent.node.Status().Snapshot)
						}
						if len(w.waiting()) == 0 {
							t.Error("ready before the gates are open")
						}
					}
				}
				w.pass(time.Second)
				w.closed("after all")
				w.bound("after all", good())
				if waiting := w.waiting(); len(waiting) > 0 {
					t.Errorf("waiting: %q", waiting)
				}
				if n := len(w.mutations()); n != fromNothing {
					t.Errorf("%d mutations, want %d", n, fromNothing)
				}
				now := fmt.Sprint(w.devices.State())
				if state == "" {
					state = now
				}
				if now != state {
					t.Errorf("state\n%s\nin another order\n%s", now, state)
				}
				w.pass(10 * defaultRefresh)
				w.want("in ten refreshes")
			})
		})
	}
}

// fromNothing is what a node of good takes: attach, silence, open, slot, up for
// each workload; attach, open, slot for the uplink; two routes for the own
// locator, one guard, one next hop, three rules, one managed neighbour.
const fromNothing = 5*workloads + 3 + 2 + 1 + 1 + 3 + 1

// A source that never lists keeps the gate shut.
func TestSilentSourceKeepsTheGateShut(t *testing.T) {
	for name, speak := range map[string]func(*world){
		"links never":   func(w *world) { w.say(all(good())) },
		"desired never": func(w *world) { w.listLinks() },
		"desired never complete": func(w *world) {
			w.listLinks()
			w.sayNot(all(good()))
		},
		"no source": func(*world) {},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.start()
				speak(w)
				w.pass(time.Hour)
				w.want("in an hour")
				if len(w.waiting()) == 0 {
					t.Error("ready")
				}
			})
		})
	}
}

// The agent acts on what the API server lists once the bindings of every network with an
// endpoint here are listed, too. The endpoints of earlier changes count.
func TestGateWaitsForBindingsOfHostedNetworks(t *testing.T) {
	key := func(name string) model.EndpointKey { return model.EndpointKey{Namespace: "default", Name: name} }
	here := map[model.EndpointKey]string{}
	open := source.Gates{Networks: true, Nodes: true, Endpoints: true, Policies: true, Own: true, Held: true}
	for i, c := range []struct {
		change model.Delta
		hosted map[string]bool
		own    bool
		want   bool
	}{
		{model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{key("a"): {Network: "red"}, key("b"): {Network: "blue"}}}, nil, true, false},
		{model.Delta{}, map[string]bool{"red": true}, true, false},
		{model.Delta{}, map[string]bool{"red": true, "blue": true}, false, false},
		{model.Delta{}, map[string]bool{"red": true, "blue": true}, true, true},
		{model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{key("b"): nil}}, map[string]bool{"red": true}, true, true},
	} {
		open.Hosted = c.hosted
		open.Own = c.own
		if got := allListed(here, &c.change, &open); got != c.want {
			t.Errorf("step %d: open is %t", i, got)
		}
	}
	open.Held = false
	if allListed(here, &model.Delta{}, &open) {
		t.Error("open before the bindings of a held external port are listed")
	}
}
