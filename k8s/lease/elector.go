// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/client"
)

// Options configures an [Elector].
type Options struct {
	Client    *client.Client
	Namespace string
	Name      string // name of the election's Lease
	Identity  string // names this process as the Lease's holder; no other process may use it
	Times     Times
	// Annotate, if set, updates the annotations of the Lease before each write. Its argument "held" is false for
	// the write that releases the Lease.
	Annotate func(m *metav1.ObjectMeta, held bool)
	Log      *slog.Logger // if Log is nil, nothing is logged
}

// Elector takes part in a leader election for one process. Create it with [New].
type Elector struct {
	o    Options
	lock lock

	mu     sync.Mutex // guards the results of Holder
	holder string
	err    error
}

// New returns an Elector that does nothing until Run.
func New(o Options) (*Elector, error) {
	if o.Client == nil || o.Namespace == "" || o.Name == "" || o.Identity == "" {
		return nil, errors.New("election: give a client, the Lease's namespace and name, and an identity")
	}
	if err := o.Times.validate(); err != nil {
		return nil, err
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return &Elector{o: o, err: errors.New("the API server has not answered yet"), lock: lock{
		api: o.Client, namespace: o.Namespace, name: o.Name, id: o.Identity, duration: o.Times.Duration, now: time.Now, annotate: o.Annotate,
	}}, nil
}

// Run takes part in the election until ctx ends. Each time this process is elected, Run calls lead with a
// context that is cancelled when the term ends. lead must then return; Run releases the Lease only
// afterwards. Run must not be called concurrently.
func (e *Elector) Run(ctx context.Context, lead func(ctx context.Context)) {
	for ok := true; ok; ok = retry.Sleep(ctx, e.o.Times.Retry) {
		if until, err := e.try(ctx); err == nil && time.Now().Before(until) {
			e.o.Log.Info("elected", "lease", e.o.Name)
			e.hold(ctx, until, lead)
			e.o.Log.Info("no longer elected", "lease", e.o.Name)
			e.lock.release()
		}
	}
}

// try makes one attempt to acquire or renew the Lease, and returns until when this process may then lead.
// That time counts from before the request, because the answer can arrive long after the write.
func (e *Elector) try(ctx context.Context) (until time.Time, err error) {
	until = time.Now().Add(e.o.Times.Renew)
	ctx, cancel := context.WithTimeout(ctx, e.o.Times.requestTimeout())
	defer cancel()
	err = e.lock.try(ctx, false)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.holder = e.lock.holder
	switch refusal := e.lock.refusal(); {
	case err == nil || errors.Is(err, errHeld) || apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err):
		e.err = nil // losing to another process is no failure
	case refusal != nil:
		e.lock.logRefusal(e.o.Log)
		e.err = refusal // a webhook that does not answer makes the request time out
	default:
		e.err = err
	}
	return until, err
}

// Holder returns the last known holder of the Lease, and an error if the latest request for the Lease failed.
// Any goroutine may call it.
func (e *Elector) Holder() (identity string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.holder, e.err
}

// hold runs lead and renews the Lease. It cancels lead and waits for it when ctx ends, when another process
// has taken the Lease, or when no renewal has succeeded in time. It does so after a restore of etcd too, because
// the next term then begins without the caches and versions of this one.
func (e *Elector) hold(ctx context.Context, until time.Time, lead func(ctx context.Context)) {
	var work sync.WaitGroup
	defer work.Wait()
	term, end := context.WithCancel(ctx)
	defer end()
	expiry := time.AfterFunc(time.Until(until), end)
	defer expiry.Stop()
	restored := e.o.Client.Restored()
	work.Go(func() {
		select {
		case <-restored:
			e.o.Log.Warn("the API server returned to an older state, as after a restore of etcd from a backup: reading all objects again")
			end()
		case <-term.Done():
		}
	})
	work.Go(func() { lead(term) })
	for retry.Sleep(term, e.o.Times.Retry) {
		switch until, err := e.try(term); {
		case err == nil:
			expiry.Reset(time.Until(until))
		case errors.Is(err, errHeld):
			return
		}
	}
}
