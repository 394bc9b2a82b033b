// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"iter"
	"slices"

	"picot.dev/picot/internal/model"
)

// bits is a set of small numbers. Missing words are 0.
type bits []uint64

func (b bits) word(i int) uint64 {
	if uint(i) < uint(len(b)) {
		return b[i]
	}
	return 0
}

func (b bits) has(n int) bool { return b.word(n/64)>>(n%64)&1 != 0 }

func (b *bits) add(n int) {
	for len(*b) <= n/64 {
		*b = append(*b, 0)
	}
	(*b)[n/64] |= 1 << (n % 64)
}

// term is a pair of selectors. All rules that name the same pair share one term.
type term struct {
	key              termKey
	namespaces, pods model.Selector
	bit              int
	users            int
}

type termKey struct {
	namespaces, pods string
	// denies is true in a rule that denies traffic. The term then also matches a namespace whose labels are
	// needed but unknown.
	denies bool
}

// terms numbers the terms in use.
type terms struct {
	byKey map[termKey]*term
	free  []int   // the bits of the terms that are no longer used
	added []*term // the terms that the classes have not been compared with yet
	index *index  // all terms; nil after a change
}

// acquire returns the term for a pair of selectors. The caller must release it.
func (x *terms) acquire(namespaces, pods model.Selector, denies bool) *term {
	key := termKey{namespaces.String(), pods.String(), denies}
	t := x.byKey[key]
	if t == nil {
		t = &term{key: key, namespaces: namespaces, pods: pods, bit: len(x.byKey)}
		if n := len(x.free); n > 0 {
			t.bit = x.free[n-1]
			x.free = x.free[:n-1]
		}
		x.byKey[key] = t
		x.added = append(x.added, t)
		x.index = nil
	}
	t.users++
	return t
}

// release frees the terms that lose their last user. Their bits stay set in the classes until new terms get them.
func (x *terms) release(list []*term) {
	for _, t := range list {
		t.users--
		if t.users == 0 {
			delete(x.byKey, t.key)
			x.free = append(x.free, t.bit)
			x.index = nil
		}
	}
}

func (x *terms) all() *index {
	if x.index == nil {
		x.index = &index{}
		for _, t := range x.byKey {
			x.index.add(t)
		}
	}
	return x.index
}

// takeAdded returns the terms that are new since its last call.
func (x *terms) takeAdded() *index {
	added := &index{}
	for _, t := range x.added {
		if t.users > 0 {
			added.add(t)
		}
	}
	x.added = nil
	return added
}

// index finds the terms that may select a pod without visiting all of them.
type index struct {
	terms   []*term
	mask    bits              // the bits of these terms
	byLabel map[label][]*term // the terms that need a label to have one of some values, under each of those
	others  []*term
}

type label struct{ key, value string }

func (x *index) add(t *term) {
	x.terms = append(x.terms, t)
	x.mask.add(t.bit)
	if x.byLabel == nil {
		x.byLabel = map[label][]*term{}
	}
	// Many selectors share a label such as the application's name, so take the one with the shortest list.
	var best *model.Requirement
	load := func(r *model.Requirement) int { return len(x.byLabel[label{r.Key, r.Values[0]}]) }
	for i := range t.pods {
		if r := &t.pods[i]; r.Operator == model.OpIn && len(r.Values) > 0 && (best == nil || load(r) < load(best)) {
			best = r
		}
	}
	if best == nil {
		x.others = append(x.others, t)
		return
	}
	for _, value := range best.Values {
		k := label{best.Key, value}
		x.byLabel[k] = append(x.byLabel[k], t)
	}
}

// matchPod iterates over the terms whose pod selector matches a profile.
func (x *index) matchPod(p model.Profile) iter.Seq[*term] {
	return func(yield func(*term) bool) {
		labels := map[string]string{}
		lists := append(make([][]*term, 0, 8), x.others)
		for key, value := range p.Labels() {
			labels[key] = value
			lists = append(lists, x.byLabel[label{key, value}])
		}
		get := func(key string) (value string, ok bool) {
			value, ok = labels[key]
			return value, ok
		}
		for _, list := range lists {
			for _, t := range list {
				if t.pods.Matches(get) && !yield(t) {
					return
				}
			}
		}
	}
}

// matchNamespace iterates over the terms whose namespace selector matches a namespace.
func (x *index) matchNamespace(name string, all map[string]model.Namespace) iter.Seq[*term] {
	return func(yield func(*term) bool) {
		for _, t := range x.terms {
			matches, known := t.namespaces.MatchesNamespace(name, all)
			if !known {
				matches = t.key.denies
			}
			if matches && !yield(t) {
				return
			}
		}
	}
}

// update returns old, with the bits of the index's terms replaced by those that match. It also reports whether
// that changed anything. It does not write to old, which a snapshot may share.
func (x *index) update(old bits, matching iter.Seq[*term]) (_ bits, changed bool) {
	b := make(bits, max(len(old), len(x.mask)))
	for i := range old {
		b[i] = old[i] &^ x.mask.word(i)
	}
	for t := range matching {
		b.add(t.bit)
	}
	for len(b) > 0 && b[len(b)-1] == 0 {
		b = b[:len(b)-1]
	}
	if slices.Equal(b, old) {
		return old, false
	}
	return b, true
}
