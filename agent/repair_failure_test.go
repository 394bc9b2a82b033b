// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk/xdp"
)

const aRefresh = defaultRefresh + defaultRefresh/4 + time.Second

// up sets a device up, as if someone had done so before the agent started.
func (w *world) up(ifindex int) {
	w.t.Helper()
	if err := w.devices.Up(ifindex); err != nil {
		w.t.Fatal(err)
	}
	w.mutations()
}

// began works like started, but does not require the agent to become ready.
func (w *world) began() {
	w.t.Helper()
	w.start()
	w.listLinks()
	w.say(all(good()))
	w.pass(applyEvery)
}

// repairs lists every repair of a port, and every step of attaching a new port. Each entry includes the damage that
// makes the repair necessary. The test makes the operations in "ops" fail, and expects the agent to report the last of
// these operations. If "open" is true, the agent must set the device down, because it is not closed or has lost its
// XDP program.
var repairs = []struct {
	name   string
	before func(*world) // runs before the agent starts
	after  func(*world) // runs after the agent has started
	ops    []string
	open   bool
	other  bool // true if the agent can repair the damage by other operations
}{
	{name: "pin", after: func(w *world) { w.devices.LosePin("v1") }, ops: []string{"pin v1"}},
	{name: "slot", after: func(w *world) { w.devices.LoseSlot("v1", 0) }, ops: []string{"slot v1/0"}},
	{name: "settings", after: func(w *world) { w.devices.LoseSilence(101) }, ops: []string{"silence v1"}},
	{name: "link", after: func(w *world) { w.devices.LoseLink("v1") }, ops: []string{"attach v1"}, open: true},
	{name: "program in the link", after: func(w *world) { w.devices.ExchangeProgram("v1") }, ops: []string{"exchange v1"}, open: true, other: true},
	{name: "the check itself fails", after: func(*world) {}, ops: []string{"keep v1"}, open: true},
	{name: "socket", after: func(w *world) {
		w.ask(func() { w.loseSocket("v1") })
	}, ops: []string{"open v1/0"}},
	{name: "socket, and the pin", after: func(w *world) {
		w.devices.LosePin("v1")
		w.ask(func() { w.loseSocket("v1") })
	}, ops: []string{"pin v1", "attach v1"}},
	{name: "bridge", after: func(w *world) { w.devices.Reopen(101) }, ops: []string{"shut v1"}, open: true},
	{name: "first attach: bridge", before: func(w *world) { w.up(101) }, ops: []string{"shut v1"}, open: true},
	{name: "first attach: query", before: func(w *world) { w.up(101) }, ops: []string{"query v1"}, open: true},
	{name: "first attach: record", before: func(w *world) { w.up(101) }, ops: []string{"settings v1"}, open: true},
	{name: "first attach: settings", before: func(w *world) { w.up(101) }, ops: []string{"silence v1"}},
	{name: "first attach: program", before: func(w *world) { w.up(101) }, ops: []string{"attach v1"}, open: true},
	{name: "first attach: place", before: func(w *world) { w.up(101) }, ops: []string{"place"}},
	{name: "first attach: socket", before: func(w *world) { w.up(101) }, ops: []string{"open v1/0"}},
	{name: "first attach: slot", before: func(w *world) { w.up(101) }, ops: []string{"slot v1/0"}},
	{name: "first attach: up", ops: []string{"up v1"}},
	{name: "link, of a port that waits for its socket", before: func(w *world) { w.up(101) },
		after: func(w *world) { w.devices.LoseLink("v1") }, ops: []string{"open v1/0", "attach v1"}, open: true},
	{name: "left-over", before: func(w *world) {
		w.plug(109, "v9")
		w.devices.Plant(xdp.AttachOptions{IfIndex: 109, Kind: xdp.Workload, Queues: 1, Name: "v9"}, true)
	}, ops: []string{"remove-pin v9"}},
	{name: "uplink: pin", after: func(w *world) { w.devices.LosePin(uplinkName) }, ops: []string{"pin up0"}},
	{name: "uplink: slot", after: func(w *world) { w.devices.LoseSlot(uplinkName, 0) }, ops: []string{"slot up0/0"}},
	{name: "uplink: link", after: func(w *world) { w.devices.LoseLink(uplinkName) }, ops: []string{"attach up0"}},
	{name: "uplink: program in the link", after: func(w *world) { w.devices.ExchangeProgram(uplinkName) }, ops: []string{"exchange up0"}, other: true},
}

// unrepaired causes the damage of repairs[i]. It makes the repair operations fail permanently, and also the operations
// in the argument "more".
func (w *world) unrepaired(i int, more ...string) {
	w.t.Helper()
	m := repairs[i]
	fail := func() {
		for _, op := range append(m.ops, more...) {
			w.devices.Fail(op, -1)
		}
	}
	if m.before != nil {
		m.before(w)
	}
	if m.before != nil || m.after == nil {
		fail()
		w.began()
	} else {
		w.started()
	}
	fail()
	if m.after != nil {
		m.after(w)
	}
}

// If the agent cannot check a port for lack of file descriptors, the agent must not conclude that the XDP program is
// gone.
func TestPortOutlastsALackOfFileDescriptors(t *testing.T) {
	inWorld(t, func(w *world) {
		w.started()
		kept := w.devices.Tries("keep v1")
		w.devices.FailWith("keep v1", 2, unix.EMFILE)
		w.pass(aRefresh + lastRetry)
		w.want("two checks could not run")
		w.healed()
		if checks := w.devices.Tries("keep v1") - kept; checks < 3 {
			t.Errorf("the agent checked the port %d times, want at least 3", checks)
		}
	})
}

// If a port cannot be repaired, the agent reports the port and keeps it isolated from the host. Normally its bridge
// isolates the port. If it has left the bridge, the agent sets the device down. The agent serves the
// other ports, does not flood the log, and repairs the port as soon as possible. The port stays isolated if the agent
// exits.
func TestUnrepairablePortIsClosedAndNamed(t *testing.T) {
	testkit.SkipInCore(t, "seconds of CPU time")
	for i, m := range repairs {
		for _, ends := range []bool{false, true} {
			name := m.name
			if ends {
				name += ", then the end"
			}
			t.Run(name, func(t *testing.T) {
				inWorld(t, func(w *world) {
					w.unrepaired(i)
					w.pass(aRefresh)
					w.closed("after a refresh")
					fails := m.ops[len(m.ops)-1]
					if m.other {
						w.pass(2 * lastRetry)
						w.healed()
					}
					w.named(fails, !m.other)
					calls, lines := w.devices.Calls(), w.log.count()
					for range 10 {
						w.pass(time.Minute)
						w.closed("later")
						w.named(fails, !m.other)
					}
					if err, ended := w.ended(); ended {
						t.Fatalf("the agent ended: %v", err)
					}
					if n := w.devices.Calls() - calls; n > 3000 {
						t.Errorf("%d kernel calls in ten minutes, want at most 3000", n)
					}
					if n := w.log.count() - lines; n > 40 {
						t.Errorf("%d log lines in ten minutes, want at most 40:\n%s", n, strings.Join(w.log.text[lines:], ""))
					}
					if ends {
						w.endInOrder()
						w.closed("after the end")
						return
					}
					for _, op := range m.ops {
						w.devices.Fail(op, 0)
					}
					w.pass(aRefresh + 2*lastRetry)
					if m.name != "left-over" {
						w.healed()
					}
					w.closed("repaired")
				})
			})
		}
	}
}

// endInOrder shuts the agent down gracefully, and then simulates the exit of its process.
func (w *world) endInOrder() {
	w.t.Helper()
	w.cancel()
	if err := errors.Join(<-w.end, w.agent.node.ClosePrograms(false)); err != nil {
		w.t.Error(err)
	}
	a := w.agent
	w.agent = nil
	if err := a.engine.Stop(); err != nil {
		w.t.Error(err)
	}
	w.devices.Die()
}

// A workload may be able to reach the host through a device. If the agent can neither repair that device nor set it
// down, the agent exits within a time limit. The error contains the device's name.
func TestWhatCannotBeShownClosedEndsTheAgent(t *testing.T) {
	for i, m := range repairs {
		if !m.open {
			continue
		}
		t.Run(m.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.unrepaired(i, "down v1")
				w.pass(manager.CloseWithin - 2*time.Second)
				if err, ended := w.ended(); ended {
					t.Fatalf("the agent exited too early: %v", err)
				}
				w.pass(aRefresh + lastRetry)
				err, ended := w.ended()
				if !ended || !errors.Is(err, manager.ErrNotClosed) || !strings.Contains(err.Error(), "default/p1") || !strings.Contains(err.Error(), "v1") {
					t.Fatalf("the agent exited: %v, with %v; want ErrNotClosed naming the endpoint and the device", ended, err)
				}
			})
		})
	}
}

// If a device has another owner's XDP program, the agent reports the device but does not change it. The agent neither
// sets the device down nor exits, even when the endpoint is deleted.
func TestDeviceWithAForeignProgramIsLeftAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.up(101)
		w.devices.PlantForeign(101)
		w.began()
		w.pass(10 * time.Minute)
		if waiting := strings.Join(w.waiting(), "\n"); !strings.Contains(waiting, "v1") {
			t.Errorf("the agent does not report v1; it reports: %s", waiting)
		}
		w.say(model.Diff(good(), without(1)))
		w.pass(time.Minute)
		if err, ended := w.ended(); ended {
			t.Fatal(err)
		}
		for _, m := range w.mutations() {
			if strings.HasSuffix(m, " v1") {
				t.Errorf("the agent changed the foreign device: %q", m)
			}
		}
		if waiting := w.waiting(); len(waiting) > 0 {
			t.Errorf("the agent is not ready: %q", waiting)
		}
	})
}
