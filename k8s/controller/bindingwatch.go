// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"encoding/json"
	"log/slog"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
)

// bindingWatch watches all FDBEntries or all Neighbors. It uses no informer, because an informer would keep every
// binding of the cluster in memory. It keeps only those that may be orphans, and is a cache.ReflectorStore.
type bindingWatch struct {
	resource string
	pools    *pools // counts the Neighbors; nil in the watch of FDBEntries
	suspects suspects[listedBinding]
}

// run watches the bindings until ctx ends.
func (w *bindingWatch) run(ctx context.Context, api *client.Client, log *slog.Logger) {
	requests := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			if w.resource == v1alpha1.ResourceFDBEntries {
				return api.FDBEntries().List(ctx, o)
			}
			return api.Neighbors().List(ctx, o)
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			return api.Stream(ctx, client.Resource{Name: w.resource}, o, w.decode)
		},
	}
	example := w.newObject(metav1.ObjectMeta{}, v1alpha1.NeighborSpec{})
	api.Reflect(ctx, client.ReflectOptions{Resource: w.resource, From: requests, Example: example, To: w, Log: log})
}

func (w *bindingWatch) newObject(m metav1.ObjectMeta, spec v1alpha1.NeighborSpec) client.Object {
	if w.resource == v1alpha1.ResourceFDBEntries {
		return &v1alpha1.FDBEntry{ObjectMeta: m}
	}
	return &v1alpha1.Neighbor{ObjectMeta: m, Spec: spec}
}

// decode decodes a whole binding only if it lacks an owner or a node. Of the others it decodes a Neighbor's spec and
// the metadata that client-go's reflector needs, but not the UID. That saves memory, because the first list has every
// binding of the cluster.
func (w *bindingWatch) decode(_ watch.EventType, text []byte) (runtime.Object, error) {
	var o struct {
		Metadata struct {
			Name, ResourceVersion string
			// The API server uses an annotation to signal that a watch has sent all existing objects.
			Annotations     map[string]string
			OwnerReferences []struct{}
		}
		Spec   v1alpha1.NeighborSpec
		Status struct{ ManagingNode string }
	}
	err := json.Unmarshal(text, &o)
	m := &o.Metadata
	object := w.newObject(metav1.ObjectMeta{Name: m.Name, ResourceVersion: m.ResourceVersion, Annotations: m.Annotations}, o.Spec)
	if err == nil && (len(m.OwnerReferences) == 0 || o.Status.ManagingNode == "") {
		// One malformed binding must not end the watch. Without its UID it is not suspected.
		if json.Unmarshal(text, object) != nil {
			object.SetUID("")
		}
		object.SetManagedFields(nil)
	}
	return object, err
}

func (w *bindingWatch) Add(o any) error    { return w.set(o, false) }
func (w *bindingWatch) Update(o any) error { return w.set(o, false) }
func (w *bindingWatch) Delete(o any) error { return w.set(o, true) }
func (w *bindingWatch) Resync() error      { return nil }

func (w *bindingWatch) set(o any, gone bool) error {
	w.examine(o.(client.Object), gone)
	if w.pools != nil {
		w.pools.update(o.(*v1alpha1.Neighbor), gone)
	}
	return nil
}

func (w *bindingWatch) Replace(list []any, _ string) error {
	w.suspects.reset()
	for _, o := range list {
		w.examine(o.(client.Object), false)
	}
	if w.pools != nil {
		w.pools.replace(list)
	}
	return nil
}

// examine suspects a binding that has lost its status, or that an agent wrote and that has lost its owner.
func (w *bindingWatch) examine(o client.Object, gone bool) {
	b := summarizeBinding(o)
	ownerless := len(o.GetOwnerReferences()) == 0 && b.endpoint.UID != ""
	w.suspects.set(b.name, b, !gone && b.uid != "" && (b.node == "" || ownerless))
}
