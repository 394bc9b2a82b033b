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

// The agent never changes a device that the node uses: not when an endpoint for the device is created, not on a retry,
// and not when the endpoint is deleted. The agent reports the device and stays ready.
func TestDeviceTheNodeUsesIsNotTouched(t *testing.T) {
	inWorld(t, func(w *world) {
		w.up(101)
		w.devices.Use(101, true)
		w.start()
		w.listLinks()
		w.say(all(good()))
		w.pass(10 * time.Minute)
		if waiting := w.waiting(); len(waiting) > 0 {
			t.Errorf("the agent is not ready: %q", waiting)
		}
		w.problem("default/p1: interface v1: not usable as a workload port", true)
		w.say(model.Diff(good(), without(1)))
		w.pass(time.Minute)
		w.problem("v1", false)
		for _, m := range w.mutations() {
			if strings.Contains(m, " v1") {
				t.Errorf("the agent changed a device that the node uses: %q", m)
			}
		}
	})
}

// problem fails the test unless a problem in the agent's status contains text. If want is false, no problem may contain
// text.
func (w *world) problem(text string, want bool) {
	w.t.Helper()
	w.ask(func() {
		problems := w.agent.status().Findings.Only(finding.Problem).Strings()
		if got := slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, text) }); got != want {
			w.t.Errorf("a problem contains %q: %v, want the opposite; the problems are %q", text, got, problems)
		}
	})
}

// If the node itself begins to use a port's device, the agent closes the port by its next periodic check (refresh). The
// agent keeps the XDP program and changes nothing else on the device, even when the endpoint is deleted.
func TestPortWhoseDeviceTheNodeBeginsToUse(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		w.devices.Use(101, true)
		w.pass(aRefresh)
		w.want("when the node uses the device", "close v1")
		w.problem("default/p1: interface v1: not usable", true)
		w.devices.Use(101, false)
		w.pass(lastRetry)
		w.want("when the node no longer uses the device", "open v1/0", "slot v1/0")
		w.healed()
		w.devices.Use(101, true)
		w.pass(aRefresh)
		w.mutations()
		w.say(model.Diff(good(), without(1)))
		w.pass(time.Second)
		w.want("after the endpoint was deleted", "detach v1", "release v1", "restore v1")
	})
}

// When an endpoint is deleted, the agent restores the device's original settings, but leaves it down even if it was up
// before. An agent that starts later does the same.
func TestReleasedDeviceGetsItsSettingsBackAndStaysDown(t *testing.T) {
	for _, later := range []bool{false, true} {
		inWorld(t, func(w *world) {
			before := w.devices.State()
			w.up(101)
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
				t.Errorf("with a later agent %v: the settings were not restored: before %q, after %q", later, before, after)
			}
			if names := ports.OriginalsIn(w.config.RunDir).Names(); slices.Contains(names, "v1") {
				t.Errorf("with a later agent %v: the original settings of v1 are still recorded: %q", later, names)
			}
		})
	}
}

// Network IDs and segments (the numbers that identify endpoints in the SRv6 header) have 24 bits. The tables must keep
// all bits, so that two numbers that differ only in a high bit stay separate.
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
