// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"maps"
	"slices"

	"picot.dev/picot/internal/model"
)

// Accepted is all that a read of a directory takes from earlier reads. A reader that starts with it therefore returns
// the same state as one that has been running. It is immutable, and a [Store] keeps it across restarts.
type Accepted struct {
	files map[string]acceptedFile // by path
	// admitted holds the objects of the last read that refused no file. Other reads add to it and update it, but remove
	// nothing.
	admitted map[model.Ref]*object
	// holders are the Networks, SRv6Nodes and endpoints that have their IDs, locators, MACs, addresses and devices.
	// They win each conflict over these, against all other objects and against later holders.
	holders []*object
}

// acceptedFile is the content of a file that is in effect.
type acceptedFile struct {
	objects []*object
	invalid map[model.Ref]bool // see content.invalid
	// digest identifies the file's present text if that has an error, and is otherwise empty.
	digest string
}

// earlier returns the accepted content of the file at path, whose text has an error and the given digest. If a file
// with that very text is no longer among the present ones, it was renamed, and its content moves with it.
func (a *Accepted) earlier(path, digest string, present map[string]*file) acceptedFile {
	if a == nil {
		return acceptedFile{}
	}
	if digest == "" || a.files[path].digest == digest {
		return a.files[path]
	}
	for _, from := range slices.Sorted(maps.Keys(a.files)) {
		if f := a.files[from]; f.digest == digest && present[from] == nil {
			return f.movedTo(path)
		}
	}
	return a.files[path]
}

func (f acceptedFile) movedTo(path string) acceptedFile {
	f.objects = slices.Clone(f.objects)
	for i, o := range f.objects {
		moved := *o
		moved.pos.File = path
		f.objects[i] = &moved
	}
	return f
}

// updated returns the content that is in effect after a file that is not refused was read: its valid objects, its
// invalid policies, and the earlier version of each other object that has become invalid.
func (f acceptedFile) updated(c *content) acceptedFile {
	next := acceptedFile{objects: slices.Clone(c.objects), invalid: c.invalid}
	there := refs(c.objects)
	for _, o := range f.objects {
		if c.invalid[o.ref] && !there[o.ref] {
			next.objects = append(next.objects, o)
		}
	}
	return next
}

func refs(list []*object) map[model.Ref]bool {
	m := make(map[model.Ref]bool, len(list))
	for _, o := range list {
		m[o.ref] = true
	}
	return m
}

// holders returns the value of Accepted.holders for objects that the resolver has turned into a state and problems.
// last is the value from the previous read.
func holders(objects []*object, s *model.State, problems []model.Problem, last []*object) []*object {
	faulty := map[model.Ref]bool{}
	for _, p := range problems {
		faulty[p.Object] = true
	}
	var whole, partial []*object
	for _, o := range objects {
		switch {
		case o.network == nil && o.srv6Node == nil && o.endpoint == nil:
		case !faulty[o.ref]:
			whole = append(whole, o)
		case o.endpoint != nil:
			// An endpoint that has lost an address to another one keeps its MAC and its device.
			if _, inEffect := s.Endpoints[o.endpoint.EndpointKey]; inEffect {
				partial = append(partial, o)
			}
		}
	}
	// An SRv6Node keeps its earlier state if its new locator is in use.
	for _, o := range last {
		if _, inEffect := s.Nodes[o.ref.Name]; o.srv6Node != nil && inEffect && faulty[o.ref] {
			partial = append(partial, o)
		}
	}
	return append(whole, partial...)
}
