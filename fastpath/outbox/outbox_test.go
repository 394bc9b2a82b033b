// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"runtime"
	"slices"
	"testing"
)

func twoBoxes(capacity int) (r *Reader[int], a, b *Box[int]) {
	r = NewReader[int]()
	a = New[int](capacity)
	b = New[int](capacity)
	r.Add(a)
	r.Add(b)
	return r, a, b
}

func TestFloodOfOneWorkerLeavesRoomForOthers(t *testing.T) {
	r, flooded, quiet := twoBoxes(4)
	var got []int
	quiet.Put(1)
	for range 2 {
		for flooded.Put(0) {
		}
		<-r.Wait()
		r.Drain(2, func(v int) { got = append(got, v) })
	}
	if want := []int{0, 0, 1, 0}; !slices.Equal(got, want) {
		t.Errorf("drained %v, want %v", got, want)
	}
	if accepted, refused := r.Counts(); accepted != 7 || refused != 2 {
		t.Errorf("%d accepted and %d refused, want 7 and 2", accepted, refused)
	}
}

// Every event wakes the reader. If a wake-up is lost, this test hangs.
func TestEveryEventWakesTheReader(t *testing.T) {
	const each = 10_000
	for _, limit := range []int{1, All} {
		r, a, b := twoBoxes(4)
		for _, box := range []*Box[int]{a, b} {
			go func() {
				for range each {
					for !box.Put(1) {
						runtime.Gosched()
					}
				}
			}()
		}
		for sum := 0; sum < 2*each; {
			<-r.Wait()
			r.Drain(limit, func(v int) { sum += v })
		}
	}
}

func TestPutDoesNotAllocate(t *testing.T) {
	r, a, _ := twoBoxes(4)
	if n := testing.AllocsPerRun(100, func() {
		a.Put(1)
		<-r.Wait()
		r.Drain(All, func(int) {})
	}); n != 0 {
		t.Errorf("%v allocations, want 0", n)
	}
}
