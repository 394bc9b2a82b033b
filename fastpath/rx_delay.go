// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"picot.dev/picot/fastpath/codel"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk"
)

// A receive queue is deep so that it loses nothing while its worker is not running. A sender that is faster than
// the worker would keep it full, and every frame would wait for the whole queue. So each socket has a
// codel.Controller, which decides how many frames to mark or drop.
//
// The worker marks the packets that support ECN (picot_ecn_marked_total) and drops others (queue_delay). It spares ARP,
// ND and the probes between nodes. A burst, an upgrade or a wait for a CPU causes no drop, as long as the worker
// catches up afterwards. The controller drops at most a third of the frames. If a sender exceeds 1.5 times the rate
// that the worker can forward, the queue therefore fills up, and the kernel drops frames of any kind.
//
// The worker drops a fragmented datagram as a whole. The kernel does not, so a full queue leaves incomplete datagrams.
//
// BBR does not slow down after a drop. So the controller hardly shortens the queue of BBR streams, and several of them
// on an af_xdp port send some of their segments again, and more with native XDP.

// frameMemory is about the kernel memory that a waiting frame occupies in a socket: a small frame takes half of it,
// and a full-size frame up to half as much again. Only a ring knows the exact number of its frames.
const frameMemory = 1536

// packetTarget replaces codel.Target for a queue of whole packets, and is the value of RFC 8289. One signal there drops
// up to 64 KiB. With a lower target, the windows of many streams shrink, and so do their packets, which then cost more for
// each byte. BBR streams only send more data again.
const packetTarget = 5 * time.Millisecond

// sockDelay bounds the time that frames wait in a socket.
type sockDelay struct {
	delay codel.Controller
	congestionSignals
}

// congestionSignals is the state of worker.signalCongestion.
type congestionSignals struct {
	signals int // the number of frames that the worker must still mark or drop in this round
	lastLen int // the length of the last frame that signalCongestion checked
	spared  int // the number of frames that it has passed over since no signal was due
}

// checkDelay asks the controller of socket k for the signals of the next round.
func (w *worker) checkDelay(k *sock) {
	waiting, target := 0, codel.Target
	switch {
	case k.is(anyXDP):
		waiting = k.xs.Received()
		if k.is(xdpGSOPort) && waiting > codel.MinQueue && k.xs.Peek(0).Options&xsk.OptionContinues != 0 {
			target = packetTarget
		}
		if k.packetReadable {
			waiting += xsk.SocketBacklog(k.packet.FD()) / frameMemory
		}
	case !k.busy: // the last turn emptied the socket, which saves a system call
	case k.is(packetPort | packetFanout):
		waiting = xsk.SocketBacklog(k.packet.FD()) / frameMemory
		target = packetTarget
	default:
		for _, s := range w.udp.open {
			waiting += xsk.SocketBacklog(s.Receive[k.queue]) / frameMemory
		}
	}
	if k.signals <= 0 {
		k.spared = 0
	}
	k.signals = k.delay.Signals(waiting, target, w.worked-k.excused)
}

// signalCongestion marks or drops up to k.signals of the frames that socket k received. The frames must have
// their verdicts. It chooses packets of many segments, and frames as long as the one before them, because a single
// request between them did not cause the queue. After a batch of other frames it chooses any, so that a sender
// cannot avoid the signals by varying its lengths. The first fragment of a datagram stands for all.
func (w *worker) signalCongestion(k *sock, frames []walk.Frame) {
	for i := 0; i < len(frames) && k.signals > 0; i++ {
		f := &frames[i]
		if w.walk.Continues(f) {
			continue
		}
		bulk := f.More > 0 || f.Len == k.lastLen
		k.lastLen = f.Len
		if !bulk && k.spared < batch {
			k.spared++
		} else if f.SignalCongestion() {
			k.signals -= 1 + int(f.More)
			if f.Verdict != walk.Dropped {
				w.ledger.Marked(f.Segments())
			} else {
				k.signals -= w.walk.DropRest(f)
			}
		}
	}
}

// All flows of a port, or of an uplink's queue, share one rx ring. If the ring is long, the worker inspects the
// frames that wait there, and promotes the short frames of light flows to the front. A frame never passes another
// of its flow. All frames stay in the ring, so a takeover needs no further state.
//
// A kernel socket cannot be read out of order, so af_packet ports and the UDP transport have no such promotion.

const (
	// promoteAfter is the expected wait in a ring from which promotion is worth parsing each frame twice.
	promoteAfter = codel.Target
	// lightFlow is the largest number of descriptors that a light flow has in the ring.
	lightFlow = 8
	// bulkFrame is the length from which a frame is not promoted. It is likely the first of many TCP segments, which
	// the worker can only merge if they stay together.
	bulkFrame = 1024
	// fragmentClass is the class of IP fragments. A fragment has no ports and may belong to any flow, so it
	// neither passes other frames nor is passed.
	fragmentClass = 0
)

// sockFlows records the flows of the frames in a socket's rx ring. Flows with the same class count as one.
type sockFlows struct {
	classes []uint8     // the class of each descriptor that the worker has inspected, from the front of the ring
	waiting [256]uint16 // how often each class occurs in classes
	// measured is the number of descriptors whose length the worker has seen, which may be more than it has classified.
	measured int
}

// advance records that n descriptors have left the ring.
func (f *sockFlows) advance(n int) {
	f.measured = max(0, f.measured-n)
	n = min(n, len(f.classes))
	for _, class := range f.classes[:n] {
		f.waiting[class]--
	}
	f.classes = f.classes[:copy(f.classes, f.classes[n:])]
}

// promote moves at most limit frames of light flows to the front of the ring of k.
func (w *worker) promote(k *sock, limit int) {
	// A flood of short frames gets no promotion, because it would cost them a tenth of their rate.
	if time.Duration(k.xs.Received())*k.cost < promoteAfter || (isShort(k.xs.Peek(0)) && isShort(k.xs.Peek(lightFlow))) {
		return
	}
	w.classify(k)
	f, to := &k.flows, 0
	for to < len(f.classes) && k.continuesAt(to) {
		to++ // nothing may come between the parts of the frame that the worker has begun to read
	}
	limit += to
	var stays [256]bool // the classes that have a frame which is not promoted
	for from := to; to < limit && from < len(f.classes) && f.classes[from] != fragmentClass; from++ {
		class := f.classes[from]
		if stays[class] || f.waiting[class] > lightFlow || !isShort(k.xs.Peek(from)) {
			stays[class] = true
			continue
		}
		k.xs.Promote(from, to)
		copy(f.classes[to+1:from+1], f.classes[to:from])
		f.classes[to] = class
		to++
	}
}

// isShort reports whether d, if it begins a frame, is a whole frame that is short enough for promotion.
func isShort(d xsk.Desc) bool { return d.Len < bulkFrame && d.Options&xsk.OptionContinues == 0 }

// continuesAt reports whether descriptor i of the socket's rx ring is a later part of a long frame.
func (k *sock) continuesAt(i int) bool {
	if i == 0 {
		return len(k.parts) > 0
	}
	return k.xs.Peek(i-1).Options&xsk.OptionContinues != 0
}

// classify inspects the frames that have arrived in the ring of k since its last call. Reading a frame early costs a
// cache miss, so it stops after the last frame that is short enough for promotion.
func (w *worker) classify(k *sock) {
	f := &k.flows
	end := len(f.classes)
	for waiting := min(k.xs.Received(), cap(f.classes)); f.measured < waiting; f.measured++ {
		if isShort(k.xs.Peek(f.measured)) && !k.continuesAt(f.measured) {
			end = f.measured + 1
		}
	}
	for i := len(f.classes); i < end; i++ {
		w.prefetchSink += w.mem.Frame(k.xs.Peek(i).Addr, 1)[0] // see worker.prefetch
	}
	var l packet.Layout
	for i := len(f.classes); i < end; i++ {
		class := uint8(fragmentClass + 1) // the walk will drop a frame that cannot be parsed, so any class will do
		if k.continuesAt(i) {
			if i > 0 {
				class = f.classes[i-1]
			}
		} else if frame := w.workloadFrame(k, k.xs.Peek(i)); packet.Parse(frame, &l) {
			class = max(class, uint8(packet.FlowHash(&w.snap.HashKey, frame, &l)))
			if l.Fragment {
				class = fragmentClass
			}
		}
		f.classes = append(f.classes, class)
		f.waiting[class]++
	}
}

// workloadFrame returns the frame that begins with the descriptor d of socket k, without the outer headers of an
// uplink. Only its headers are valid. The result is empty if the outer headers are wrong.
func (w *worker) workloadFrame(k *sock, d xsk.Desc) []byte {
	if k.is(xdpGSOPort) {
		d = withoutPrefix(d)
	}
	frame := w.mem.Frame(d.Addr, int(d.Len))
	if d.Options&xsk.OptionContinues != 0 {
		// The parsers refuse a frame that is shorter than its headers say, but accept padding.
		copy(w.linear, frame)
		frame = w.linear
	}
	if k.is(anyPort) {
		return frame
	}
	var outer srv6.Outer
	if srv6.Decap(frame, w.snap.Self, w.snap.Function, &outer) != srv6.OK {
		return nil
	}
	return frame[outer.Inner:]
}
