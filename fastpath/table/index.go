// SPDX-License-Identifier: Apache-2.0

package table

import (
	"iter"
	"slices"
)

// slot is one entry of an open-addressing hash table. The value 0 marks an empty slot.
type slot[K comparable] struct {
	key K
	val uint64
}

// line is one bucket of a hash table. A bucket of the FDB fills exactly one CPU cache line. Tables are at
// most half full, so a lookup nearly always finds its entry in the first bucket that it reads.
type line[K comparable] [lineSlots]slot[K]

const lineSlots = 4

// find returns the value of k in one bucket, or 0. It compiles to code without branches, because the CPU
// could not predict which slot matches. It is only just small enough for the compiler to inline it.
func find(l *line[uint64], k uint64) (v uint64) {
	v0, v1 := l[0].val, l[1].val
	v2, v3 := l[2].val, l[3].val
	if l[0].key == k {
		v = v0
	}
	if l[1].key == k {
		v = v1
	}
	if l[2].key == k {
		v = v2
	}
	if l[3].key == k {
		v = v3
	}
	return v
}

// index is a read-only hash table that is divided into parts (shards). The top bits of a key's hash select a
// shard from an array of shards, the directory. The low bits select the bucket of that shard where linear
// probing starts. Several directory entries may point to the same shard (extendible hashing, Fagin et al.
// 1979).
//
// A change among a million entries must be in effect within a millisecond, while workers read without a lock. A tree
// would cost a cache miss per level, and a flat table would have to be copied as a whole. Here a change copies one
// shard and the directory. The hash is keyed, so pods cannot choose colliding MACs. Shards do not merge, so a table
// that has shrunk keeps 100 kB for each million entries that it once had.
type index[K comparable] struct {
	dir [][]line[K]
	// shift is the number of bits by which a key's hash is shifted right to get its index in dir. It is at
	// most 63.
	shift uint8
}

// shard returns the buckets in which to look for the hash h. The hash table is split into parts (shards), and
// the top bits of h select one. The result is nil if x is the zero value.
func (x *index[K]) shard(h uint64) []line[K] {
	if d := h >> (x.shift & 63); d < uint64(len(x.dir)) {
		return x.dir[d]
	}
	return nil
}

// get returns the value of key k with hash h, or 0 if k is absent. The search ends at the first bucket that
// is not full.
func get(x *index[uint64], h, k uint64) uint64 {
	lines := x.shard(h)
	mask := uint64(len(lines)) - 1
	for i := h & mask; i < uint64(len(lines)); i = (i + 1) & mask {
		l := &lines[i]
		if v := find(l, k); v != 0 || l[lineSlots-1].val == 0 {
			return v
		}
	}
	return 0
}

// get6 returns the value of an IPv6 neighbour's key, or 0 if the key is absent. Within a bucket it first
// compares the low 64 address bits, which differ for nearly all neighbours.
func get6(x *index[key6], h uint64, k key6) uint64 {
	lines := x.shard(h)
	mask := uint64(len(lines)) - 1
	for i := h & mask; i < uint64(len(lines)); i = (i + 1) & mask {
		l := &lines[i]
		j := 0
		if l[1].key.lo == k.lo {
			j = 1
		}
		if l[2].key.lo == k.lo {
			j = 2
		}
		if l[3].key.lo == k.lo {
			j = 3
		}
		if e := &l[j]; e.key == k && e.val != 0 {
			return e.val
		}
		for j := range l {
			if l[j].key == k {
				return l[j].val
			}
		}
		if l[lineSlots-1].val == 0 {
			return 0
		}
	}
	return 0
}

// each calls f for every entry until f returns false.
func (x *index[K]) each(f func(K, uint64) bool) {
	for i, s := range x.dir {
		if i > 0 && &s[0] == &x.dir[i-1][0] {
			// Adjacent entries of x.dir can point to the same part of the hash table. Visit each part only
			// once.
			continue
		}
		for e := range entries(s) {
			if !f(e.key, e.val) {
				return
			}
		}
	}
}

// entries iterates over the slots that are not empty.
func entries[K comparable](lines []line[K]) iter.Seq[slot[K]] {
	return func(yield func(slot[K]) bool) {
		for i := range lines {
			for _, e := range lines[i] {
				if e.val != 0 && !yield(e) {
					return
				}
			}
		}
	}
}

const (
	minShard = 2
	// maxShard is the maximum size of one part of a hash table, in buckets (32 or 64 KiB in total). A part of
	// this size is split in two instead of growing. Changing an entry copies its whole part, so small parts
	// keep changes cheap.
	maxShard = 512
	// maxDepth is the maximum number of hash bits that select a part of a hash table. A part that already
	// uses this many bits grows instead of being split.
	maxDepth = 24
)

// A shard is one part of a hash table. It holds the entries whose hashes begin with the same bits, and the
// data that the Builder needs to modify them.
type shard[K comparable] struct {
	lines []line[K]
	used  int
	depth uint8 // how many leading bits are the same in the hashes of all keys in this shard
	// epoch is the number of snapshots that had been published when these buckets were allocated. If
	// dictionary.epoch is larger, a snapshot shares the buckets, so they must be copied before a write.
	epoch uint64
}

// full reports whether one more entry would make the shard more than half full.
func (s *shard[K]) full() bool { return (s.used+1)*2 > len(s.lines)*lineSlots }

// dictionary is the Builder's writable hash table. It is divided into parts, called shards. Published
// snapshots share these shards, so the dictionary copies a shared shard before it modifies it.
type dictionary[K comparable] struct {
	dir []*shard[K]
	// lines[i] holds the buckets of the shard dir[i]. Snapshots read only the buckets, so cloning this slice
	// is enough to publish the hash table.
	lines [][]line[K]
	depth uint8
	epoch uint64
	dirty bool
	count int
	view  index[K]
	hash  func(K) uint64
}

func newDictionary[K comparable](hash func(K) uint64) *dictionary[K] {
	d := &dictionary[K]{depth: 1, epoch: 1, dirty: true, hash: hash}
	for range 2 {
		s := &shard[K]{lines: make([]line[K], minShard), depth: 1, epoch: 1}
		d.dir = append(d.dir, s)
		d.lines = append(d.lines, s.lines)
	}
	return d
}

// publish returns a read-only view of the table that later writes do not affect.
func (d *dictionary[K]) publish() index[K] {
	if d.dirty {
		d.view = index[K]{dir: slices.Clone(d.lines), shift: 64 - d.depth}
		d.dirty = false
		d.epoch++
	}
	return d.view
}

// at returns the position in d.dir for the hash h. The hash table is split into parts, and d.dir
// points to the part that holds each hash.
func (d *dictionary[K]) at(h uint64) uint64 { return h >> (64 - d.depth) }

// dirRange finds the part of the hash table that holds the hash h. It returns the range of elements in d.dir
// that all point to this part. The argument depth is the number of leading hash bits that the part's keys
// have in common.
func (d *dictionary[K]) dirRange(h uint64, depth uint8) (first, end int) {
	span := 1 << (d.depth - depth)
	first = int(d.at(h)) &^ (span - 1)
	return first, first + span
}

// replace swaps the buckets of shard s for the buckets in lines. It also updates the array that maps hashes
// to buckets, d.lines. s must be the shard (part of the hash table) that covers hash h.
func (d *dictionary[K]) replace(s *shard[K], h uint64, lines []line[K]) {
	s.lines = lines
	s.epoch = d.epoch
	d.dirty = true
	for first, end := d.dirRange(h, s.depth); first < end; first++ {
		d.lines[first] = lines
	}
}

// makeWritable prepares shard s for a change. If a snapshot shares the shard's buckets, the shard gets its
// own copy of them. s must be the shard (part of the hash table) that covers hash h.
func (d *dictionary[K]) makeWritable(s *shard[K], h uint64) {
	d.dirty = true
	if s.epoch != d.epoch {
		d.replace(s, h, slices.Clone(s.lines))
	}
}

// home returns the index of the slot at which the search for hash h starts.
func (s *shard[K]) home(h uint64) int { return int(h) & (len(s.lines) - 1) * lineSlots }

// next returns the index that follows i, and wraps around at the end.
func (s *shard[K]) next(i int) int { return (i + 1) & (len(s.lines)*lineSlots - 1) }

// at returns a pointer to the slot with index i.
func (s *shard[K]) at(i int) *slot[K] { return &s.lines[i/lineSlots][i%lineSlots] }

// find returns the position of key k, whose hash is h, in this part of the hash table. If k is absent, it
// returns the position of the empty slot where k would be inserted.
func (s *shard[K]) find(h uint64, k K) int {
	i := s.home(h)
	for s.at(i).val != 0 && s.at(i).key != k {
		i = s.next(i)
	}
	return i
}

// get returns the value of k, or 0.
func (d *dictionary[K]) get(k K) uint64 {
	h := d.hash(k)
	s := d.dir[d.at(h)]
	return s.at(s.find(h, k)).val
}

// set stores val under k. val must not be 0.
func (d *dictionary[K]) set(k K, val uint64) {
	h := d.hash(k)
	s := d.dir[d.at(h)]
	i := s.find(h, k)
	if s.at(i).val == val {
		return
	}
	if s.at(i).val == 0 {
		for s.full() {
			if len(s.lines) < maxShard || s.depth >= maxDepth {
				d.grow(s, h)
			} else {
				d.split(s, h)
				s = d.dir[d.at(h)]
			}
		}
		i = s.find(h, k)
		s.used++
		d.count++
	}
	d.makeWritable(s, h)
	*s.at(i) = slot[K]{k, val}
}

// remove deletes k and closes the gap in its probe sequence (Knuth, volume 3,
// section 6.4, algorithm R).
func (d *dictionary[K]) remove(k K) {
	h := d.hash(k)
	s := d.dir[d.at(h)]
	i := s.find(h, k)
	if s.at(i).val == 0 {
		return
	}
	d.makeWritable(s, h)
	s.used--
	d.count--
	mask := len(s.lines)*lineSlots - 1
	for j := s.next(i); s.at(j).val != 0; j = s.next(j) {
		home := s.home(d.hash(s.at(j).key))
		if (j-home)&mask >= (j-i)&mask {
			*s.at(i) = *s.at(j)
			i = j
		}
	}
	*s.at(i) = slot[K]{}
}

// grow doubles the number of buckets in s, the part of the hash table that covers hash h.
func (d *dictionary[K]) grow(s *shard[K], h uint64) {
	old := s.lines
	d.replace(s, h, make([]line[K], 2*len(old)))
	for e := range entries(old) {
		*s.at(s.find(d.hash(e.key), e.key)) = e
	}
}

// split replaces s, one part of the hash table, with two new parts. It distributes the keys between them by
// one more bit of their hash. If necessary, it doubles the slice d.dir, which maps the leading hash bits to
// parts. h is any hash that belongs to s.
func (d *dictionary[K]) split(s *shard[K], h uint64) {
	if s.depth == d.depth {
		dir := make([]*shard[K], 2*len(d.dir))
		for i, p := range d.dir {
			dir[2*i], dir[2*i+1] = p, p
		}
		d.dir = dir
		d.lines = make([][]line[K], len(dir))
		for i, p := range dir {
			d.lines[i] = p.lines
		}
		d.depth++
	}
	d.dirty = true
	depth := s.depth + 1
	var half [2]*shard[K]
	for i := range half {
		half[i] = &shard[K]{lines: make([]line[K], len(s.lines)), depth: depth, epoch: d.epoch}
	}
	for e := range entries(s.lines) {
		eh := d.hash(e.key)
		p := half[eh>>(64-depth)&1]
		*p.at(p.find(eh, e.key)) = e
		p.used++
	}
	first, end := d.dirRange(h, s.depth)
	for i := first; i < end; i++ {
		p := half[(i-first)*2/(end-first)]
		d.dir[i] = p
		d.lines[i] = p.lines
	}
}
