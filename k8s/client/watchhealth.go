// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
)

// WatchWorksAfter is how long a watch must stay open to count as working. An API server waits up to 3 s for its cache
// before it ends a watch with an error.
const WatchWorksAfter = 5 * time.Second

// ErrWatchKeepsFailing wraps the error that ended a watch, if the previous watch did not work either.
var ErrWatchKeepsFailing = errors.New("each watch ends with an error")

// errClosedAtOnce stands for an error that client-go hides: it returns a closed watch if the connection breaks.
var errClosedAtOnce = errors.New("the watch was closed at once")

// WatchHealth finds out whether the successive watches of one collection work. The result of the request does not
// show that: an API server can accept a watch and send an error as its first event, which client-go only logs.
// The zero value is ready to use.
//
// Tests: TestWatchesThatEndWithAnErrorAreOneLastingFault, TestIdleAgentSendsFewRequests.
type WatchHealth struct {
	failures atomic.Int64 // the watches in a row that have ended with an error
}

// Observe returns a watch with the events of w, which was opened with the options o. It calls report, from any
// goroutine, with nil when the watch works, and with the error that ends it.
func (h *WatchHealth) Observe(ctx context.Context, w watch.Interface, o metav1.ListOptions, report func(error)) watch.Interface {
	ctx, cancel := context.WithCancel(ctx)
	observed := &observedWatch{
		health: h, from: w, report: report, cancel: cancel,
		isList: o.SendInitialEvents != nil, events: make(chan watch.Event),
	}
	if !observed.isList {
		observed.opened()
	}
	go observed.forward(ctx)
	return observed
}

// observedWatch is the result of [WatchHealth.Observe].
type observedWatch struct {
	health *WatchHealth
	from   watch.Interface
	report func(error)
	cancel context.CancelFunc
	isList bool // true if the watch begins with all existing objects
	events chan watch.Event
}

// ResultChan implements watch.Interface.
func (w *observedWatch) ResultChan() <-chan watch.Event { return w.events }

// Stop implements watch.Interface.
func (w *observedWatch) Stop() {
	w.cancel()
	w.from.Stop()
}

// opened ends a single failure. A repeated one ends only after WatchWorksAfter, so that it stays one lasting fault.
func (w *observedWatch) opened() {
	if w.health.failures.Load() < 2 {
		w.report(nil)
	}
}

func (w *observedWatch) failed(err error) {
	if w.health.failures.Add(1) >= 2 {
		err = fmt.Errorf("%w: %w", ErrWatchKeepsFailing, err)
	}
	w.report(err)
}

// forward passes on the events until the watch or ctx ends.
func (w *observedWatch) forward(ctx context.Context) {
	defer close(w.events)
	began := time.Now()
	works := time.After(WatchWorksAfter)
	for first := true; ; {
		select {
		case <-ctx.Done():
			return
		case <-works:
			w.health.failures.Store(0)
			w.report(nil)
		case event, open := <-w.from.ResultChan():
			if ctx.Err() != nil {
				return
			}
			if !open {
				if first && time.Since(began) < time.Second {
					w.failed(errClosedAtOnce)
				}
				return
			}
			w.examine(event, first && w.isList)
			first = false
			select {
			case w.events <- event:
			case <-ctx.Done():
			}
			if event.Type == watch.Error {
				return
			}
		}
	}
}

// examine reports the error in an event, or the successful start of a list.
func (w *observedWatch) examine(event watch.Event, startsList bool) {
	if event.Type != watch.Error {
		if startsList {
			w.opened()
		}
		return
	}
	// Two errors only ask for a plain list, whose result then counts. A server with an old etcd cannot stream lists.
	err := apierrors.FromObject(event.Object)
	expired := apierrors.IsResourceExpired(err) || apierrors.IsGone(err)
	cannotStream := startsList && apierrors.IsInternalError(err)
	if !expired && !cannotStream {
		w.failed(err)
	}
}
