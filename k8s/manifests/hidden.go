// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"maps"
	"reflect"
	"slices"

	"picot.dev/picot/internal/model"
)

// keepClosed changes objects so that no pod opens while the given file is refused. That file may contain the
// replacement of a policy that was deleted or narrowed. So each pod stays selected by the policies that selected it before:
//   - A policy or Namespace that has vanished stays.
//   - A policy that now selects differently also keeps isolating the pods that it selected before.
//   - A new endpoint waits, as does a change of labels or of an endpoint's network. Each has an error.
func keepClosed(objects, before map[model.Ref]*object, file string) (errs []Error) {
	waits := func(o *object, what string) {
		errs = append(errs, Error{o.pos, model.Problem{Object: o.ref, Is: model.ErrInvalid,
			Cause:  what + " waits, because " + file + " is refused and may hold a policy for it",
			Remedy: "correct or remove that file"}})
	}
	for ref, o := range objects {
		if before[ref] == nil && o.endpoint != nil {
			delete(objects, ref)
			waits(o, "the new endpoint")
		}
	}
	for ref, old := range before {
		switch o := objects[ref]; {
		case o == nil:
			if old.policy != nil || old.namespace != nil {
				objects[ref] = old.withoutRules()
			}
		case sameSelection(o, old):
		case o.policy != nil:
			earlier := old.earlierPolicy()
			for before[earlier.ref] != nil && !sameSelection(before[earlier.ref], old) {
				earlier = earlier.earlierPolicy()
			}
			if before[earlier.ref] == nil {
				objects[earlier.ref] = earlier
			}
		default:
			held := *o
			held.endpoint = old.endpoint
			held.namespace = old.namespace
			held.json = old.json
			objects[ref] = &held
			waits(o, "the change")
		}
	}
	slices.SortFunc(errs, func(a, b Error) int { return compareRefs(a.Object, b.Object) })
	return errs
}

// sameSelection reports whether two versions of an object agree in all that decides which policies select a pod.
func sameSelection(a, b *object) bool {
	switch {
	case a.endpoint != nil:
		return a.endpoint.Network == b.endpoint.Network && maps.Equal(a.endpoint.PodLabels, b.endpoint.PodLabels)
	case a.namespace != nil:
		return maps.Equal(a.namespace.Labels, b.namespace.Labels)
	case a.policy != nil:
		p, q := a.policy, b.policy
		return slices.Equal(p.For, q.For) && p.Everywhere == q.Everywhere && reflect.DeepEqual(p.Pods, q.Pods) &&
			p.Ingress.Isolates == q.Ingress.Isolates && p.Egress.Isolates == q.Egress.Isolates
	}
	return true
}

// earlierPolicy returns a copy of a policy that allows nothing, under a name that no valid object has.
func (o *object) earlierPolicy() *object {
	c := o.withoutRules()
	c.ref.Name += "(earlier)"
	c.policy.Name = c.ref.Name
	return c
}
