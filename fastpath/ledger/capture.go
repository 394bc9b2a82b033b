// SPDX-License-Identifier: Apache-2.0

package ledger

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/filter"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/spsc"
	"picot.dev/picot/xsk"
)

// A capture gives another goroutine copies of frames, with the verdict of each. A worker copies a frame into a
// record, and the worker that sends or drops the frame completes that record:
//
//	free ─ filled ─ completed ─ finished ─ reader (Drain) ─ returned ─ free
//
// A worker that has no free record counts the frame as missed. It never waits for the reader and never wakes
// it. Without a capture, the only cost is a few nil checks.

// MaxSnaplen is the maximum and the default number of bytes that a capture keeps of a frame. It is the same as in
// tcpdump, and more than any packet has.
const MaxSnaplen = 256 << 10

const (
	// These constants limit the memory of a packet capture; sizes are in bytes. A capture allocates at most
	// captureMemory per worker, and at most totalCaptureMemory in total.
	//
	// A record needs a block of at most maxBlock bytes for the frame's data, recordSize bytes for itself, and
	// slotsSize bytes in the rings for each worker. With a short snaplen a worker has maxRecords records, which is
	// enough for 80 ms at 200,000 frames per second.
	captureMemory      = 9 << 20
	totalCaptureMemory = 8 * captureMemory
	maxRecords         = 16384
	minBlock           = 128
	maxBlock           = 2048
	recordSize         = 192
	slotsSize          = 8

	// maxCaptured is the length of the longest packet with its outer headers.
	maxCaptured = xsk.KernelHeadroom + offload.MaxLen
)

// CaptureOptions select the frames to capture. A filter with its zero value matches all frames.
type CaptureOptions struct {
	Snaplen int // the number of bytes to keep of each frame; 0 means MaxSnaplen
	// If Device is set, the capture has the frames that come from this device as it delivered them, and the frames for
	// it as it gets them, including those that picot generates.
	//
	// Otherwise it has each frame that the node receives: from a port as the port delivered it, and from an uplink as
	// its port gets it. It has outer headers only if they were rejected, or if they hold no workload's frame.
	Device  Device
	Network table.NetworkID
	Filter  filter.Set
}

// Captured is a copy of one frame or whole packet, with its verdict.
type Captured struct {
	Time int64 // the time at which the worker received the frame, in Unix nanoseconds
	// From is the device that received the frame; it is zero if picot generated the frame. To is the device that was
	// chosen to send the frame, even if sending then failed or its policies denied it; it is zero if none was chosen.
	From, To Device
	Network  table.NetworkID
	Verdict  walk.Verdict    // Answered for a frame that picot generated
	Reason   walk.DropReason // set if the verdict is Dropped or Consumed
	Reply    bool            // true if an ICMP error was sent to the frame's sender
	SID      packet.IP       // the destination node's SID, if the walk's verdict was Remote
	Len      int             // the length of the frame in bytes
	Data     []byte          // the first bytes of the frame

	// For a packet of several segments, Segments is their number, and SegmentLen is the length of the first one's frame.
	// The packet counts as dropped if any segment was; Delivered is then the number of the others.
	Segments, SegmentLen, Delivered int
	// Counted is the number of frames that the counters have under Reason, if the fields above do not tell it. That is so
	// if fragments of the frame were dropped, or if its segments were dropped for several reasons.
	Counted int
}

// Frames returns the number of frames that the counters have under the verdict and reason of c.
func (c *Captured) Frames() int { return cmp.Or(c.Counted, max(c.Segments, 1)-c.Delivered) }

// Capture is a running packet capture. Only one goroutine may call Drain.
type Capture struct {
	options   CaptureOptions
	headers   filter.Headers
	verdicts  [walk.NumVerdicts]bool
	reasons   [walk.NumReasons]bool
	began     int64 // the Unix time in nanoseconds at which the engine's clock started
	token     token
	records   []record
	data      []byte // one block for each record
	blockSize int
	workers   []*workerCapture
	// uplinks is the index of the first uplink in the arrays that have one element per device. The workload
	// ports come before the uplinks.
	uplinks int
	missed  []atomic.Uint64 // for each device, the matching frames that have no record
	taken   []capSlot       // scratch space in which Drain sorts the captured frames by time
	joined  []byte          // scratch space in which Drain joins the blocks of a long frame
	failed  atomic.Pointer[CapturePanic]
}

// CapturePanic is a panic that a worker had while it recorded a frame.
type CapturePanic struct {
	Value any
	Stack []byte
}

// Panic returns nil while the workers record frames. After a panic they only forward them, and the caller should end
// the capture. Any goroutine may call it.
func (c *Capture) Panic() *CapturePanic { return c.failed.Load() }

// capSlot is the number of a capture record, starting at 1. Zero means no record.
type capSlot = uint32

func (c *Capture) record(slot capSlot) *record { return &c.records[slot-1] }

func (c *Capture) block(slot capSlot) []byte {
	return c.data[int(slot-1)*c.blockSize:][:c.blockSize]
}

// bytesOf returns the bytes in a chain of records. If the chain has several, it joins them in scratch.
func (c *Capture) bytesOf(slot capSlot, scratch []byte) []byte {
	r := c.record(slot)
	if r.next == 0 {
		return c.block(slot)[:r.kept]
	}
	b := scratch[:r.kept]
	for at := 0; slot != 0; slot = c.record(slot).next {
		at += copy(b[at:], c.block(slot))
	}
	return b
}

// CaptureMemory returns the most bytes that a capture takes with so many workers.
func CaptureMemory(workers int) int { return min(workers*captureMemory, totalCaptureMemory) }

// NewCapture returns a capture for the workers with these Ledgers, each of which must then call [Ledger.Attach]. Frames
// can outlast a capture in a queue, so consecutive captures need different numbers.
func NewCapture(o CaptureOptions, number uint32, ledgers []*Ledger) (*Capture, error) {
	if o.Snaplen == 0 {
		o.Snaplen = MaxSnaplen
	}
	if o.Snaplen < 1 || o.Snaplen > MaxSnaplen {
		return nil, fmt.Errorf("invalid snaplen %d: want 1..%d", o.Snaplen, MaxSnaplen)
	}
	all := &ledgers[0].options
	c := &Capture{
		options: o, token: (number%maxTokens + 1) << tokenShift, began: time.Now().UnixNano() - all.Clock(),
		uplinks: all.FirstUplink, missed: make([]atomic.Uint64, all.Rows),
	}
	if err := c.compileFilter(); err != nil {
		return nil, err
	}
	c.makeRecords(len(ledgers))
	return c, nil
}

// Attach makes the Ledger write to a capture, or to none if c is nil. All workers must be between two batches.
func (l *Ledger) Attach(c *Capture) {
	l.capture = nil
	if c != nil {
		l.capture = c.workers[l.options.Worker]
	}
}

// compileFilter converts the filters into the form that the workers read.
func (c *Capture) compileFilter() (err error) {
	set := &c.options.Filter
	for v := range walk.NumVerdicts {
		c.verdicts[v] = set.WantsVerdict(flowlog.VerdictName(v))
	}
	for r := range walk.NumReasons {
		c.reasons[r] = set.WantsReason(r.String())
	}
	c.headers, err = set.Headers()
	return errors.Join(err, flowlog.CheckReasons(set))
}

// recordsEach returns how many records each worker gets, as a power of two.
func recordsEach(workers, blockSize int) int {
	memory := min(captureMemory, totalCaptureMemory/workers) - maxCaptured
	record := blockSize + recordSize + slotsSize*workers
	each := 1
	for each < maxRecords && 2*each*record <= memory {
		each *= 2
	}
	return each
}

// makeRecords allocates all memory for a capture and touches every page, so that the workers never wait for a
// page fault.
//
// A capture takes at most 72 MiB, in blocks of at most 2 KiB, so that it can hold many short frames or fewer long
// packets.
func (c *Capture) makeRecords(workers int) {
	c.blockSize = min(max(c.options.Snaplen, minBlock), maxBlock)
	each := recordsEach(workers, c.blockSize)
	c.data = make([]byte, each*workers*c.blockSize)
	for i := 0; i < len(c.data); i += os.Getpagesize() {
		c.data[i] = 1
	}
	c.records = make([]record, each*workers)
	c.taken = make([]capSlot, 0, len(c.records))
	c.joined = make([]byte, maxCaptured)
	for i := range c.records {
		c.records[i].owner = int32(i / each)
	}
	for id := range workers {
		const maxHead = 1024
		w := &workerCapture{
			capture: c, id: int32(id), free: make([]capSlot, each),
			whole: receivedPacket{head: make([]byte, 0, maxHead)}, pieces: make([][]byte, 0, maxPieces),
		}
		for i := range w.free {
			w.free[i] = capSlot(id*each + i + 1)
		}
		w.returned = spsc.New[capSlot](each)
		// A capture record reaches Capture.Drain through the ring of the worker that sends the frame. Any
		// worker may have received that frame, so each ring must have room for the records of all workers.
		w.finished = spsc.New[capSlot](len(c.records))
		c.workers = append(c.workers, w)
	}
}

// Drain calls f for each frame captured since the last call, in order of time, and returns the number of
// frames. f must not keep the record or its data.
func (c *Capture) Drain(f func(*Captured)) (frames int) {
	c.taken = c.taken[:0]
	for _, w := range c.workers {
		n := len(c.taken)
		c.taken = c.taken[:n+w.finished.PopBatch(c.taken[n:cap(c.taken)])]
	}
	slices.SortStableFunc(c.taken, func(a, b capSlot) int {
		return cmp.Compare(c.records[a-1].Time, c.records[b-1].Time)
	})
	for _, slot := range c.taken {
		r := c.record(slot)
		if !r.hidden {
			b := c.bytesOf(slot, c.joined)
			b = b[min(int(r.outer), len(b)):]
			r.Data = b[:min(len(b), r.limit(c.options.Snaplen))]
			frames += r.show(c.options.Snaplen, f)
		}
		returned := c.workers[r.owner].returned
		for ; slot != 0; slot = c.record(slot).next {
			returned.Stage(slot)
		}
		returned.Publish()
	}
	return frames
}

// Missed reports how many matching frames the capture lacks: because its buffers were full, or because no worker had the
// frame. It calls f once for each ingress device with such frames. index is the uplink's number or the port's index.
func (c *Capture) Missed(f func(uplink bool, index int, frames uint64)) {
	for row := range c.missed {
		switch n := c.missed[row].Load(); {
		case n == 0:
		case row >= c.uplinks:
			f(true, row-c.uplinks, n)
		default:
			f(false, row, n)
		}
	}
}

// Unseen counts dropped packets whose frames no worker had as missed, if they may have matched. network is 0 if unknown.
// Any goroutine may call it.
func (c *Capture) Unseen(from Device, network table.NetworkID, reason walk.DropReason, packets uint64) {
	frame := Captured{From: from, Network: cmp.Or(network, c.options.Network), Reason: reason}
	if reason.Verdict() == walk.Dropped && c.wantsUnread(&frame) {
		c.missed[from.row(c.uplinks)].Add(packets)
	}
}

// wantsUnread reports whether a packet that is lost before the walk matches, apart from the filters by headers.
func (c *Capture) wantsUnread(frame *Captured) bool {
	return c.seesReceived(frame.From, frame.Network) && c.wantsNetwork(frame.Network) && c.wantsVerdict(frame)
}

func (c *Capture) ofAllDevices() bool { return c.options.Device == Device{} }

// seesReceived reports whether the capture can show frames as this device delivered them. network is that of a port.
func (c *Capture) seesReceived(from Device, network table.NetworkID) bool {
	return (c.ofAllDevices() || c.options.Device == from) && (from.isUplink() || c.wantsNetwork(network))
}

// seesSent reports whether the capture shows the frames between two devices as their target gets them.
func (c *Capture) seesSent(from, to Device) bool {
	if !c.ofAllDevices() {
		return c.options.Device == to
	}
	return from.isUplink() && to.Port != 0
}

func (c *Capture) wantsNetwork(id table.NetworkID) bool {
	return c.options.Network == 0 || c.options.Network == id
}

func (c *Capture) wantsVerdict(frame *Captured) bool {
	return c.verdicts[frame.Verdict] && c.reasons[frame.Reason]
}
