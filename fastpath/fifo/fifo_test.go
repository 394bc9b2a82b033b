// SPDX-License-Identifier: Apache-2.0

package fifo

import (
	"bytes"
	"math/rand/v2"
	"slices"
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
			if q.Push(Label{}, pieces, Ordinary) {
				held += size
			}
		}
	}
	return held
}

// Several threads share the Pool, and another one releases its memory.
func TestQueuesAgreeWithASliceForEachSender(t *testing.T) {
	p := newPool(t)
	var network Usage
	var threads sync.WaitGroup
	for seed := range uint64(3) {
		threads.Go(func() { compareWithSlices(t, newQueue(p, &network), []int{1, 5, 3 * buckets}[seed]) })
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

func compareWithSlices(t *testing.T, q *Queue, senders int) {
	type entry struct {
		label Label
		data  []byte
	}
	random := rand.New(rand.NewPCG(uint64(senders), 1))
	noise := make([]byte, 1<<17)
	_, _ = rand.NewChaCha8([32]byte{byte(senders)}).Read(noise)
	// These sizes end a packet at the end of a page, and just before and after it.
	sizes := []int{1, 60, 60, 1514, pageSize - 2*headerLen, pageSize - headerLen - recordLen, pageSize - headerLen, 2*pageSize - headerLen, 1 << 16}
	want, total := map[uint64][]entry{}, 0
	for step := 0; step < 4000 || total > 0; step++ {
		if step < 4000 && (total == 0 || random.IntN(5) < 3+step/500%2) {
			size := max(sizes[random.IntN(len(sizes))]+random.IntN(3)-1, 1)
			e := entry{data: noise[random.IntN(1000):][:size]}
			sender := random.Uint64N(uint64(senders))
			e.label = Label{sender, time.Duration(random.Int64()), random.Uint32(), uint16(step), uint16(size), uint16(total), uint8(size), step%2 == 0}
			split := random.IntN(size)
			if q.Push(e.label, [][]byte{e.data[:split], e.data[split:]}, Privilege(random.IntN(3))) {
				want[sender] = append(want[sender], e)
				total++
			}
			continue
		}
		q.Choose(func(Label) bool { return true })
		delivery := []Cursor{q.Front()}
		for range random.IntN(3) {
			if next, ok := delivery[len(delivery)-1].Next(); ok {
				delivery = append(delivery, next)
			}
		}
		for _, at := range delivery {
			sender := at.Label().Sender
			e := want[sender][0]
			if at != q.Front() || at.Label() != e.label || !bytes.Equal(bytes.Join(at.AppendPieces(nil), nil), e.data) || q.Len() != total {
				t.Errorf("%d senders, step %d: the first packet of sender %d differs", senders, step, sender)
				return
			}
			q.Spend(time.Duration(random.Int64N(int64(turnTime))))
			q.Remove(q.Front())
			want[sender] = want[sender][1:]
			total--
		}
	}
}

// push adds a packet of the given size for a sender.
func push(q *Queue, sender, size int, p Privilege) bool {
	return q.Push(Label{Sender: uint64(sender)}, [][]byte{make([]byte, size)}, p)
}

// Each flood takes all the room that the earlier ones have left, and nothing leaves the queue meanwhile.
func TestFloodsLeaveRoomForAnOccasionalPacket(t *testing.T) {
	for _, small := range []bool{false, true} {
		for _, size := range []int{64, 1514, 1 << 16} {
			p := newPool(t)
			p.SetSmall(small)
			q := newQueue(p, &Usage{})
			for sender := 1; sender <= 6; sender++ {
				for push(q, sender, size, Ordinary) {
				}
			}
			atOtherWorker := &Queue{}
			atOtherWorker.Bind(p, q.port, q.network)
			if !push(q, 0, 1514, Ordinary) || !push(atOtherWorker, 0, 1514, Ordinary) || q.NearlyFull(0) {
				t.Errorf("floods of %d bytes have left no room; the pool is small: %v", size, small)
			}
		}
	}
}

func TestAnyNumberOfSendersStaysWithinTheRoomOfItsNetwork(t *testing.T) {
	for _, size := range []int{1, 64, 1514} {
		p := newPool(t)
		q := newQueue(p, &Usage{})
		for sender := 1; push(q, sender, size, Ordinary); sender++ {
		}
		if used := int(p.used.Load()); used > sharedPages*2/3+1 || q.Len() >= 1<<16 {
			t.Errorf("%d senders of %d bytes hold %d pages", q.Len(), size, used)
		}
		if !push(q, 0, 64, Urgent) {
			t.Errorf("%d senders of %d bytes have left no room for an urgent packet", q.Len(), size)
		}
	}
}

func TestOnlyThePortsOtherSendersMakeAFloodGiveUpRoom(t *testing.T) {
	for _, size := range []int{64, 1514} {
		p := newPool(t)
		q := newQueue(p, &Usage{})
		fill(size, q)
		fill(size, newQueue(p, q.network), newQueue(p, &Usage{}))
		p.SetSmall(true)
		if q.Front().Crowds() {
			t.Errorf("a single sender of %d bytes must give up room", size)
		}

		q = newQueue(newPool(t), &Usage{})
		full := fill(size, q) / size
		second := 0
		for ; push(q, 1, size, Ordinary); second++ {
			for q.Front().Label().Sender == 0 && q.Front().Crowds() {
				q.Remove(q.Front())
			}
		}
		if first := q.Len() - second; second < full/3 || first < second {
			t.Errorf("one sender had %d packets of %d bytes; now it has %d, and a second one %d", full, size, first, second)
		}
	}
}

func TestUrgentSenderKeepsNoOtherWaiting(t *testing.T) {
	q := newQueue(newPool(t), &Usage{})
	for i := range 30 {
		push(q, 1+i%3, 64, Ordinary)
	}
	var order []uint64
	for range 6 {
		if _, waits := q.Oldest(0); !waits {
			push(q, 0, 64, Urgent)
		}
		q.Choose(func(Label) bool { return true })
		order = append(order, q.Front().Label().Sender)
		q.Spend(turnTime)
		q.Remove(q.Front())
	}
	if want := []uint64{1, 0, 2, 0, 3, 0}; !slices.Equal(order, want) {
		t.Errorf("the senders had their turns in the order %v, want %v", order, want)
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
	if pushed := q.Push(Label{}, [][]byte{make([]byte, 1<<16)}, Ordinary); !pushed || q.NearlyFull(0) {
		t.Errorf("another Network's queue took a packet: %v; it is nearly full: %v", pushed, q.NearlyFull(0))
	}
}

func TestFullQueueStillTakesTheRestOfADatagram(t *testing.T) {
	for _, size := range []int{64, 1514} {
		q := newQueue(newPool(t), &Usage{})
		fill(size, q)
		extra := 0
		for q.Push(Label{}, [][]byte{make([]byte, size)}, Completes) {
			extra++
		}
		if !q.NearlyFull(0) || extra < 64 || extra > 1000 {
			t.Errorf("the full queue took %d further packets of %d bytes", extra, size)
		}
	}
}

func TestReleaseFreesTheMemoryOfEmptyQueuesOnly(t *testing.T) {
	p := newPool(t)
	q := newQueue(p, &Usage{})
	q.Push(Label{}, [][]byte{{1}}, Ordinary)
	front := q.Front()
	data := front.AppendPieces(nil)[0]
	if _, err := p.Release(); err != nil || data[0] != 1 {
		t.Fatalf("a queued packet was lost: %v", err)
	}
	q.Remove(q.Front())
	if _, err := p.Release(); err != nil || data[0] != 0 {
		t.Errorf("the page was not returned to the kernel: %v", err)
	}
}
