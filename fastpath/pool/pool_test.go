// SPDX-License-Identifier: Apache-2.0

package pool

import (
	"encoding/binary"
	"slices"
	"testing"

	"picot.dev/picot/xsk"
)

func TestOnlyItsOwnerFreesAChunk(t *testing.T) {
	p := newPool(t, 2)
	owner, other := p.Recycler(0), p.Recycler(1)
	s := p.Shards[0]
	q := s.NewQuota(Socket{})
	const n = 2*Batch + 1
	for range n {
		at := s.Alloc() + xsk.KernelHeadroom
		s.Charge(&q.ToWorkers, at)
		other.Free(at)
	}
	if !other.PublishReturns(0) || other.PublishReturns(0) {
		t.Error("the owner must be woken exactly once")
	}
	if !owner.HasReturns() || q.ToWorkers.Chunks() != n {
		t.Errorf("%d chunks wait for their owner, want %d", q.ToWorkers.Chunks(), n)
	}
	owner.CollectReturns()
	if owner.Unused() != s.total || q.ToWorkers.Chunks() != 0 {
		t.Errorf("%d of %d chunks are free, and %d still charged", owner.Unused(), s.total, q.ToWorkers.Chunks())
	}
}

func TestRestoredFreeListHasTheOrderOfANewOne(t *testing.T) {
	p := newPool(t, 2)
	want := slices.Clone(p.Shards[1].free)
	p.Restore(make([]byte, SavedLen*len(p.places)), nil, nil, 0)
	if got := p.Shards[1].free; !slices.Equal(got, want) {
		t.Errorf("the free chunks are %v, want %v", got, want)
	}
}

func TestRestoreGivesNoSocketAChunkOfAnotherShard(t *testing.T) {
	p := newPool(t, 2)
	q := p.Shards[1].NewQuota(Socket{})
	saved := make([]byte, SavedLen*len(p.places))
	for _, chunk := range []int{0, xsk.DefaultChunksPerShard} {
		binary.LittleEndian.PutUint32(saved[SavedLen*chunk:], uint32(q.fillPlace))
	}
	p.Restore(saved, []*Quota{&q}, nil, 0)
	if q.Filled() != 1 {
		t.Errorf("the socket has %d chunks, want only the one of its own shard", q.Filled())
	}
}
