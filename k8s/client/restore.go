// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
)

// After etcd is restored from a backup, the API server accepts a watch from a version that it has not reached, and
// never reports the objects that the restore has removed. This package does not detect that. Its users do, by a
// version that has decreased, and notify each other and the Informers through their common Client.

// restores passes on the news of a restore. A nil pointer never has any.
type restores struct {
	mu   sync.Mutex
	next chan struct{}
}

func (r *restores) upcoming() <-chan struct{} {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.next
}

func (r *restores) note(restored <-chan struct{}) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if restored == r.next {
		close(r.next)
		r.next = make(chan struct{})
	}
}

// Restored returns a channel that is closed when the next restore of etcd is noticed. The caller must then
// discard all that it has read.
func (c *Client) Restored() <-chan struct{} { return c.restores.upcoming() }

// NoteRestore reports that the API server has returned to an older state. The argument is the result of
// [Client.Restored] from the time when the caller saw the newer state, so that each restore counts once.
func (c *Client) NoteRestore(restored <-chan struct{}) { c.restores.note(restored) }

// restoreAware sends the requests of one Informer, and makes it list all objects again after a restore.
type restoreAware[L runtime.Object] struct {
	from     Collection[L]
	restores *restores

	mu       sync.Mutex
	restored <-chan struct{} // closed if a restore was noticed after the last list
}

// beginList prepares a request for all objects. It asks for the newest state, because the version that client-go
// remembers may no longer exist.
func (a *restoreAware[L]) beginList(o *metav1.ListOptions) {
	if o.ResourceVersion != "0" {
		o.ResourceVersion = ""
	}
	a.restored = a.restores.upcoming()
}

func (a *restoreAware[L]) list(ctx context.Context, o metav1.ListOptions) (L, error) {
	a.mu.Lock()
	if o.Continue == "" {
		a.beginList(&o)
	}
	a.mu.Unlock()
	return a.from.List(ctx, o)
}

func (a *restoreAware[L]) watch(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if o.SendInitialEvents != nil {
		a.beginList(&o)
	}
	select {
	case <-a.restored:
		return nil, apierrors.NewResourceExpired("etcd was restored from a backup")
	default:
	}
	w, err := a.from.Watch(ctx, o)
	if err != nil {
		return nil, err
	}
	return stopAt(a.restored, w), nil
}

// stopAt returns a watch that also ends when a channel is closed.
func stopAt(closed <-chan struct{}, w watch.Interface) watch.Interface {
	stopped, stop := context.WithCancel(context.Background())
	go func() {
		select {
		case <-closed:
			w.Stop()
		case <-stopped.Done():
		}
	}()
	return stoppable{w, stop}
}

type stoppable struct {
	watch.Interface
	stop context.CancelFunc
}

// Stop implements watch.Interface.
func (s stoppable) Stop() {
	s.stop()
	s.Interface.Stop()
}
