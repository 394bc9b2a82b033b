// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
	"k8s.io/klog/v2"

	"picot.dev/picot/internal/retry"
)

// InformerOptions configures an Informer of objects of type T. All fields are optional.
type InformerOptions[T Object] struct {
	FieldSelector, LabelSelector string
	// Trim returns a copy of an object with only the fields that the caller reads, to save memory. The
	// informer fills in the namespace, name, UID and resourceVersion of the copy. Trim may also be called
	// with an object that it has already trimmed.
	Trim func(T) T
	// Index returns the value under which [Informer.ByIndex] finds an object.
	Index func(T) string
	// Changed is called from one goroutine after an object was added to the cache, updated or deleted.
	// An object that was replaced by another with the same name is first reported as deleted.
	Changed func(o T, deleted bool)
	// Synced is called once, after Changed was called for all objects of the first list.
	Synced func()
	// Optional is true if the cluster may lack the kind's CRD. [Client.WatchError] then does not report that.
	Optional bool
	Log      *slog.Logger
}

// Informer is a client-go informer with a typed cache. Unlike a plain informer it reports whether
// its watch works, retries failed requests sooner, and lists again after [Client.NoteRestore]. Callers must not
// modify the objects that it returns. Its methods are safe for concurrent use.
type Informer[T Object] struct {
	store      cache.Indexer
	controller cache.Controller
	logger     klog.Logger
	synced     func()
	state      *watchState
	watches    *watches // those of its Client
}

// indexName names the only index of an Informer.
const indexName = "index"

// NewInformer returns an Informer whose cache is empty until Run is called. T must be the type of
// the collection's objects.
func NewInformer[T Object, L runtime.Object](from Collection[L], o InformerOptions[T]) *Informer[T] {
	origin := originOf(from)
	i := &Informer[T]{
		logger: Quiet(cmp.Or(o.Log, slog.New(slog.DiscardHandler))), synced: o.Synced,
		state: &watchState{resource: origin.resource, optional: o.Optional}, watches: origin.watches,
	}
	requests := &restoreAware[L]{from: from, restores: origin.restores}
	indexers := cache.Indexers{}
	if o.Index != nil {
		indexers[indexName] = func(object any) ([]string, error) { return []string{o.Index(object.(T))}, nil }
	}
	store, controller := cache.NewInformerWithOptions(cache.InformerOptions{
		ObjectType: reflect.New(reflect.TypeFor[T]().Elem()).Interface().(T),
		Handler:    o.handler(), Transform: o.transform, Indexers: indexers, Logger: &i.logger,
		ListerWatcher: &cache.ListWatch{
			ListWithContextFunc: func(ctx context.Context, opts metav1.ListOptions) (runtime.Object, error) {
				opts.FieldSelector = o.FieldSelector
				opts.LabelSelector = o.LabelSelector
				return repeat(ctx, i, canRepeatList, func() (L, error) { return requests.list(ctx, opts) })
			},
			WatchFuncWithContext: func(ctx context.Context, opts metav1.ListOptions) (watch.Interface, error) {
				opts.FieldSelector = o.FieldSelector
				opts.LabelSelector = o.LabelSelector
				w, err := repeat(ctx, i, canRepeatWatch, func() (watch.Interface, error) { return requests.watch(ctx, opts) })
				if err != nil {
					return nil, err
				}
				return i.state.health.Observe(ctx, w, opts, func(err error) { i.state.record(ctx, err) }), nil
			},
		},
	})
	i.store = store.(cache.Indexer)
	i.controller = controller
	return i
}

// repeat calls the function "request" until it succeeds, its error is not retryable, or ctx ends. It stores
// each error for Informer.Err, and logs an error if it retries.
//
// picot does not rely on the retries of client-go's informer. That informer waits up to 60 seconds between
// attempts, cannot be configured, and may ignore its context while it waits (client-go v0.38).
func repeat[T Object, R any](ctx context.Context, i *Informer[T], retryable func(error) bool, request func() (R, error)) (R, error) {
	for failures := 1; ; failures++ {
		result, err := request()
		if err != nil {
			i.state.record(ctx, err)
		}
		if err == nil || !retryable(err) {
			return result, err
		}
		i.logger.Error(err, "list or watch failed", "type", reflect.TypeFor[T]().String(), "failures", failures)
		if !retry.Sleep(ctx, retry.Backoff{Min: 400 * time.Millisecond, Max: 10 * time.Second}.Jittered(failures)) {
			return result, ctx.Err()
		}
	}
}

// canRepeatList reports whether a failed list may succeed with the same resourceVersion later.
func canRepeatList(err error) bool {
	return !apierrors.IsResourceExpired(err) && !apierrors.IsGone(err) &&
		!apierrors.HasStatusCause(err, metav1.CauseTypeResourceVersionTooLarge)
}

// canRepeatWatch reports whether a failed watch request may succeed with the same resourceVersion later. After
// other errors client-go lists the objects again.
func canRepeatWatch(err error) bool { return unanswered(err) || apierrors.IsTooManyRequests(err) }

// transform applies InformerOptions.Trim to an API object before the informer stores it.
func (o *InformerOptions[T]) transform(object any) (any, error) {
	whole, ok := object.(T)
	if !ok || o.Trim == nil {
		return object, nil
	}
	trimmed := o.Trim(whole)
	trimmed.SetNamespace(whole.GetNamespace())
	trimmed.SetName(whole.GetName())
	trimmed.SetUID(whole.GetUID())
	trimmed.SetResourceVersion(whole.GetResourceVersion())
	return trimmed, nil
}

// handler returns the event handler that calls InformerOptions.Changed for each added, updated or deleted
// object.
func (o *InformerOptions[T]) handler() cache.ResourceEventHandlerFuncs {
	if o.Changed == nil {
		return cache.ResourceEventHandlerFuncs{}
	}
	return cache.ResourceEventHandlerFuncs{
		AddFunc: func(object any) { o.Changed(object.(T), false) },
		UpdateFunc: func(before, after any) {
			if before.(T).GetUID() != after.(T).GetUID() {
				o.Changed(before.(T), true)
			}
			o.Changed(after.(T), false)
		},
		DeleteFunc: func(object any) {
			if missed, ok := object.(cache.DeletedFinalStateUnknown); ok {
				object = missed.Obj
			}
			if last, ok := object.(T); ok {
				o.Changed(last, true)
			}
		},
	}
}

// Run keeps the cache up to date until ctx ends. Call it once.
func (i *Informer[T]) Run(ctx context.Context) {
	remove := i.watches.add(i.state)
	defer remove()
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { i.controller.RunWithContext(klog.NewContext(ctx, i.logger)) })
	if i.WaitForSync(ctx) && i.synced != nil {
		i.synced()
	}
}

// WaitForSync waits until [Informer.HasSynced] is true. It returns false if ctx ends first.
func (i *Informer[T]) WaitForSync(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-i.controller.HasSyncedChecker().Done():
		return true
	}
}

// HasSynced reports whether the informer has listed all objects from the API server once and cached them.
func (i *Informer[T]) HasSynced() bool { return cache.IsDone(i.controller.HasSyncedChecker()) }

// Err returns the error of the latest failed list or watch, or nil if a watch has worked since then.
func (i *Informer[T]) Err() error { return i.state.err() }

// Watching reports whether the cache has synced and its watch works.
func (i *Informer[T]) Watching() bool { return i.HasSynced() && i.Err() == nil }

// Get returns the cached object with a key, which is "namespace/name", or "name" for a
// cluster-scoped object.
func (i *Informer[T]) Get(key string) (T, bool) {
	object, _, _ := i.store.GetByKey(key)
	o, ok := object.(T)
	return o, ok
}

// List returns all cached objects, in no particular order.
func (i *Informer[T]) List() []T { return typedList[T](i.store.List()) }

// ByIndex returns the cached objects for which InformerOptions.Index returned value.
func (i *Informer[T]) ByIndex(value string) []T {
	objects, _ := i.store.ByIndex(indexName, value)
	return typedList[T](objects)
}

func typedList[T Object](objects []any) []T {
	list := make([]T, len(objects))
	for i, o := range objects {
		list[i] = o.(T)
	}
	return list
}
