// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"

	"picot.dev/picot/gateway/flows"
)

// Condition is the health of one object, such as a database or a bridge. Err describes the problem and its
// fix, and is nil if the object is healthy.
type Condition struct {
	Object string
	Err    error
}

// warning marks a problem that picot works around. The status shows it, but the controller stays ready.
type warning struct{ error }

// health collects the latest error, if any, that the reconcilers reported for each object, such as a bridge.
type health struct {
	mu sync.Mutex
	m  map[string]error
}

func (h *health) set(object string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil {
		delete(h.m, object)
		return
	}
	if h.m == nil {
		h.m = map[string]error{}
	}
	h.m[object] = err
}

func (h *health) all() []Condition {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []Condition
	for _, k := range slices.Sorted(maps.Keys(h.m)) {
		out = append(out, Condition{k, h.m[k]})
	}
	return out
}

// Health returns a condition for each database, and for every other object that has an error.
func (c *Controller) Health() []Condition {
	out := c.health.all()
	for _, d := range c.databases() {
		out = append(out, Condition{d.name, d.db.Err()})
	}
	slices.SortFunc(out, func(a, b Condition) int { return cmp.Compare(a.Object, b.Object) })
	return out
}

// Ready reports whether every database is synchronised, the flows of every bridge have been installed once,
// and no object has an error that picot cannot work around. On the host side of a DPU the controller is always
// ready.
func (c *Controller) Ready() bool {
	return (c.cfg.Role == flows.DPUHost || c.topology.applied.Load()) && !slices.ContainsFunc(c.Health(), func(h Condition) bool {
		return h.Err != nil && !errors.As(h.Err, new(warning))
	})
}
