// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"picot.dev/picot/agent/lifecycle/upgrade"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
)

// begin starts the workers. If an old agent is running, begin takes over its sockets. If no attempt
// could do that, begin stops the old agent and starts with new sockets (a cold start).
func (a *Agent) begin(ctx context.Context) error {
	if !a.owner.Cold() {
		err := a.awaitSources(ctx, a.owner.OldEnded)
		if err == nil {
			err = a.compareWithOld(ctx)
		}
		if err != nil && !errors.Is(err, upgrade.ErrOldEnded) && !errors.Is(err, upgrade.ErrOldLeaves) {
			return err
		}
		if err == nil {
			err = a.takeOver()
			if err == nil {
				return nil
			}
			if a.oldLeaves() {
				err = fmt.Errorf("%w, and the takeover failed: %w", upgrade.ErrOldLeaves, err)
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		cause := err
		// Create the new data path before stopping the old agent, so that the old agent keeps running if the
		// creation fails.
		if err := a.newEngine(); err != nil {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
		err = a.owner.StartCold(a.node, cause)
		if errors.Is(err, upgrade.ErrInterrupted) {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
		if err != nil {
			return errors.Join(cause, err)
		}
		a.log.Warn("no takeover: cold start", "error", cause)
		if a.kube != nil && !a.desiredSynced {
			// The objects have not been listed from the API server yet, so forward from the checkpoint that
			// the old agent wrote when it stopped.
			a.restore()
		}
	}
	a.engine.Publish(a.node.Compile())
	return a.engine.Start()
}

func (a *Agent) takeOver() error {
	engine, pause, err := a.owner.TakeOver(a.node, func(e *fastpath.Engine) {
		// The learner starts only when the old agent has ended, and a host may announce itself before that.
		if a.learner != nil {
			a.learner.Snoop(e, a.workloadPorts(), a.node.State())
		}
	})
	if err == nil {
		a.engine = engine
		a.keptWorkers = a.owner.Workers()
		a.inherited = len(a.desired)
		a.releaseFrameMemory()
		a.timings.Pause.Observe(pause.Seconds())
	}
	return err
}

// logWaitingEvery is how often a new agent logs that it is still waiting for the first list of devices or
// objects.
const logWaitingEvery = 2 * time.Minute

// awaitSources waits until the network devices and the objects of the desired state have been listed once, or
// until the old agent exits. It has no timeout, because the old agent keeps forwarding meanwhile.
func (a *Agent) awaitSources(ctx context.Context, oldEnded func() bool) error {
	return a.followUntil(ctx, oldEnded, func() bool { return a.linksSynced && a.desiredSynced })
}

// followUntil records changes of the network devices and of the desired state until done() returns true. It
// applies none of them to the kernel.
func (a *Agent) followUntil(ctx context.Context, oldEnded, done func() bool) error {
	poll := time.NewTicker(upgrade.PollInterval)
	defer poll.Stop()
	warn := time.NewTicker(logWaitingEvery)
	defer warn.Stop()
	for !done() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-a.failed:
			return err
		case e := <-a.links:
			a.node.OnLinks(e)
			a.linksSynced = true
			a.reportHealth()
		case u := <-a.desired:
			a.onDesired(u)
		case <-poll.C:
			if oldEnded() {
				return upgrade.ErrOldEnded
			}
		case <-warn.C:
			a.log.Warn("takeover delayed: the sources are not in sync; the old agent keeps forwarding", "findings", a.loopFindings().Only(finding.Unready).Strings())
		}
	}
	return nil
}

// errReplaced ends the event loop of an agent that a new agent has replaced.
var errReplaced = errors.New("replaced by a new agent")

func (a *Agent) serveTakeover(ctx context.Context) (stop func(), err error) {
	return (&upgrade.Server{Owner: a.owner, Engine: a.engine, Node: a.node, InLoop: a.askForSuccessor}).Serve(ctx)
}

// askForSuccessor is like ask, for a function that waits for a new agent and has its own timeouts. The supervisor
// must not kill this agent because the new one is slow.
func (a *Agent) askForSuccessor(ctx context.Context, f func()) error {
	return a.ask(ctx, func() {
		a.pulse.Suspend()
		defer a.pulse.Resume()
		f()
	})
}

func (a *Agent) startLearning(ctx context.Context) (stop func(), err error) {
	if a.learner == nil {
		return func() {}, nil
	}
	return a.learner.Start(ctx, a.engine.Observations()), nil
}

// serveDHCP answers DHCP and sends Router Advertisements until ctx ends. The function stop waits for that end,
// because the server must not outlive the data path.
func (a *Agent) serveDHCP(ctx context.Context) (stop func(), err error) {
	var running sync.WaitGroup
	running.Go(func() { a.dhcp.Run(ctx, a.engine) })
	return running.Wait, nil
}
