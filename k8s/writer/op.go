// SPDX-License-Identifier: Apache-2.0

package writer

import (
	"context"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"

	"picot.dev/picot/k8s/client"
)

// Verb is the kind of API request that a write makes.
type Verb uint8

// These are the verbs of a write. None means that no write is needed at the moment.
const (
	None Verb = iota
	Create
	Patch
	Delete
)

// String returns the name of the verb as used in RBAC and in metrics.
func (v Verb) String() string {
	return [...]string{"none", "create", "patch", "delete"}[v]
}

// Op describes one write and its precondition. A create fails if the name exists. A patch must contain
// metadata.resourceVersion. A delete fails unless UID and Version match the stored object.
type Op struct {
	Verb     Verb
	Resource client.Resource
	Name     string
	// Subresource names the subresource to patch, such as "status". It is empty to patch the object itself.
	Subresource string
	// Object is the API object to create. For a patch it is an empty object that receives the API server's
	// response.
	Object runtime.Object
	// Patch is the JSON merge patch to send if Verb is Patch.
	Patch []byte
	// UID and Version are the UID and the resourceVersion that the stored object must have if Verb is Delete.
	UID, Version string
	// Last is true for a patch that removes an object's last finalizer, which completes the deletion of the
	// object.
	Last bool
	// NoRetry tells the Writer not to schedule a delayed retry if this write fails. Set it if the [Decider]
	// schedules its own retries. The Decider learns of a failure through the callback Done, and must then
	// stop returning this write.
	NoRetry bool
	// Then, if set, is called after the write has succeeded.
	Then func()
	// Done, if set, receives the result of the write. The Writer calls it before it asks for the next write
	// of the same object.
	Done func(Result, error)
}

// Result describes the stored object after a successful write.
type Result struct {
	UID, ResourceVersion string
	Gone                 bool // Gone is true if the write deleted the object.
}

// Decider computes the writes of a [Writer] by comparing the desired state with a cache of the API server.
type Decider[K comparable] interface {
	// Decide returns the next write that the object with the given key needs, or a zero Op if it needs none.
	Decide(K) Op
	// Shows reports whether the cache contains the result of a write, or a newer state of the object.
	Shows(K, Result) bool
}

// decide asks the deciders in order which write the object k needs. It returns the first write, and the
// Decider that computed it.
func decide[K comparable](deciders []Decider[K], k K) (Op, Decider[K]) {
	for _, d := range deciders {
		if op := d.Decide(k); op.Verb != None {
			return op, d
		}
	}
	return Op{}, nil
}

// do sends op to the API server.
func do(ctx context.Context, c API, op Op) (Result, error) {
	switch op.Verb {
	case Create:
		err := c.Create(ctx, op.Resource, op.Object)
		return resultOf(op, err), err
	case Patch:
		err := c.Patch(ctx, op.Resource, op.Name, op.Subresource, op.Patch, op.Object)
		return resultOf(op, err), err
	case Delete:
		err := c.Delete(ctx, op.Resource, op.Name, op.UID, op.Version)
		return Result{UID: op.UID, Gone: true}, err
	}
	return Result{}, nil
}

// API is the part of the API client that a Writer uses.
type API interface {
	Create(ctx context.Context, r client.Resource, obj runtime.Object) error
	Patch(ctx context.Context, r client.Resource, name, subresource string, patch []byte, out runtime.Object) error
	Delete(ctx context.Context, r client.Resource, name, uid, resourceVersion string) error
}

func resultOf(op Op, err error) Result {
	if err != nil {
		return Result{}
	}
	m, err := meta.Accessor(op.Object)
	if err != nil {
		return Result{}
	}
	return Result{UID: string(m.GetUID()), ResourceVersion: m.GetResourceVersion(), Gone: op.Last}
}
