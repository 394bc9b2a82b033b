// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// A device that the node uses is not touched at any time: not when its endpoint
// comes, not at an attempt again, not when the endpoint goes. It is named, and the
// agent is ready without it.
func TestDeviceTheNodeUsesIsNotTouched(t *testing.T) {
	inWorld(t, func(w *world) {
		w.up(101)
		w.devices.Use(101, true)
		w.start()
		w.listLinks()
		w.say(all(good()))
		w.pass(10 * time.Minute)
		if waiting := w.waiting(); len(waiting) > 0 {
			t.Errorf("not ready: %q", waiting)
		}
		w.problem("default/p1: interface v1: not usable as a workload port", true)
		w.say(model.Diff(good(), without(1)))
		w.pass(time.Minute)
		w.problem("v1", false)
		for _, m := range w.mutations() {
			if strings.Contains(m, " v1") {
				t.Errorf("%q", m)
			}
		}
	})
}

// problem wants a text in the problems of the status, or not.
func (w *world) problem(text string, want bool) {
	w.t.Helper()
	w.ask(func() {
		problems := w.agent.status().Findings.Only(finding.Problem).Strings()
		if got := slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, text) }); got != want {
			w.t.Errorf("%q in the problems: %v; they are %q", text, got, problems)
		}
	})
}

// A port whose device the node begins to use closes within a refresh, its program
// stays, and nothing else of the device is touched, even when the endpoint goes.
func TestPortWhoseDeviceTheNodeBeginsToUse(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.devices.Use(101, true)
		w.pass(aRefresh)
		w.want("the node uses it", "close v1")
		w.problem("default/p1: interface v1: not usable", true)
		w.devices.Use(101, false)
		w.pass(lastRetry)
		w.want("it does not any more", "open v1/0", "slot v1/0")
		w.healed()
		w.devices.Use(101, true)
		w.pass(aRefresh)
		w.mutations()
		w.say(model.Diff(good(), without(1)))
		w.pass(time.Second)
		w.want("the endpoint goes", "detach v1", "restore v1")
	})
}

// What a port changes on its device is put back when the endpoint goes, by this
// agent or one that starts later.
func TestSettingsAreRestoredWhenThePortGoes(t *testing.T) {
	for _, later := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.up(101)
			before := w.devices.State()
			w.started()
			if later {
				w.die()
				w.start()
				w.listLinks()
				w.say(all(without(1)))
			} else {
				w.say(model.Diff(good(), without(1)))
			}
			w.pass(time.Minute)
			if after := w.devices.State(); !slices.Contains(after, before[1]) {
				t.Errorf("later %v: before %q, after %q", later, before, after)
			}
			if names := ports.OriginalsIn(w.config.RunDir).Names(); slices.Contains(names, "v1") {
				t.Errorf("later %v: still recorded: %q", later, names)
			}
		})
	}
}

// Networks or segments whose numbers differ only in a high bit must stay separate.
func TestTablesHaveEveryBitOfNetworkIDsAndSegments(t *testing.T) {
	const id, segment = 1<<24 - 1, 1<<24 - 2
	s := good()
	for name, n := range s.Networks {
		n.ID = id
		s.Networks[name] = n
	}
	for key, e := range s.Endpoints {
		e.Segment = segment
		s.Endpoints[key] = e
	}
	for _, b := range s.FDB {
		b.Segment = segment
	}
	inWorld(t, func(w *world) {
		w.start()
		w.listLinks()
		w.say(all(s))
		w.pass(time.Second)
		w.ask(func() {
			tables := w.agent.node.Snapshot()
			p := tables.Ports[1]
			if got := tables.FDB(p.Net, p.MAC.Uint64()).Segment(); p.Network != id || p.Segment != segment || got != segment {
				t.Errorf("the port has the network %#x and the segment %#x, and its FDB entry has the segment %#x", p.Network, p.Segment, got)
			}
		})
	})
}
