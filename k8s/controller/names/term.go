// SPDX-License-Identifier: Apache-2.0

package names

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

const (
	workers = 4
	// All Services together get at most maxRate writes per second, after a burst of maxBurst.
	maxRate, maxBurst = 50, 100
	// batchDelay is how long a change waits for further changes of the same Service.
	batchDelay = 100 * time.Millisecond
)

// key identifies a Service or a Pod.
type key = types.NamespacedName

func keyOf(o metav1.Object) key { return key{Namespace: o.GetNamespace(), Name: o.GetName()} }

// term holds the caches and the queue of Services while a replica is active.
type term struct {
	api       *client.Client
	services  *client.Informer[*corev1.Service]
	pods      *client.Informer[*corev1.Pod]               // indexed by namespace
	endpoints *client.Informer[*v1alpha1.NetworkEndpoint] // indexed by namespace and UID of their Pod
	slices    *client.Informer[*slice]                    // indexed by the key of their Service
	queue     workqueue.TypedRateLimitingInterface[key]
	limit     *rate.Limiter

	mu        sync.Mutex                            // guards the remaining fields
	selectors map[string]map[string]labels.Selector // by namespace and name, of the Services that were synced
	podLabels map[key]labels.Set                    // as of each Pod's latest event
	found     map[key]finding.List
}

func newTerm(api *client.Client, log *slog.Logger) *term {
	t := &term{
		api: api, limit: rate.NewLimiter(maxRate, maxBurst),
		queue:     workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[key](batchDelay, 10*time.Second)),
		selectors: map[string]map[string]labels.Selector{}, podLabels: map[key]labels.Set{}, found: map[key]finding.List{},
	}
	t.services = client.NewInformer(api.Core().Services(""), client.InformerOptions[*corev1.Service]{
		Trim: trimService, Log: log, Changed: func(s *corev1.Service, _ bool) { t.queue.Add(keyOf(s)) },
	})
	t.pods = client.NewInformer(api.Core().Pods(""), client.InformerOptions[*corev1.Pod]{
		Trim: trimPod, Log: log, Index: (*corev1.Pod).GetNamespace, Changed: t.podChanged,
	})
	t.endpoints = client.NewInformer(api.Endpoints(""), client.InformerOptions[*v1alpha1.NetworkEndpoint]{
		Trim: trimEndpoint, Log: log, Changed: t.endpointChanged,
		Index: func(e *v1alpha1.NetworkEndpoint) string {
			_, uid := podOf(e)
			return e.Namespace + "/" + string(uid)
		},
	})
	t.slices = client.NewInformer(api.EndpointSlices(""), client.InformerOptions[*slice]{
		Trim: trimSlice, Log: log, Changed: t.sliceChanged, Index: func(x *slice) string { return serviceOf(x).String() },
	})
	return t
}

func serviceOf(x *slice) key {
	return key{Namespace: x.Namespace, Name: x.Labels[discoveryv1.LabelServiceName]}
}

// sliceChanged also queues the slice's owner, because someone may have changed the label that names the Service.
func (t *term) sliceChanged(x *slice, _ bool) {
	t.queue.AddAfter(serviceOf(x), batchDelay)
	if owner := metav1.GetControllerOfNoCopy(x); owner != nil {
		t.queue.AddAfter(key{Namespace: x.Namespace, Name: owner.Name}, batchDelay)
	}
}

func (t *term) podChanged(p *corev1.Pod, deleted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := keyOf(p)
	t.queueSelecting(k)
	if deleted {
		delete(t.podLabels, k)
	} else if old, known := t.podLabels[k]; !known || !maps.Equal(old, p.Labels) {
		t.podLabels[k] = p.Labels
		t.queueSelecting(k)
	}
}

func (t *term) endpointChanged(e *v1alpha1.NetworkEndpoint, _ bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pod, _ := podOf(e); pod != "" {
		t.queueSelecting(key{Namespace: e.Namespace, Name: pod})
	}
}

// queueSelecting queues the Services that select a pod. The caller must hold t.mu.
func (t *term) queueSelecting(pod key) {
	set, known := t.podLabels[pod]
	for name, selector := range t.selectors[pod.Namespace] {
		if known && selector.Matches(set) {
			t.queue.AddAfter(key{Namespace: pod.Namespace, Name: name}, batchDelay)
		}
	}
}

// setSelector records which pods concern a Service. A nil selector deletes the entry.
func (t *term) setSelector(k key, selector labels.Selector) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if selector == nil {
		delete(t.selectors[k.Namespace], k.Name)
		if len(t.selectors[k.Namespace]) == 0 {
			delete(t.selectors, k.Namespace)
		}
		return
	}
	if t.selectors[k.Namespace] == nil {
		t.selectors[k.Namespace] = map[string]labels.Selector{}
	}
	t.selectors[k.Namespace][k.Name] = selector
}

// Run implements addon.Term.
func (t *term) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	defer t.queue.ShutDown()
	for _, run := range []func(context.Context){t.services.Run, t.pods.Run, t.endpoints.Run, t.slices.Run} {
		group.Go(func() { run(ctx) })
	}
	// With an incomplete cache, the workers would delete records.
	for !t.services.HasSynced() || !t.pods.HasSynced() || !t.endpoints.HasSynced() || !t.slices.HasSynced() {
		if !retry.Sleep(ctx, batchDelay) {
			return
		}
	}
	for range workers {
		group.Go(func() {
			for t.syncNext(ctx) {
			}
		})
	}
	<-ctx.Done()
}

// syncNext updates the slices and findings of the next queued Service. It returns false when the term has ended.
func (t *term) syncNext(ctx context.Context) bool {
	k, ended := t.queue.Get()
	if ended || ctx.Err() != nil {
		return false
	}
	defer t.queue.Done(k)
	w, found := t.decide(k)
	if err := t.write(ctx, k.Namespace, w); err == nil {
		t.queue.Forget(k)
	} else {
		t.queue.AddRateLimited(k)
		found = append(found, writeFindings(k, err)...)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.found[k] = found
	if len(found) == 0 {
		delete(t.found, k)
	}
	return true
}

// decide compares the slices of a Service with the caches.
func (t *term) decide(k key) (w writes, found finding.List) {
	all := t.slices.ByIndex(k.String())
	ours := slices.DeleteFunc(slices.Clone(all), func(x *slice) bool { return !isOurs(x) })
	var s *service
	if object, ok := t.services.Get(k.String()); ok {
		s, found = parseService(object)
	}
	if s == nil {
		t.setSelector(k, nil)
		return writes{remove: ours}, found
	}
	// Set the selector before reading the pods, so that every later change queues the Service again.
	t.setSelector(k, s.selector)
	records, found := s.records(t.pods.ByIndex(k.Namespace), func(p *corev1.Pod) []*v1alpha1.NetworkEndpoint {
		return t.endpoints.ByIndex(p.Namespace + "/" + string(p.UID))
	})
	if slices.ContainsFunc(all, s.isLeftover) {
		found = append(found, about(k, finding.ServiceHasOldAddresses,
			"Kubernetes still publishes addresses of eth0 from when the Service had spec.selector", "delete the Service, and create it again")...)
	}
	return s.plan(records, ours, func(name string) bool {
		_, taken := t.slices.Get(k.Namespace + "/" + name)
		return taken
	}), found
}

// write sends the requests, and stops at the first error. It deletes last, so that a record which moves to a new
// slice is never missing. The API server refuses a request that is based on an outdated slice.
func (t *term) write(ctx context.Context, namespace string, w writes) error {
	api := t.api.EndpointSlices(namespace)
	for i, x := range slices.Concat(w.create, w.update, w.remove) {
		err := t.limit.Wait(ctx)
		switch {
		case err != nil:
		case i < len(w.create):
			_, err = api.Create(ctx, x, metav1.CreateOptions{})
		case i < len(w.create)+len(w.update):
			_, err = api.Update(ctx, x, metav1.UpdateOptions{})
		default:
			err = api.Delete(ctx, x.Name, client.Preconditions(string(x.UID), x.ResourceVersion))
		}
		if err != nil {
			return fmt.Errorf("write EndpointSlice %s: %w", x.Name, err)
		}
	}
	return nil
}

// writeFindings reports a failed write, unless the cache was only outdated or the namespace is being deleted.
func writeFindings(k key, err error) finding.List {
	if client.IgnoreOutdated(err) == nil || apierrors.IsAlreadyExists(err) || apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return nil
	}
	return about(k, finding.ServiceNotUpdated, err.Error(), "check the namespace's quota, and the rights of the service account "+Name)
}

// Findings implements addon.Term.
func (t *term) Findings() finding.List {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(t.found))...)
}

// UID implements addon.Term.
func (t *term) UID(object model.Ref) string {
	if s, ok := t.services.Get(object.Namespace + "/" + object.Name); ok && object.Kind == "Service" {
		return string(s.UID)
	}
	return ""
}
