// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"log/slog"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"
	"k8s.io/utils/clock"
)

// ReflectOptions describes the requests and the store of [Client.Reflect].
type ReflectOptions struct {
	Resource string           // names the watch in errors and in the log
	From     *cache.ListWatch // sends the requests
	Example  any              // an object of the type that the watch returns
	To       cache.ReflectorStore
	// Watched is called, from any goroutine, with nil when a watch works, and with the error of one that fails. It may be nil.
	Watched func(error)
	Log     *slog.Logger
}

// Reflect lists and watches objects and passes them to a store, until ctx ends. It retries after errors. Use it instead
// of an [Informer] when the store must not keep the API objects.
func (c *Client) Reflect(ctx context.Context, o ReflectOptions) {
	state := &watchState{resource: o.Resource}
	remove := c.watches.add(state)
	defer remove()
	watched := func(err error) {
		state.record(ctx, err)
		if o.Watched != nil {
			o.Watched(err)
		}
	}
	requests := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
			list, err := o.From.ListWithContext(ctx, opts)
			if err != nil {
				state.record(ctx, err)
			}
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, opts metav1.ListOptions) (watch.Interface, error) {
			w, err := o.From.WatchWithContext(ctx, opts)
			if err == nil {
				return state.health.Observe(ctx, w, opts, watched), nil
			}
			watched(err)
			if unanswered(err) {
				// After this error the Reflector repeats the request. After a timeout it would list all objects again.
				err = apierrors.NewTooManyRequests(err.Error(), 0)
			}
			return nil, err
		},
	}
	logger := Quiet(o.Log)
	cache.NewReflectorWithOptions(requests, o.Example, o.To, cache.ReflectorOptions{
		Logger: &logger, Name: o.Resource, Clock: interruptible{done: ctx.Done()},
		// Limit the retry delay and add jitter, so that after an outage of the API server all nodes reconnect
		// within 10 s, but not at the same moment.
		Backoff: &wait.Backoff{Duration: 200 * time.Millisecond, Factor: 2, Jitter: 1, Steps: 10, Cap: 5 * time.Second},
	}).RunWithContext(klog.NewContext(ctx, logger))
}

// interruptible is a clock whose timers fire early when its channel is closed. It lets a client-go Reflector
// stop promptly. This is needed because Reflector.watchList in client-go v0.38 ignores its context while it
// waits for a retry.
type interruptible struct {
	clock.RealClock
	done <-chan struct{}
}

// After implements clock.Clock.
func (c interruptible) After(d time.Duration) <-chan time.Time {
	over := make(chan time.Time)
	go func() {
		defer close(over)
		select {
		case <-time.After(d):
		case <-c.done:
		}
	}()
	return over
}
