// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/pager"
)

// Object is a pointer to an API object.
type Object interface {
	runtime.Object
	metav1.Object
}

// Typed reads and writes the objects of kind O, whose list type is L. Its methods have the signatures of
// client-go's generated clients. picot does not import those, because they depend on all API groups.
type Typed[O, L any] struct {
	group    rest.Interface
	resource Resource
}

// pointer is a pointer to T that the scheme can encode and decode.
type pointer[T any] interface {
	*T
	runtime.Object
}

// typed returns the client for a resource of an API group. Its constraints ensure that the type assertions
// in this file succeed.
func typed[O, L any, _ interface {
	pointer[O]
	metav1.Object
}, _ pointer[L]](group rest.Interface, resource, namespace string) Typed[O, L] {
	return Typed[O, L]{group, Resource{Name: resource, Namespace: namespace}}
}

// do sends a request and decodes the response. After an error it returns an empty object.
func do[T any](ctx context.Context, r *rest.Request) (*T, error) {
	out := new(T)
	return out, r.Do(ctx).Into(any(out).(runtime.Object))
}

// request adds the client's resource and the options to a request.
func (t Typed[O, L]) request(r *rest.Request, opts runtime.Object) *rest.Request {
	return t.resource.address(r).VersionedParams(opts, metav1.ParameterCodec)
}

// Get reads one object.
func (t Typed[O, L]) Get(ctx context.Context, name string, opts metav1.GetOptions) (*O, error) {
	return do[O](ctx, t.request(t.group.Get(), &opts).Name(name))
}

// List reads the objects that opts selects.
func (t Typed[O, L]) List(ctx context.Context, opts metav1.ListOptions) (*L, error) {
	return do[L](ctx, t.resource.selection(t.group.Get(), &opts))
}

// Watch opens a watch of the objects that opts selects.
func (t Typed[O, L]) Watch(ctx context.Context, opts metav1.ListOptions) (watch.Interface, error) {
	opts.Watch = true
	return t.resource.selection(t.group.Get(), &opts).Watch(ctx)
}

// Create creates an object, and returns it as the API server stored it.
func (t Typed[O, L]) Create(ctx context.Context, o *O, opts metav1.CreateOptions) (*O, error) {
	return do[O](ctx, t.request(t.group.Post(), &opts).Body(o))
}

// Update replaces an object, and returns it as the API server stored it.
func (t Typed[O, L]) Update(ctx context.Context, o *O, opts metav1.UpdateOptions) (*O, error) {
	return do[O](ctx, t.request(t.group.Put(), &opts).Name(any(o).(metav1.Object).GetName()).Body(o))
}

// Patch patches an object, or its subresource if one is named, and returns the result.
func (t Typed[O, L]) Patch(ctx context.Context, name string, kind types.PatchType, patch []byte, opts metav1.PatchOptions, subresource ...string) (*O, error) {
	return do[O](ctx, t.request(t.group.Patch(kind), &opts).Name(name).SubResource(subresource...).Body(patch))
}

// Delete deletes one object.
func (t Typed[O, L]) Delete(ctx context.Context, name string, opts metav1.DeleteOptions) error {
	return t.resource.address(deletion(t.group, opts)).Name(name).Do(ctx).Error()
}

// DeleteCollection deletes the objects that match the list options.
func (t Typed[O, L]) DeleteCollection(ctx context.Context, opts metav1.DeleteOptions, selected metav1.ListOptions) error {
	return t.resource.selection(deletion(t.group, opts), &selected).Do(ctx).Error()
}

// Collection is the part of a typed client that lists and watches. L is the kind's list type.
type Collection[L runtime.Object] interface {
	List(context.Context, metav1.ListOptions) (L, error)
	Watch(context.Context, metav1.ListOptions) (watch.Interface, error)
}

// origin describes where a Collection comes from. It is empty if the collection belongs to no Client.
type origin struct {
	resource string
	restores *restores
	watches  *watches
}

func originOf(collection any) origin {
	if typed, ok := collection.(interface{ origin() origin }); ok {
		return typed.origin()
	}
	return origin{}
}

func (t Typed[O, L]) origin() origin {
	group, _ := t.group.(withTimeout)
	return origin{t.resource.Name, group.restores, group.watches}
}

// Each lists the objects that opts selects, one page at a time, and calls f for each object. It
// stops at the first error. T must be the type of the collection's objects.
func Each[T Object, L runtime.Object](ctx context.Context, from Collection[L], opts metav1.ListOptions, f func(T) error) error {
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return from.List(ctx, o) })
	// Let the pager read at most one page of the list ahead, to save memory.
	pages.PageBufferSize = 0
	return pages.EachListItem(ctx, opts, func(o runtime.Object) error { return f(o.(T)) })
}

// Preconditions returns options with which a delete fails with a conflict unless the object still
// has the given UID and resourceVersion. An empty argument is not compared.
func Preconditions(uid, resourceVersion string) metav1.DeleteOptions {
	var p metav1.Preconditions
	if uid != "" {
		p.UID = new(types.UID(uid))
	}
	if resourceVersion != "" {
		p.ResourceVersion = &resourceVersion
	}
	if p == (metav1.Preconditions{}) {
		return metav1.DeleteOptions{}
	}
	return metav1.DeleteOptions{Preconditions: &p}
}
