// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"log/slog"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"
	"k8s.io/utils/clock"
)

// Reflect lists and watches objects of example's type and passes them to a store, until ctx ends. It retries
// after errors. Use it instead of an [Informer] when the store must not keep the API objects.
func Reflect(ctx context.Context, log *slog.Logger, name string, from *cache.ListWatch, example any, to cache.ReflectorStore) {
	logger := Quiet(log)
	resuming := *from
	resuming.WatchFuncWithContext = func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
		w, err := from.WatchFuncWithContext(ctx, o)
		if unanswered(err) {
			// After this error the Reflector repeats the request. After a timeout it would list all objects again.
			err = apierrors.NewTooManyRequests(err.Error(), 0)
		}
		return w, err
	}
	cache.NewReflectorWithOptions(&resuming, example, to, cache.ReflectorOptions{
		Logger: &logger, Name: name, Clock: interruptible{done: ctx.Done()},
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
