// SPDX-License-Identifier: Apache-2.0

package fifo

import (
	"bytes"
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

func newPool(t *testing.T) *Pool {
	p, err := NewPool()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	return p
}

func newQueue(p *Pool, network *Usage) *Queue {
	q := &Queue{}
	q.Bind(p, &Usage{}, network)
	return q
}

// fill pushes packets of the given size until all queues are full, and returns the bytes that they then hold.
func fill(size int, queues ...*Queue) (held int) {
	pieces := [][]byte{make([]byte, size)}
	for before := -1; held != before; {
		before = held
		for _, q := range queues {
			if q.Push(Label{}, pieces, false) {
				held += size
			}
		}
	}
	return held
}

// Several threads share the Pool, and another one releases its memory.
func TestQueuesAgreeWithASlice(t *testing.T) {
	p := newPool(t)
	var network Usage
	var threads sync.WaitGroup
	for seed := range uint64(3) {
		threads.Go(func() { compareWithSlice(t, newQueue(p, &network), seed) })
	}
	threads.Go(func() {
		for range 1000 {
			if _, err := p.Release(); err != nil {
				t.Error(err)
			}
		}
	})
	threads.Wait()
	if !p.Empty() || network.pages.Load() != 0 {
		t.Errorf("the empty queues hold %d pages, and %d count for their Network", p.used.Load(), network.pages.Load())
	}
}

func compareWithSlice(t *testing.T, q *Queue, seed uint64) {
	type entry struct {
		label Label
		data  []byte
	}
	random := rand.New(rand.NewPCG(seed, 1))
	noise := make([]byte, 1<<17)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(noise)
	// These sizes end a packet at the end of a page, and just before and after it.
	sizes := []int{1, 60, 1514, pageSize - 2*headerLen, pageSize - headerLen, 2*pageSize - headerLen, 1 << 16}
	var want []entry
	for step := 0; step < 5000 || len(want) > 0; step++ {
		if step < 5000 && (len(want) == 0 || random.IntN(2) == 0) {
			size := max(sizes[random.IntN(len(sizes))]+random.IntN(3)-1, 1)
			e := entry{data: noise[random.IntN(1000):][:size]}
			e.label = Label{time.Duration(random.Int64()), random.Uint64(), random.Uint32(), uint16(step), uint8(size), uint16(seed), step%2 == 0}
			split := random.IntN(size)
			if q.Push(e.label, [][]byte{e.data[:split], e.data[split:]}, false) {
				want = append(want, e)
			}
			continue
		}
		at := q.Front()
		for i, e := range want[:min(len(want), 3)] {
			if i > 0 {
				at.Next()
			}
			if at.Label() != e.label || !bytes.Equal(bytes.Join(at.AppendPieces(nil), nil), e.data) || q.Len() != len(want) {
				t.Errorf("seed %d, step %d: packet %d of %d differs", seed, step, i, len(want))
				return
			}
		}
		q.Pop()
		want = want[1:]
	}
}

func TestOnePortHoldsABurstOfLongOrShortFrames(t *testing.T) {
	for size, want := range map[int]int{64: MaxPackets, 1514: 5000} {
		if got := fill(size, newQueue(newPool(t), &Usage{})) / size; got < want || got*size > PoolSize/2 {
			t.Errorf("the queue holds %d packets of %d bytes, want %d in at most half of the pool", got, size, want)
		}
	}
}

func TestSmallPoolStillHoldsABurstOfShortFrames(t *testing.T) {
	p := newPool(t)
	p.SetSmall(true)
	if got := fill(64, newQueue(p, &Usage{})) / 64; got < 5000 {
		t.Errorf("the queue holds %d short frames", got)
	}
	for range 40 {
		fill(1514, newQueue(p, &Usage{}))
	}
	if used := int(p.used.Load()) * pageSize; used > SmallSize {
		t.Errorf("the queues take %d bytes, want at most %d", used, SmallSize)
	}
}

func TestNoNetworkTakesTheRoomOfAnother(t *testing.T) {
	p := newPool(t)
	var greedy Usage
	var ports []*Queue
	for range 200 {
		ports = append(ports, newQueue(p, &greedy))
	}
	if held := fill(1514, ports...); held > PoolSize*2/3 {
		t.Errorf("one Network holds %d bytes", held)
	}
	if held := fill(64, newQueue(p, &Usage{})) / 64; held < 5000 {
		t.Errorf("a port of another Network has room for %d short frames", held)
	}
}

func TestManyFullQueuesLeaveRoomAndCauseNoSignalsForAnother(t *testing.T) {
	p := newPool(t)
	var full []*Queue
	for range 40 {
		full = append(full, newQueue(p, &Usage{}))
	}
	fill(1514, full...)
	q := newQueue(p, &Usage{})
	if pushed := q.Push(Label{}, [][]byte{make([]byte, 1<<16)}, false); !pushed || q.NearlyFull() {
		t.Errorf("another Network's queue took a packet: %v; it is nearly full: %v", pushed, q.NearlyFull())
	}
}

func TestFullQueueStillTakesTheRestOfADatagram(t *testing.T) {
	for _, size := range []int{64, 1514} {
		q := newQueue(newPool(t), &Usage{})
		fill(size, q)
		extra := 0
		for q.Push(Label{}, [][]byte{make([]byte, size)}, true) {
			extra++
		}
		if !q.NearlyFull() || extra < 64 || extra > 1000 {
			t.Errorf("the full queue took %d further packets of %d bytes", extra, size)
		}
	}
}

func TestReleaseFreesTheMemoryOfEmptyQueuesOnly(t *testing.T) {
	p := newPool(t)
	q := newQueue(p, &Usage{})
	q.Push(Label{}, [][]byte{{1}}, false)
	front := q.Front()
	data := front.AppendPieces(nil)[0]
	if _, err := p.Release(); err != nil || data[0] != 1 {
		t.Fatalf("a queued packet was lost: %v", err)
	}
	q.Pop()
	if _, err := p.Release(); err != nil || data[0] != 0 {
		t.Errorf("the page was not returned to the kernel: %v", err)
	}
}
