// SPDX-License-Identifier: Apache-2.0

package linkmon

import (
	"cmp"
	"iter"
	"maps"
)

// List holds the kernel's devices by name, as a sequence of events describes them. It is not safe for
// concurrent use.
type List map[string]Link

// Apply updates the list with events.
func (l List) Apply(events []Event) {
	for _, e := range events {
		if (e.Old.Name != "" && e.Old.Name != e.Link.Name) || e.Kind == Removed {
			delete(l, cmp.Or(e.Old.Name, e.Link.Name))
		}
		if e.Kind != Removed {
			l[e.Link.Name] = e.Link
		}
	}
}

// Lookup returns the device with the given name, and whether it exists.
func (l List) Lookup(name string) (Link, bool) {
	link, ok := l[name]
	return link, ok
}

// Get returns the device with the given name, or the zero value.
func (l List) Get(name string) Link { return l[name] }

// All returns all devices, in no particular order.
func (l List) All() iter.Seq[Link] { return maps.Values(l) }
