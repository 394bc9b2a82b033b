// SPDX-License-Identifier: Apache-2.0

package fragment_test

import (
	"slices"
	"sync"
	"testing"

	"picot.dev/picot/fastpath/fragment"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
)

const unknown = -1

// dropper uses a Table as its callers do.
type dropper struct {
	*fragment.Table[uint8]
	t   *testing.T
	now int64
}

func newDropper(t *testing.T, size int) *dropper {
	return &dropper{Table: fragment.NewTable[uint8](size), t: t}
}

func (d *dropper) read(frame []byte, sender uint64, first bool) fragment.Fragment {
	d.t.Helper()
	f, ok := d.Read(frame, sender)
	if !ok || f.First != first || !packet.MayBeFragment(frame) {
		d.t.Errorf("got fragment %t, first %t; want a fragment, first %t: %.64x", ok, f.First, first, frame)
	}
	return f
}

func (d *dropper) decide(frame []byte, sender uint64, outcome uint8) {
	d.t.Helper()
	d.Decide(d.read(frame, sender, true), outcome, d.now)
}

func (d *dropper) follow(frame []byte, sender uint64) int {
	d.t.Helper()
	if outcome, known := d.Follow(d.read(frame, sender, false), d.now); known {
		return int(outcome)
	}
	return unknown
}

func (d *dropper) want(what string, outcome int, sender uint64, frames ...[]byte) {
	d.t.Helper()
	for i, frame := range frames {
		if got := d.follow(frame, sender); got != outcome {
			d.t.Errorf("%s, frame %d: got the outcome %d, want %d", what, i, got, outcome)
		}
	}
}

// datagram returns four fragments.
func datagram(v6 bool, id int, tags ...uint16) [][]byte {
	return Fragments(Tagged(UDPFrame(MACB, MACA, v6, 9, 3001), tags...), uint16(id), 1000)
}

func TestAnOutcomeHoldsUntilAllFragmentsWereSeen(t *testing.T) {
	for _, v6 := range []bool{false, true} {
		for _, tags := range [][]uint16{nil, {5}, {5, 6}} {
			d, f := newDropper(t, 64), datagram(v6, 1, tags...)
			for i, order := range [][3]int{{1, 2, 3}, {3, 2, 1}, {2, 3, 1}, {1, 3, 2}} {
				d.want("before the first", unknown, 0, f[1:]...)
				d.decide(f[0], 0, uint8(i))
				d.want("after the first", i, 0, f[order[0]], f[order[1]], f[order[2]])
			}
		}
	}
}

func TestDatagramsAreToldApart(t *testing.T) {
	d, f := newDropper(t, 64), datagram(false, 1, 5)
	d.decide(f[0], 1, 7)
	d.want("another sender", unknown, 2, f[1])
	for field, at := range map[string]int{"destination MAC": 5, "source MAC": 11, "VLAN": 15, "ID": 23, "protocol": 27, "source": 33, "destination": 37} {
		other := slices.Clone(f[1])
		other[at]++
		d.want("another "+field, unknown, 1, other)
	}
	if _, known := d.Follow(d.read(f[1], 1, false).At(0), 0); known {
		t.Error("the outcome holds at another place")
	}
	d.want("only the headers", 7, 1, f[1][:38])
}

func TestWholeDatagramsAreNoFragments(t *testing.T) {
	d, v6 := newDropper(t, 64), UDPFrame(MACB, MACA, true, 9, 100)
	for _, frame := range [][]byte{nil, UDPFrame(MACB, MACA, false, 9, 100), v6, Fragments(v6, 1, 1000)[0], ARPFrame(t, MACB, MACA, 1, IPA, IPB)} {
		if _, ok := d.Read(frame, 0); ok {
			t.Errorf("read as a fragment: %x", frame)
		}
	}
}

func TestAReusedIDStartsAnew(t *testing.T) {
	d, f := newDropper(t, 64), datagram(false, 1)
	d.decide(f[0], 0, 7)
	d.decide(f[0], 0, 8)
	d.want("after another first fragment", 8, 0, f[1])
	d.Revise(d.read(f[0], 0, true), 9, d.now)
	d.now += int64(fragment.Lifetime) * 9 / 10
	d.want("revised", 9, 0, f[2])
	d.now += int64(fragment.Lifetime) * 11 / 10
	d.want("after its lifetime", unknown, 0, f[3])
}

func TestAnOutcomeCoversAtMost64KiB(t *testing.T) {
	d, f := newDropper(t, 64), datagram(false, 1)
	for repeated, want := range map[int]int{1: 65, 3: 126} {
		d.decide(f[0], 0, 7)
		n := 0
		for n < 10_000 && d.follow(f[repeated], 0) == 7 {
			n++
		}
		if n != want {
			t.Errorf("the outcome held for %d copies of fragment %d, want %d", n, repeated, want)
		}
	}
}

func TestAFloodDisplacesOnlyItsSendersRecords(t *testing.T) {
	d := newDropper(t, 8)
	flood := func() {
		for id := range 100 {
			d.decide(datagram(false, id)[0], 99, 1)
		}
	}
	senders := []uint64{1, 1, 2, 3}
	flood()
	for id, sender := range senders {
		d.decide(datagram(false, id)[0], sender, 7)
	}
	d.now += int64(fragment.Lifetime) / 2
	flood()
	for id, sender := range senders {
		d.want("after the flood", 7, sender, datagram(false, id)[1:]...)
	}
}

func TestWorkersShareATable(t *testing.T) {
	d := newDropper(t, 1024)
	var workers sync.WaitGroup
	for sender := range uint8(4) {
		workers.Go(func() {
			for id := range 2000 {
				f := datagram(false, id)
				d.decide(f[0], uint64(sender), sender)
				for _, later := range f[1:] {
					if got := d.follow(later, uint64(sender)); got != int(sender) && got != unknown {
						t.Errorf("sender %d got the outcome of sender %d", sender, got)
					}
				}
			}
		})
	}
	workers.Wait()
}

func TestATableDoesNotAllocate(t *testing.T) {
	d, frames := newDropper(t, 8), datagram(true, 1)
	if allocs := testing.AllocsPerRun(100, func() {
		first, _ := d.Read(frames[0], 0)
		later, _ := d.Read(frames[1], 0)
		d.Decide(first, 1, 0)
		d.Revise(first, 2, 0)
		d.Follow(later, 0)
	}); allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func FuzzRead(f *testing.F) {
	for _, v6 := range []bool{false, true} {
		for _, frame := range slices.Concat(datagram(v6, 1), datagram(v6, 1, 5, 6)) {
			f.Add(frame)
			f.Add(frame[:40])
		}
	}
	table := fragment.NewTable[uint8](8)
	f.Fuzz(func(t *testing.T, frame []byte) {
		got, ok := table.Read(frame, 0)
		var l packet.Layout
		if ok && (!packet.MayBeFragment(frame) || (packet.Parse(frame, &l) && !l.Fragment)) {
			t.Error("Read finds a fragment, but package packet does not")
		}
		table.Decide(got, 1, 0)
		table.Follow(got, 0)
	})
}
