// SPDX-License-Identifier: Apache-2.0

package election

import (
	"hash/crc32"
	"slices"

	"picot.dev/picot/internal/model"
)

// Encode returns the two numbers in which an answer crosses the underlay. The first is the term and, in its
// lowest bit, Active. The second is a hash of the holder's name and the term, so that [Decode] notices two
// numbers that belong to different answers.
func (a Answer) Encode() (state, holder uint32) {
	state = uint32(a.Holder.Term) << 1
	if a.Active {
		state |= 1
	}
	return state, hashOf(a.Holder)
}

func hashOf(h model.Holder) uint32 {
	return crc32.Update(uint32(h.Term), crc32.IEEETable, []byte(h.Node))
}

// Decode undoes [Answer.Encode]. It looks for the holder's name in the given lists of nodes, in order. If it
// finds none, the answer has no holder and the term 0.
func Decode(state, holder uint32, nodes ...[]string) Answer {
	term := uint64(state >> 1)
	matches := func(node string) bool { return hashOf(model.Holder{Node: node, Term: term}) == holder }
	if matches("") {
		return Answer{Holder: model.Holder{Term: term}}
	}
	for _, list := range nodes {
		if i := slices.IndexFunc(list, matches); i >= 0 {
			return Answer{Holder: model.Holder{Node: list[i], Term: term}, Active: state&1 != 0}
		}
	}
	return Answer{}
}
