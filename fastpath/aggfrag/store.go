// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"math/bits"
	"math/rand/v2"
)

// This file keeps the fragments that wait for the rest of their packet. A hash table finds a fragment by its
// datagram, and an account lists the fragments of each peer by age.

const (
	// A fragment's bytes are in a chain of blocks. One block is enough on a path with the MTU 1500.
	blockLen = 1536
	blocks   = 2048
	// buckets is the size of the hash table. It must be a power of two.
	buckets = 2 * blocks
	// accounts is the number of accounts. Peers whose hashes collide share one.
	accounts = 1024
	// assuredBlocks is the number of blocks that a peer may always hold. They fit a frame of 9000 bytes on any path.
	assuredBlocks = 16
)

// index is the number of a block, counted from 1. A fragment has the index of its first block.
type index uint16

const none index = 0

// key identifies a fragment. A payload has at most two: the continuation of one packet, and the beginning of another.
type key struct {
	peer, stream uint64
	seq          uint32
	begins       bool
}

// next returns the key of the fragment that would continue the packet.
func (k key) next() key { return key{peer: k.peer, stream: k.stream, seq: k.seq + 1} }

// fragment describes the part of a packet that one payload carried.
type fragment struct {
	key
	ecn byte
	// left is the number of bytes from the start of the fragment to the end of its packet. It is 0 for a beginning
	// that is too short to tell.
	left       int
	length     int
	payloadLen int    // the number of bytes after the header of the fragment's payload
	born       uint32 // the value of store.now at the fragment's arrival

	sameBucket, older, newer index
}

// ends reports whether the fragment is the last of its packet.
func (f *fragment) ends() bool { return !f.begins && f.left == f.length }

// account lists the fragments of a peer.
type account struct {
	oldest, newest index
	blocks         int
}

type store struct {
	hashKey   [2]uint64 // random, so that no peer can choose sequence numbers that share a bucket
	now       uint32
	free      int   // the number of free blocks
	firstFree index // the block that was freed last, and is thus likely in the CPU's cache
	next      [1 + blocks]index
	buckets   [buckets]index
	accounts  [accounts]account
	fragments [1 + blocks]fragment
	data      [1 + blocks][blockLen]byte
}

func (s *store) init() {
	s.hashKey = [2]uint64{rand.Uint64(), rand.Uint64()}
	for i := index(blocks); i > none; i-- {
		s.freeBlock(i)
	}
}

func (s *store) freeBlock(i index) {
	s.next[i] = s.firstFree
	s.firstFree = i
	s.free++
}

func blocksFor(length int) int { return (length + blockLen - 1) / blockLen }

func (s *store) accountOf(peer uint64) *account { return &s.accounts[peer%accounts] }

// quota returns the number of blocks that a peer may hold. That is as many as remain free, so one peer gets at most half
// of them, and n peers leave 1/(n+1) to the others (Choudhury and Hahne, IEEE/ACM Transactions on Networking 6(2),
// 1998). Among hundreds of peers that share would not fit one long frame, so it has a minimum.
//
// Beyond its quota a peer loses its oldest packet. A packet also expires after about a second. Both losses count as
// udp_incomplete. Test: TestPeersThatNeverFinishAPacketDisplaceNoOtherFragments.
func (s *store) quota() int { return max(s.free, assuredBlocks) }

func (s *store) bucketOf(k key) *index {
	high, low := bits.Mul64(k.stream^s.hashKey[0], uint64(k.seq)^s.hashKey[1])
	return &s.buckets[(high^low)>>32%buckets]
}

// find returns the fragment with the key k, or none.
func (s *store) find(k key) index {
	i := *s.bucketOf(k)
	for i != none && s.fragments[i].key != k {
		i = s.fragments[i].sameBucket
	}
	return i
}

// insert stores a copy of f and of its bytes, which must not be empty. Enough blocks must be free.
func (s *store) insert(f *fragment, data []byte) index {
	i := s.write(data)
	bucket := s.bucketOf(f.key)
	a := s.accountOf(f.peer)

	stored := &s.fragments[i]
	*stored = *f
	stored.length = len(data)
	stored.born = s.now
	stored.sameBucket = *bucket
	stored.older = a.newest
	stored.newer = none
	*bucket = i

	if a.newest == none {
		a.oldest = i
	} else {
		s.fragments[a.newest].newer = i
	}
	a.newest = i
	a.blocks += blocksFor(len(data))
	return i
}

// write copies data into free blocks, and returns the first of them.
func (s *store) write(data []byte) index {
	first := s.firstFree
	last := none
	for len(data) > 0 {
		last = s.firstFree
		s.firstFree = s.next[last]
		s.free--
		data = data[copy(s.data[last][:], data):]
	}
	s.next[last] = none
	return first
}

// appendData appends the bytes of the fragment i to b.
func (s *store) appendData(b []byte, i index) []byte {
	for left := s.fragments[i].length; left > 0; left -= blockLen {
		b = append(b, s.data[i][:min(left, blockLen)]...)
		i = s.next[i]
	}
	return b
}

// remove deletes the fragment i, and frees its blocks.
func (s *store) remove(i index) {
	f := &s.fragments[i]
	link := s.bucketOf(f.key)
	for *link != i {
		link = &s.fragments[*link].sameBucket
	}
	*link = f.sameBucket

	a := s.accountOf(f.peer)
	if f.older == none {
		a.oldest = f.newer
	} else {
		s.fragments[f.older].newer = f.newer
	}
	if f.newer == none {
		a.newest = f.older
	} else {
		s.fragments[f.newer].older = f.older
	}
	a.blocks -= blocksFor(f.length)

	for i != none {
		following := s.next[i]
		s.freeBlock(i)
		i = following
	}
}
