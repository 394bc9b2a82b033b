// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/client"
)

const (
	// discoveryInterval is how often the watcher checks whether a missing CRD of ovn-kubernetes has
	// been installed.
	discoveryInterval = time.Minute
	// discoveryRetry is the delay after the check for a CRD has failed.
	discoveryRetry = 5 * time.Second
)

// WatchAPI follows the Nodes, UplinkStates and user-defined networks in the API server until ctx
// ends, and calls report after each change. Calls of report do not overlap. A resource whose CRD is
// not installed counts as empty.
func WatchAPI(ctx context.Context, api dynamic.Interface, log *slog.Logger, report func(Update)) {
	w := newWatcher(api, log, report)
	var group sync.WaitGroup
	group.Go(func() { w.nodes.inform(ctx, schema.GroupVersion{Version: "v1"}) })
	group.Go(func() { w.uplinks.informOnceServed(ctx) })
	for _, networks := range w.networks {
		group.Go(func() { networks.informOnceServed(ctx) })
	}
	group.Wait()
}

// watcher combines the objects of several informers into one Update.
type watcher struct {
	api    dynamic.Interface
	log    *slog.Logger
	report func(Update)

	mu       sync.Mutex // guards the fields "objects", "listed" and "failure" of each of this watcher's resources
	nodes    *resource[static.Node]
	uplinks  *resource[static.Uplink]
	networks []*resource[Network]
}

// resource holds the last valid state of each object of one API resource.
type resource[T any] struct {
	*watcher
	name    string
	parse   func(raw []byte) (T, error)
	objects map[string]T // the parsed objects by name; the key of a namespaced object also includes its namespace
	listed  bool         // true once the informer has listed all objects
	failure finding.List // the reason why the first list fails, if it does
}

func newResource[T any](w *watcher, name string, parse func([]byte) (T, error)) *resource[T] {
	return &resource[T]{watcher: w, name: name, parse: parse, objects: map[string]T{}}
}

func newWatcher(api dynamic.Interface, log *slog.Logger, report func(Update)) *watcher {
	w := &watcher{api: api, log: log, report: report}
	w.nodes, w.uplinks = newResource(w, "nodes", ParseNode), newResource(w, "uplinkstates", ParseUplink)
	for _, name := range []string{"userdefinednetworks", "clusteruserdefinednetworks"} {
		w.networks = append(w.networks, newResource(w, name, ParseNetwork))
	}
	return w
}

// reportLocked passes the current objects to the callback w.report. The caller must hold w.mu.
//
// Update.Synced does not wait for the list of user-defined networks. These objects only warn early that a
// network is being deleted, and the controller notices that anyway when the network's router disappears.
func (w *watcher) reportLocked() {
	u := Update{Findings: slices.Concat(w.nodes.failure, w.uplinks.failure)}
	u.Synced = w.nodes.listed && w.uplinks.listed
	u.Nodes = sortedValues(w.nodes.objects)
	u.Uplinks = sortedValues(w.uplinks.objects)
	for _, networks := range w.networks {
		for _, n := range networks.objects {
			if n.Deleting {
				u.Deleting = append(u.Deleting, n.Name)
			}
		}
	}
	slices.Sort(u.Deleting)
	w.report(u)
}

// sortedValues returns the values of m in the order of their keys.
func sortedValues[T any](m map[string]T) (values []T) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}

// informOnceServed waits until the CRD of the resource is installed, and then calls inform.
func (r *resource[T]) informOnceServed(ctx context.Context) {
	for {
		version, err := r.servedVersion(ctx)
		delay := discoveryInterval
		switch {
		case err == nil:
			r.inform(ctx, version)
			return
		case apierrors.IsNotFound(err):
			r.setListed()
		default:
			r.noteError(err)
			delay = discoveryRetry
		}
		if !retry.Sleep(ctx, delay) {
			return
		}
	}
}

// servedVersion returns the API version in which this release of ovn-kubernetes serves the resource,
// or a NotFound error.
func (r *resource[T]) servedVersion(ctx context.Context) (version schema.GroupVersion, err error) {
	for _, v := range []string{"v1", "v1beta1", "v1alpha1"} {
		version = schema.GroupVersion{Group: ovnGroup, Version: v}
		_, err = r.api.Resource(version.WithResource(r.name)).List(ctx, metav1.ListOptions{Limit: 1})
		if !apierrors.IsNotFound(err) {
			break
		}
	}
	return version, err
}

// inform runs an informer for the resource until ctx ends.
func (r *resource[T]) inform(ctx context.Context, version schema.GroupVersion) {
	informer := client.NewInformer(r.api.Resource(version.WithResource(r.name)), client.InformerOptions[*unstructured.Unstructured]{
		Trim: trim, Changed: r.store, Synced: r.setListed, Log: r.log,
	})
	var group sync.WaitGroup
	group.Go(func() { informer.Run(ctx) })
	for !informer.HasSynced() && retry.Sleep(ctx, time.Second) {
		r.noteError(informer.Err())
	}
	group.Wait()
}

// trim removes large fields that picot does not read from a Kubernetes object, to save memory in the
// informer's cache.
func trim(o *unstructured.Unstructured) *unstructured.Unstructured {
	o.SetManagedFields(nil)
	o.SetLabels(nil)
	for _, field := range []string{"images", "conditions", "nodeInfo"} {
		unstructured.RemoveNestedField(o.Object, "status", field)
	}
	return o
}

func (r *resource[T]) store(o *unstructured.Unstructured, deleted bool) {
	key := cache.MetaObjectToName(o).String()
	if deleted {
		r.change(func() { delete(r.objects, key) })
		return
	}
	raw, encodeErr := json.Marshal(o.Object)
	value, err := r.parse(raw)
	err = errors.Join(encodeErr, err)
	if err != nil {
		r.log.Warn("object rejected, using its last valid state", "resource", r.name, "object", key, "error", err)
		return
	}
	r.change(func() { r.objects[key] = value })
}

// change calls f, which modifies the resource's objects, with r.mu held. It then reports the new state,
// unless the informer has not finished its initial list of objects.
func (r *resource[T]) change(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	if r.listed {
		r.reportLocked()
	}
}

func (r *resource[T]) setListed() { r.change(func() { r.listed, r.failure = true, nil }) }

// noteError reports err as the reason why the informer is still waiting for its first list of objects. After
// that list has arrived, noteError does nothing, because the cached objects stay usable while the informer
// retries.
func (r *resource[T]) noteError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && !r.listed {
		r.failure = finding.List{unreadable(model.Ref{Kind: "Resource", Name: r.name}, finding.Unready, err.Error(),
			"check that the OVN gateway reaches the API server, and may list and watch this resource")}
		r.reportLocked()
	}
}
