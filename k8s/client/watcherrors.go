// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// WatchError returns an error while the list or the watch of any running [Informer] or [Client.Reflect] fails. The error
// names the resource. Of several, it prefers that of a missing CRD, which does not return by itself.
func (c *Client) WatchError() error {
	var first error
	for _, s := range c.watches.sorted() {
		err := s.err()
		missing := apierrors.IsNotFound(err)
		if err == nil || (missing && s.optional) {
			continue
		}
		err = fmt.Errorf("watch %s: %w", s.resource, err)
		if missing {
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}

// watchState holds the result of the lists and watches of one Informer, or of one call of Reflect.
type watchState struct {
	resource string
	optional bool // see InformerOptions.Optional
	health   WatchHealth
	failure  atomic.Pointer[error]
}

// record stores the error of a list or watch, or nil for a watch that works. A cancelled request is no failure.
func (s *watchState) record(ctx context.Context, err error) {
	if ctx.Err() == nil {
		s.failure.Store(&err)
	}
}

func (s *watchState) err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// watches holds the running watches of a Client. A nil pointer holds none.
type watches struct {
	mu      sync.Mutex
	running []*watchState
}

// add includes a watch until remove is called.
func (w *watches) add(s *watchState) (remove func()) {
	if w == nil {
		return func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = append(w.running, s)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.running = slices.DeleteFunc(w.running, func(x *watchState) bool { return x == s })
	}
}

// sorted returns the running watches in the order of their resources.
func (w *watches) sorted() []*watchState {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.SortedStableFunc(slices.Values(w.running), func(a, b *watchState) int { return cmp.Compare(a.resource, b.resource) })
}
