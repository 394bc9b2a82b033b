// SPDX-License-Identifier: Apache-2.0

package table

import (
	"maps"

	"picot.dev/picot/fastpath/srv6"
)

// sharedMap is a small map that the Builder shares with its snapshots. The first change after a snapshot copies
// the map. A key with the zero value is absent.
type sharedMap[K, V comparable] struct {
	m     map[K]V
	owned bool // true if no snapshot refers to m
}

func (s *sharedMap[K, V]) set(k K, v V) (changed bool) {
	if s.m[k] == v {
		return false
	}
	if !s.owned {
		own := make(map[K]V, len(s.m)+1)
		maps.Copy(own, s.m)
		s.m, s.owned = own, true
	}
	s.m[k] = v
	if v == *new(V) {
		delete(s.m, k)
	}
	return true
}

func (s *sharedMap[K, V]) publish() map[K]V {
	s.owned = false
	return s.m
}

// SetAnswer sets the answer that the workers give when another node asks q, and reports whether it changed. The
// value 0 removes the answer.
func (b *Builder) SetAnswer(q srv6.Question, value uint32) (changed bool) {
	return b.answers.set(q, value)
}
