// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"
	"fmt"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/policy"
	"picot.dev/picot/k8s/resolve"
)

// selector holds the namespace and the label and field selectors of a watch. The zero value selects all
// objects.
type selector struct{ namespace, label, field string }

func (s *Source) ownSelector() selector {
	return selector{field: fields.OneTermEqualSelector("status.managingNode", s.opts.Node).String()}
}

// sink is the store into which a client-go reflector writes. It applies each event to the Source's cache, and
// keeps only recently deleted objects itself (see crds.go).
type sink[T runtime.Object] struct {
	set func(p *projection, o T, gone bool) []Object
	// replace applies a complete list of objects to the cache. It applies nothing and returns false if the
	// list shows that etcd was restored from a backup.
	replace func(p *projection, list []T, resourceVersion string) (keys []Object, ok bool)
	synced  func()
	decode  client.Decode           // decodes the object in a watch event; if it is nil, client-go's decoder is used
	convert func(obj any) (T, bool) // converts an object from a list response to the cached type T; may be nil
	// notFound, if set, is called when the API server does not know the resource. It must end the watch.
	notFound context.CancelFunc

	*connection
	first bool // true until the reflector's first list of objects has been applied to the cache

	deleted    []deletion[T] // the objects that were deleted within undoTime, the oldest first
	crdDeleted bool          // true if the CRD of the objects is being deleted
}

func (s *sink[T]) of(obj any) (o T, err error) {
	o, ok := obj.(T)
	if !ok && s.convert != nil {
		o, ok = s.convert(obj)
	}
	if !ok {
		return o, fmt.Errorf("expected a %T, got a %T", o, obj)
	}
	return o, nil
}

func (s *sink[T]) Add(obj any) error    { return s.one(obj, false) }
func (s *sink[T]) Update(obj any) error { return s.one(obj, false) }
func (s *sink[T]) Delete(obj any) error { return s.one(obj, true) }
func (s *sink[T]) Resync() error        { return nil }

func (s *sink[T]) one(obj any, gone bool) error {
	o, err := s.of(obj)
	if err != nil {
		return err
	}
	s.apply(o, gone)
	return nil
}

// apply updates the Source's cache with one event of a watch.
func (s *sink[T]) apply(o T, gone bool) {
	survivors := s.survivors(o, gone)
	s.source.update(s.e, func(p *projection) (keys []Object) {
		if len(survivors) == 0 {
			return s.set(p, o, gone)
		}
		for _, survivor := range survivors {
			keys = append(keys, s.set(p, survivor, false)...)
		}
		return keys
	})
}

// Replace updates the Source's cache with a complete list of objects from the reflector. It returns
// errRestored if the list shows that etcd was restored from a backup.
func (s *sink[T]) Replace(list []any, resourceVersion string) error {
	out := make([]T, 0, len(list))
	for _, obj := range list {
		o, err := s.of(obj)
		if err != nil {
			return err
		}
		out = append(out, o)
	}
	if err := s.listed(resourceVersion); err != nil {
		return err
	}
	s.noteList()
	taken := false
	s.source.update(s.e, func(p *projection) (keys []Object) {
		keys, taken = s.replace(p, out, resourceVersion)
		if !taken {
			s.source.endEpoch(s.e, s.resource, "an object's version is lower than it was")
			return nil
		}
		if !s.first {
			s.source.relists++
		}
		s.first = false
		return keys
	})
	if !taken {
		return errRestored
	}
	if s.synced != nil {
		s.synced()
	}
	return nil
}

// Transformer returns a function that removes unused metadata from each object, before the reflector buffers
// the object.
func (s *sink[T]) Transformer() cache.TransformFunc {
	var policies policy.List // a reflector calls Transformer once for each list
	return func(obj any) (any, error) {
		if o, ok := obj.(metav1.Object); ok {
			o.SetManagedFields(nil)
			annotation := wellknown.AllowDisruptionAnnotation
			if _, ok := obj.(*policy.Object); ok {
				annotation = policy.ForAnnotation
			}
			o.SetAnnotations(only(o.GetAnnotations(), annotation))
			o.SetOwnerReferences(nil)
			if p, ok := obj.(*policy.Object); ok {
				policies.Add(p)
			}
			if _, ok := obj.(*corev1.Namespace); ok {
				return obj, nil
			}
			o.SetLabels(only(o.GetLabels(), cniapi.Label))
		}
		return obj, nil
	}
}

// only returns a map with one key of m, or nil if m has no value for that key.
func only(m map[string]string, key string) map[string]string {
	if m[key] == "" {
		return nil
	}
	return map[string]string{key: m[key]}
}

// follow lists and watches one resource until ctx ends. After each restore of etcd it starts again with a new
// list.
func follow[T runtime.Object](ctx context.Context, s *Source, resource string, sel selector, example T, list func() runtime.Object, to *sink[T]) {
	defer s.forget(view{resource, sel})
	to.first = true
	for {
		e := s.currentEpoch()
		to.connection = &connection{source: s, e: e, view: view{resource, sel}, list: list}
		in, end := e.within(ctx)
		reflectOnce(in, s, example, to)
		end()
		if !sleepJitter(ctx) {
			return
		}
	}
}

// reflectOnce runs one client-go reflector, which lists and watches a resource, until ctx ends.
func reflectOnce[T runtime.Object](ctx context.Context, s *Source, example T, to *sink[T]) {
	l := to.connection
	r := client.Resource{Name: l.resource, Namespace: l.selector.namespace}
	v := l.view
	narrow := func(o metav1.ListOptions) metav1.ListOptions {
		o.LabelSelector = l.selector.label
		o.FieldSelector = l.selector.field
		return o
	}
	notFound := to.notFound // a list can outlive its reflector, and must not end the next one
	record := func(ctx context.Context, r request, err error) {
		if notFound != nil && apierrors.IsNotFound(err) {
			notFound()
			return
		}
		s.recordResult(ctx, r, err)
	}
	lw := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			l.prepare(&o)
			out := l.list()
			err := s.opts.Client.List(ctx, r, narrow(o), out)
			l.failed = l.failed || err != nil
			record(ctx, request{v, false}, err)
			return out, err
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (w watch.Interface, err error) {
			l.prepare(&o)
			err = l.check(ctx, o)
			if err == nil {
				w, err = to.watch(ctx, r, narrow(o))
			}
			l.watched(o, err)
			return w, err
		},
	}
	s.opts.Client.Reflect(ctx, client.ReflectOptions{
		Resource: l.resource, From: lw, Example: example, To: to, Log: s.opts.Log,
		Watched: func(err error) { record(ctx, request{v, true}, err) },
	})
}

func (s *sink[T]) watch(ctx context.Context, r client.Resource, o metav1.ListOptions) (watch.Interface, error) {
	if s.decode != nil {
		return s.source.opts.Client.Stream(ctx, r, o, s.decode)
	}
	return s.source.opts.Client.Watch(ctx, r, o)
}

func (s *Source) followNetworks(ctx context.Context) {
	s.followNetworksWith(ctx, func(string, *v1alpha1.Network) {}, func() { s.markSynced(v1alpha1.KindNetwork) })
}

// followNetworksWith watches the Networks. It calls the callback "seen" with each new state of a Network, or
// with nil after a deletion, before the OnChange handlers run.
func (s *Source) followNetworksWith(ctx context.Context, seen func(name string, o *v1alpha1.Network), synced func()) {
	follow(ctx, s, v1alpha1.ResourceNetworks, selector{}, &v1alpha1.Network{}, func() runtime.Object { return &v1alpha1.NetworkList{} },
		resolverSink(v1alpha1.KindNetwork, synced, func(p *projection, _, name string, o *v1alpha1.Network) []Object {
			p.SetNetwork(name, o)
			seen(name, o)
			// The OnChange handlers need no further notification. Source.update already notifies them of the
			// changed Network and of all Networks with the same ID.
			return nil
		}))
}

func (s *Source) followNodes(ctx context.Context) {
	synced := func() { s.markSynced(v1alpha1.KindSRv6Node) }
	follow(ctx, s, v1alpha1.ResourceSRv6Nodes, selector{}, &v1alpha1.SRv6Node{}, func() runtime.Object { return &v1alpha1.SRv6NodeList{} },
		resolverSink(v1alpha1.KindSRv6Node, synced, func(p *projection, _, name string, o *v1alpha1.SRv6Node) []Object {
			p.SetNode(name, o)
			return nil
		}))
}

func (s *Source) followEndpoints(ctx context.Context) {
	synced := func() { s.markSynced(v1alpha1.KindNetworkEndpoint) }
	sel := selector{field: fields.OneTermEqualSelector("spec.nodeName", s.opts.Node).String()}
	follow(ctx, s, v1alpha1.ResourceNetworkEndpoints, sel, &v1alpha1.NetworkEndpoint{}, func() runtime.Object { return &v1alpha1.NetworkEndpointList{} },
		resolverSink(v1alpha1.KindNetworkEndpoint, synced, func(p *projection, namespace, name string, o *v1alpha1.NetworkEndpoint) []Object {
			signal(s.hosted)
			k := model.EndpointKey{Namespace: namespace, Name: name}
			return p.changeEndpoint(k, func() { p.SetEndpoint(k, o) })
		}))
}

// followNamespaces watches the Namespaces, but starts only once their labels are needed. If all
// Networks select namespaces by name and the policies have no CRD, the watch is never opened.
func (s *Source) followNamespaces(ctx context.Context) {
	select {
	case <-s.needsLabels:
	case <-ctx.Done():
		return
	}
	synced := sync.OnceFunc(func() {
		s.markSynced(resolve.KindNamespace)
		close(s.namespacesListed)
	})
	follow(ctx, s, client.ResourceNamespaces, selector{}, &corev1.Namespace{}, func() runtime.Object { return &corev1.NamespaceList{} },
		resolverSink(resolve.KindNamespace, synced, func(p *projection, _, name string, o *corev1.Namespace) (keys []Object) {
			signal(s.hosted)
			for _, k := range p.SetNamespace(name, o) {
				keys = append(keys, p.endpointObjects(k)...)
			}
			return keys
		}))
}

// resolverSink returns a reflector store for a kind of object that the Resolver holds. The store calls the
// function set with each new state of an object, and with nil for each object that was deleted or is missing
// from a list.
func resolverSink[T client.Object](kind string, synced func(), set func(p *projection, namespace, name string, o T) []Object) *sink[T] {
	var none T
	return &sink[T]{
		synced: synced,
		set: func(p *projection, o T, gone bool) []Object {
			if gone {
				return set(p, o.GetNamespace(), o.GetName(), none)
			}
			return set(p, o.GetNamespace(), o.GetName(), o)
		},
		replace: func(p *projection, list []T, _ string) (keys []Object, ok bool) {
			listed := make(map[model.Ref]bool, len(list))
			for _, o := range list {
				listed[model.Ref{Kind: kind, Namespace: o.GetNamespace(), Name: o.GetName()}] = true
				keys = append(keys, set(p, o.GetNamespace(), o.GetName(), o)...)
			}
			for _, ref := range p.Stored(kind) {
				if !listed[ref] {
					keys = append(keys, set(p, ref.Namespace, ref.Name, none)...)
				}
			}
			return keys, true
		},
	}
}
