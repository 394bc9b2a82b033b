// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/go-logr/logr"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/retry"
)

// checksPerSecond is how often all agents together check whether the leader still renews the Lease. Each
// check takes two requests.
const checksPerSecond = 5

// Options configures an [Elector].
type Options struct {
	Config    *rest.Config
	Namespace string
	Name      string // name of the election's Lease
	Identity  string // the name of this agent's node, which identifies the agent as the Lease's holder
	Times     Times
	// Peers returns the number of agents. The more agents there are, the less often each checks the Lease.
	// Nil means one agent. Run calls Peers from its own goroutine.
	Peers func() int
	Log   *slog.Logger // if Log is nil, nothing is logged
}

// Elector takes part in the leader election for one agent. Create it with [New].
type Elector struct {
	o    Options
	lock *resourcelock.LeaseLock
}

// New returns an Elector that does nothing until Run.
func New(o Options) (*Elector, error) {
	if o.Config == nil || o.Namespace == "" || o.Name == "" || o.Identity == "" {
		return nil, errors.New("election: give a configuration, the Lease's namespace and name, and an identity")
	}
	if err := o.Times.validate(); err != nil {
		return nil, err
	}
	if o.Peers == nil {
		o.Peers = func() int { return 1 }
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	c := rest.CopyConfig(o.Config)
	c.QPS, c.Timeout = -1, o.Times.requestTimeout()
	api, err := coordination.NewForConfig(c)
	if err != nil {
		return nil, fmt.Errorf("election: %w", err)
	}
	return &Elector{o: o, lock: &resourcelock.LeaseLock{Client: api,
		LeaseMeta:  metav1.ObjectMeta{Namespace: o.Namespace, Name: o.Name},
		LockConfig: resourcelock.ResourceLockConfig{Identity: o.Identity}}}, nil
}

// Run takes part in the election until ctx ends. Each time this agent is elected, Run calls lead with a
// context that is cancelled when the term ends. lead must then return; Run releases the Lease only
// afterwards. Run must not be called concurrently.
func (e *Elector) Run(ctx context.Context, lead func(ctx context.Context)) {
	// Discard client-go's log, because it reports each failed attempt to acquire the Lease as an error.
	ctx = klog.NewContext(ctx, logr.Discard())
	for wait := rand.N(e.interval()); retry.Sleep(ctx, wait); wait = e.interval()/2 + rand.N(e.interval()) {
		if holder, free := e.vacant(ctx); free {
			e.contend(ctx, holder, lead)
		}
	}
}

// interval returns the mean time between two checks of the Lease by this agent.
func (e *Elector) interval() time.Duration {
	return max(2*e.o.Times.Retry, time.Duration(e.o.Peers())*time.Second/checksPerSecond)
}

// vacant reports whether the Lease has no holder, is held in this agent's name, or was not renewed for three
// renewal intervals. It also returns the current holder.
func (e *Elector) vacant(ctx context.Context) (holder string, free bool) {
	first, raw, err := e.lock.Get(ctx)
	if err != nil {
		return "", apierrors.IsNotFound(err)
	}
	if first.HolderIdentity == "" || first.HolderIdentity == e.o.Identity {
		return first.HolderIdentity, true
	}
	if !retry.Sleep(ctx, 3*e.o.Times.Retry+rand.N(e.o.Times.Retry)) {
		return "", false
	}
	second, again, err := e.lock.Get(ctx)
	if err != nil {
		return "", apierrors.IsNotFound(err)
	}
	return second.HolderIdentity, second.HolderIdentity == "" || string(raw) == string(again)
}

// contend makes this agent a candidate in the election. If this agent wins, contend returns when it stops
// leading. Otherwise it returns when another agent is elected, or after two lease durations without a winner.
// The argument "silent" names the previous holder of the Lease, which has stopped renewing it and does not
// count as elected.
func (e *Elector) contend(ctx context.Context, silent string, lead func(ctx context.Context)) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	late := time.AfterFunc(2*e.o.Times.Duration, giveUp)
	defer late.Stop()
	var term sync.WaitGroup
	elected := sync.OnceFunc(func() { late.Stop(); term.Add(1) })
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock: notifyingLock{e.lock, elected}, LeaseDuration: e.o.Times.Duration, RenewDeadline: e.o.Times.Renew, RetryPeriod: e.o.Times.Retry,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(ctx context.Context) {
				defer term.Done()
				e.o.Log.Info("elected", "lease", e.o.Name)
				lead(ctx)
				e.o.Log.Info("no longer elected", "lease", e.o.Name)
			},
			OnStoppedLeading: func() {},
			OnNewLeader: func(holder string) {
				if holder != "" && holder != silent && holder != e.o.Identity {
					giveUp()
				}
			},
		},
	})
	if err != nil { // NewLeaderElector cannot fail, because New has validated the election's timeouts
		e.o.Log.Error("leader election failed", "error", err)
		return
	}
	elector.Run(ctx)
	term.Wait()
	if elector.IsLeader() {
		e.release()
	}
}

// notifyingLock wraps client-go's election lock. It calls the function elected as soon as this agent wins the
// election, before client-go starts the leader's goroutine.
type notifyingLock struct {
	resourcelock.Interface
	elected func()
}

// RecordEvent implements resourcelock.Interface. client-go calls it when this agent becomes the leader, and
// again when it stops leading.
func (a notifyingLock) RecordEvent(string) { a.elected() }

// release clears the holder of the Lease, so that the next leader need not wait for it to expire. client-go's
// own release is not used, because it could hand over the Lease while this agent's work as the leader is
// still running.
func (e *Elector) release() {
	ctx, cancel := context.WithTimeout(context.Background(), e.o.Times.Retry)
	defer cancel()
	r, _, err := e.lock.Get(ctx)
	if err != nil || r.HolderIdentity != e.o.Identity {
		return
	}
	r.HolderIdentity, r.LeaseDurationSeconds = "", 1
	if err := e.lock.Update(ctx, *r); err != nil {
		e.o.Log.Debug("release lease failed", "lease", e.o.Name, "error", err)
	}
}
