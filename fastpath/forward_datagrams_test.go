// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"

	"picot.dev/picot/fastpath/codel"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xsktest"
)

// datagramStream sends fragmented datagrams through a stepped engine, which loses none of them in a receive ring.
type datagramStream struct {
	datagram func(id uint16) [][]byte
	id       uint16
	pending  [][]byte
	arrived  map[uint32]int // the number of fragments by their Identification
}

// next delivers the next fragment to a device, or returns false if that has no room.
func (d *datagramStream) next(k *xsktest.Kernel) bool {
	if len(d.pending) == 0 {
		d.id++
		d.pending = d.datagram(d.id)
	}
	if !k.Deliver(d.pending[0]) {
		return false
	}
	d.pending = d.pending[1:]
	return true
}

// collect counts the fragments that a device has sent, behind outer headers of the given length.
func (d *datagramStream) collect(k *xsktest.Kernel, outer int) {
	for _, b := range k.Sent() {
		var l packet.Layout
		if packet.ParseFragment(b[outer:], &l) {
			d.arrived[packet.FragmentOf(b[outer:], &l).ID]++
		}
	}
}

func (d *datagramStream) wantWhole(t *testing.T) {
	t.Helper()
	delete(d.arrived, uint32(d.id)) // the stream may end within this datagram
	spoiled, whole := 0, len(d.datagram(0))
	for _, n := range d.arrived {
		if n != whole {
			spoiled++
		}
	}
	if spoiled > 0 || len(d.arrived) == 0 {
		t.Errorf("%d of the %d datagrams that have arrived are incomplete", spoiled, len(d.arrived))
	}
}

func newDatagramStream(frame []byte) *datagramStream {
	return &datagramStream{datagram: func(id uint16) [][]byte { return Fragments(frame, id, 1400) }, arrived: map[uint32]int{}}
}

func TestDelaySignalDropsWholeDatagrams(t *testing.T) {
	for name, c := range map[string]struct {
		v6   bool
		size int
	}{"IPv4": {false, 8000}, "IPv6": {true, 8000}, "nearly a batch": {false, 65000}} {
		t.Run(name, func(t *testing.T) {
			s := newStepped(t, 1)
			p, w := s.port(0), s.workers[0]
			w.loadSnapshot()
			k, d := w.byPort[p.id.Index()], newDatagramStream(UDPFrame(MACD, p.mac, c.v6, 7, c.size))
			for range 30 {
				for k.xs.Received() < 3*burst && d.next(p.queues[0]) {
				}
				w.activate(k)
				w.round()
				w.worked += codel.Interval / 5
			}
			s.run()
			d.collect(s.uplink, srv6.BaseOverhead)
			d.wantWhole(t)
			s.losesOnlyTo(p, walk.ReasonQueueDelay)
		})
	}
}

func TestASendersShareOfTheUplinkTakesWholeDatagrams(t *testing.T) {
	forAnyWorkers(t, "one uplink queue", wantWholeDatagramsAtTheUplink)
}

func wantWholeDatagramsAtTheUplink(s *stepped, last int) {
	p := s.port(last)
	d := newDatagramStream(p.frame(MACD, 20_000))
	for range 4 {
		s.uplink.HoldCompletions()
		for range 8 {
			for n := 0; n < burst && d.next(p.queues[0]); n++ {
			}
			s.run()
		}
		s.uplink.Release(false)
	}
	s.run()
	d.collect(s.uplink, srv6.BaseOverhead)
	d.wantWhole(s.t)
	s.losesOnlyTo(p, walk.ReasonUplinkBacklog)
}
