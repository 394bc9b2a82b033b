// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"slices"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/learning"
)

// request is a function that another goroutine asks the event loop to run, so that the function can safely
// use the agent's state.
type request struct {
	do   func()
	done chan struct{}
}

const (
	// applyEvery is the minimum interval between two calls of Agent.apply while events keep arriving. The
	// first event after an idle period is applied immediately.
	applyEvery = 10 * time.Millisecond
	minRefresh = 100 * time.Millisecond
	// tick is the longest time that the event loop sleeps, so that an idle loop does not count as hung.
	tick = 5 * time.Second
)

func (a *Agent) loop(ctx context.Context) error {
	a.watchdog.Watch("the event loop", a.steps.Load)
	a.pulse.Resume()
	defer a.pulse.Suspend()
	timer := time.NewTimer(0)
	defer timer.Stop()
	// result is the result of the previous pass, and last is when the last pass ended that changed anything.
	var result manager.Result
	var last time.Time
	refresh := time.Now().Add(retry.Jitter(a.config.Refresh, 0.25))
	probe := time.Now().Add(a.probeEvery())
	// Updates queue up during a takeover, while the old agent applies them. A pass without them would undo its work.
	for i := range len(a.desired) {
		a.recording = i >= a.inherited
		a.onDesired(<-a.desired)
	}
	a.recording = true
	for {
		a.alive()
		select {
		case <-ctx.Done():
			return nil
		case err := <-a.failed:
			return err
		case e := <-a.links:
			a.node.OnLinks(e)
			a.linksSynced = true
		case u := <-a.desired:
			a.onDesired(u)
		case <-a.routes:
			a.node.OnRoutes()
		case ifindex := <-a.touched:
			a.node.OnTouched(ifindex)
		case <-a.nftables:
			a.node.OnNFTables()
		case <-a.resyncNow:
			a.node.Refresh()
		case device := <-a.unpinned:
			a.node.OnUnpinned(device)
		case <-a.engine.Events().Wait():
			a.engine.Events().Drain(outbox.All, a.node.OnSocket)
		case <-a.engine.Handshakes().Wait():
			a.node.OnHandshakes()
		case <-a.engine.GroupReports().Wait():
			if !a.node.OnGroupReports() {
				continue
			}
		case <-a.engine.Flows().Wait():
			a.node.OnFlows()
			continue
		case err := <-a.engine.Fallbacks():
			a.log.Warn("the data path is slower than configured", "error", err)
			continue
		case <-a.learner.Requests():
			a.learner.RunRequests(a.engine, a.node.Snapshot())
			continue
		case r := <-a.requests:
			r.do()
			close(r.done)
			if a.owner.Replaced() {
				// A new agent has replaced this one. End the event loop at once, because the workers have
				// stopped and cannot answer its requests.
				return errReplaced
			}
			continue
		case <-timer.C:
		}
		now := time.Now()
		a.applyExpiredHold(now)
		if now.Sub(last) < applyEvery && !result.Unfinished {
			timer.Reset(applyEvery - now.Sub(last))
			continue
		}
		if !now.Before(refresh) {
			refresh = now.Add(retry.Jitter(a.config.Refresh, 0.25))
			a.node.Refresh()
			if a.manifests.retry() {
				a.reportHealth()
			}
		}
		probing := !now.Before(probe)
		if probing {
			probe = now.Add(a.probeEvery())
			a.keepPinDir()
			a.releaseFrameMemory()
			a.node.Probe(now)
		}
		result = a.apply(now)
		if result.Fatal != nil {
			return result.Fatal
		}
		if result.Changed {
			last = time.Now()
			a.reportHealth()
		}
		if probing {
			if err := a.checkTrial(now); err != nil {
				return err
			}
		}
		timer.Reset(a.sleep(time.Now(), result, refresh, probe))
	}
}

// releaseFrameMemory returns the frame memory of closed ports and uplinks to the kernel.
func (a *Agent) releaseFrameMemory() {
	if err := a.engine.ReleaseMemory(); err != nil {
		a.log.Warn("unused memory stays allocated", "error", err)
	}
}

// sleep returns how long the event loop may wait for events before its next scheduled task.
func (a *Agent) sleep(now time.Time, result manager.Result, refresh, probe time.Time) time.Duration {
	if result.Unfinished {
		return 0
	}
	until := min(tick, refresh.Sub(now), probe.Sub(now))
	if !a.held.until.IsZero() {
		until = min(until, a.held.until.Sub(now))
	}
	if !result.Next.IsZero() {
		until = min(until, result.Next.Sub(now))
	}
	return max(until, applyEvery)
}

func (a *Agent) onDesired(u update) {
	if u.handled != nil {
		defer close(u.handled)
	}
	a.manifests.latest = u.accepted
	if !a.desiredSynced || !slices.Equal(a.sourceFindings, u.findings) {
		a.sourceFindings = u.findings
		defer a.reportHealth()
	}
	if !a.desiredSynced {
		a.incoming.Apply(u.delta)
		a.notifyLearner(u.delta, &u)
		if !u.synced {
			return
		}
		d := model.Diff(*a.node.State(), a.incoming)
		a.incoming = model.State{}
		a.desiredSynced = true
		a.node.OnListed()
		if a.config.InSync != nil {
			go a.config.InSync()
		}
		a.noteChange(d, true)
		a.take(d)
	} else {
		d := a.hold(time.Now(), &u)
		a.notifyLearner(d, &u)
		a.noteChange(d, false)
		a.take(d)
	}
	if u.relisted {
		a.node.OnListed()
	}
	a.node.OnSource(u.positions, u.rejected)
}

// take passes a change of the desired state to the stored manifests, the checkpoint and the managers. It first
// removes any locator that covers an address which this node needs.
func (a *Agent) take(d model.Delta) {
	if a.held.until.IsZero() && a.manifests.accept() {
		a.reportHealth()
	}
	a.takeAdmitted(a.node.Admit(d))
}

func (a *Agent) takeAdmitted(d model.Delta) {
	a.checkpoint.Note(d, a.node.State())
	a.node.OnDesired(d)
}

// apply runs one pass of the managers, and passes their results on to the API server and the checkpoint. It
// does nothing until the agent has listed the network devices, and has either listed the objects or loaded a
// checkpoint.
func (a *Agent) apply(now time.Time) manager.Result {
	if !a.linksSynced || (!a.desiredSynced && !a.restored) {
		return manager.Result{}
	}
	// Check all locators again. The agent refuses a locator that covers an address which this node needs, and
	// those addresses may have changed.
	if d := a.node.Admit(model.Delta{}); d.Len() > 0 {
		a.takeAdmitted(d)
	}
	result := a.node.Apply(now)
	a.edits.flush(a.log, a.node.RefusesNetwork)
	if result.Changed {
		a.applies++
	}
	if a.kube == nil {
		return result
	}
	if result.Changed {
		a.kube.setPortStates(a.node.PortStates())
		a.kube.publish(a.node.Self(), a.node.Receives())
	}
	before := a.checkpoint.Findings()
	result.Next = manager.Earliest(result.Next, a.checkpoint.Sync(now, *a.node.State()))
	result.Changed = result.Changed || !slices.Equal(before, a.checkpoint.Findings())
	return result
}

// onPublished runs whenever the workers may have received new tables.
func (a *Agent) onPublished() {
	a.dhcp.TablesChanged()
	if a.learner != nil {
		a.learner.SnoopPorts(a.engine, a.workloadPorts(), a.node.State(), a.desiredSynced)
	}
}

// workloadPorts returns the ports at which picot may learn.
func (a *Agent) workloadPorts() map[table.PortID]learning.Port {
	ports := map[table.PortID]learning.Port{}
	for _, p := range a.node.Ports() {
		if p.ID != 0 && !p.Endpoint.IsExternal() {
			ports[p.ID] = learning.Port{ID: p.ID, Endpoint: p.Endpoint, Up: p.Up}
		}
	}
	return ports
}

// ask runs f in the event loop and waits for f to return. It fails if ctx ends before the loop accepts f.
func (a *Agent) ask(ctx context.Context, f func()) error {
	r := request{do: f, done: make(chan struct{})}
	select {
	case a.requests <- r:
		<-r.done
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// errTaskFailed is the answer to a request that had a panic.
var errTaskFailed = errors.New("the request has hit a bug in picot: report it with the stack from the agent's log")

// askAside is like ask, for a side task whose panic must not end the event loop.
func (a *Agent) askAside(ctx context.Context, task string, f func()) error {
	ok := false
	if err := a.ask(ctx, func() { ok = a.config.guard.Run(task, f) }); err != nil || ok {
		return err
	}
	return errTaskFailed
}
