// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/spsc"
)

// A capture gives another goroutine copies of received frames, with the verdict of each. A worker copies a
// frame into a record, and each record has one owner at a time:
//
//	free ─ copy ─ walk, emit ─┬─ dropped, or in a tx ring ──────────────── finished ─┐
//	 ▲                        └─ other worker ─ dropped, or in a tx ring ─ finished ─┤
//	 └───────────────────────── returned ──────────────────── reader (Drain) ◄──────┘
//
// A worker that has no free record counts the frame as missed. It never waits for the reader and never wakes
// it. Without a capture, the only cost is one nil check per batch. The workers' side is in worker_capture.go.

// MaxSnaplen is the maximum number of bytes that a capture keeps of a frame. DefaultSnaplen is enough for
// whole frames unless a device uses jumbo frames.
const (
	MaxSnaplen     = walk.MaxLen
	DefaultSnaplen = 2048
)

const (
	// These constants limit the memory of a packet capture; sizes are in bytes. A capture allocates at most
	// captureMemory per worker, and at most totalCaptureMemory in total.
	//
	// Each captured frame is stored in a record. A record needs the frame's data, recordSize bytes for
	// itself, and slotsSize bytes in the rings for each worker. A worker has at most maxRecords records,
	// which is enough for 20 ms at 200,000 frames per second.
	captureMemory      = 9 << 20
	totalCaptureMemory = 8 * captureMemory
	maxRecords         = 4096
	recordSize         = 128
	slotsSize          = 8
)

// ErrCapturing means that another capture is already running.
var ErrCapturing = errors.New("another capture runs")

// Device identifies a workload port or an uplink. The zero value identifies no device.
type Device struct {
	Port   table.PortID // the ID of the workload port, or 0 if the device is not a workload port
	uplink uint16       // the uplink's number plus one, or 0 if the device is not an uplink
}

// PortDevice returns the Device for a workload port.
func PortDevice(id table.PortID) Device { return Device{Port: id} }

// UplinkDevice returns the Device for the uplink with this number.
func UplinkDevice(number int) Device { return Device{uplink: uint16(number + 1)} }

// Uplink returns the uplink's number, or false if d is not an uplink.
func (d Device) Uplink() (number int, ok bool) { return int(d.uplink) - 1, d.uplink != 0 }

// CaptureOptions select the frames to capture. A filter with its zero value matches all frames.
type CaptureOptions struct {
	Snaplen int    // the number of bytes to keep of each frame, at most MaxSnaplen; 0 means DefaultSnaplen
	Device  Device // if set, only frames that come from this device or go to it are captured
	Network table.NetworkID
	Dropped bool
	Reasons []walk.DropReason // if not empty, only frames dropped or consumed for one of these reasons are captured
}

// Captured is a copy of one frame, with its verdict.
type Captured struct {
	Time int64 // the time at which the worker received the frame, in Unix nanoseconds
	// From is the device that received the frame. To is the device that was chosen to send the frame, even if
	// sending then failed or its policies denied it; it is zero if none was chosen.
	From, To Device
	Network  table.NetworkID
	Verdict  walk.Verdict
	Reason   walk.DropReason // set if the verdict is Dropped or Consumed
	Reply    bool            // true if an ICMP error was sent to the frame's sender
	SID      packet.IP       // the destination node's SID, if the frame's verdict is Remote
	Inner    int             // the offset of the inner frame in Data, set if the packet was decapsulated
	Len      int             // the length of the received frame in bytes
	Data     []byte          // the first bytes of the frame as it was received

	row   int // the index of the receiving device in the workers' arrays of counters
	owner int // the ID of the worker to which Capture.Drain returns this record for reuse
	skip  bool
}

// Capture is a running packet capture. It sees every received frame, except frames longer than MaxSnaplen,
// which the workers drop as malformed without assembling them from their buffers, and UDP packets that hold no
// authentic SRv6 packet. Only one goroutine may call Drain and Missed.
type Capture struct {
	options CaptureOptions
	reasons [walk.NumReasons]bool
	began   int64 // the Unix time in nanoseconds at which the engine's clock started
	token   uint32
	records []Captured
	workers []*workerCapture
	// uplinks is the index of the first uplink in the arrays that have one element per device. The workload
	// ports come before the uplinks.
	uplinks int
	taken   []capSlot // scratch space in which Drain sorts the captured frames by time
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

// When a worker passes a captured frame to another worker, it adds a token that identifies the frame's
// capture record. The token's low 24 bits hold the record's number. Its high bits tell which packet capture
// the record belongs to.
const (
	tokenShift = 24
	tokenSlot  = 1<<tokenShift - 1
)

// StartCapture starts a capture in all workers at the same moment. The caller must end it with EndCapture.
func (e *Engine) StartCapture(o CaptureOptions) (*Capture, error) {
	if e.capture != nil {
		return nil, ErrCapturing
	}
	if o.Snaplen == 0 {
		o.Snaplen = DefaultSnaplen
	}
	if o.Snaplen < 1 || o.Snaplen > MaxSnaplen {
		return nil, fmt.Errorf("invalid snaplen %d: want 1..%d", o.Snaplen, MaxSnaplen)
	}
	e.captures++
	c := &Capture{options: o, token: e.captures << tokenShift, uplinks: e.firstUplinkRow(), began: time.Now().UnixNano() - e.clock()}
	for _, r := range o.Reasons {
		if r == walk.ReasonNone || r >= walk.NumReasons {
			return nil, fmt.Errorf("unknown drop reason %d", r)
		}
		c.reasons[r] = true
	}
	if err := e.checkLimit(min(len(e.workers)*captureMemory, totalCaptureMemory) + e.config.memoryReserve()/2); err != nil {
		return nil, fmt.Errorf("%w for a capture: raise the limit", err)
	}
	c.makeRecords(e)
	e.paused(func() {
		for i, w := range e.workers {
			w.capture = c.workers[i]
		}
	})
	e.capture = c
	return c, nil
}

// recordsEach returns how many captured frames each worker can buffer, as a power of two. With many workers
// and a large snaplen this can be less than one batch of received frames; the capture then misses some frames
// of every full batch.
func recordsEach(workers, snaplen int) int {
	memory := min(captureMemory, totalCaptureMemory/workers)
	record := snaplen + recordSize + slotsSize*workers
	each := 1
	for each < maxRecords && 2*each*record <= memory {
		each *= 2
	}
	return each
}

// makeRecords allocates all memory for a capture and touches every page, so that the workers never wait for a
// page fault.
func (c *Capture) makeRecords(e *Engine) {
	each := recordsEach(len(e.workers), c.options.Snaplen)
	data := make([]byte, each*len(e.workers)*c.options.Snaplen)
	for i := 0; i < len(data); i += smallestPage {
		data[i] = 1
	}
	c.records = make([]Captured, each*len(e.workers))
	c.taken = make([]capSlot, 0, len(c.records))
	for i := range c.records {
		at := i * c.options.Snaplen
		c.records[i].Data = data[at : at+c.options.Snaplen : at+c.options.Snaplen]
		c.records[i].owner = i / each
	}
	for id := range e.workers {
		w := &workerCapture{
			capture: c, id: id, free: make([]capSlot, each), pending: make([]pendingRecord, 0, batch+1),
			missed: make([]atomic.Uint64, len(e.workers[id].rows)),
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

// EndCapture stops a capture in all workers at the same moment. Drain still returns the frames that were
// captured until then.
func (e *Engine) EndCapture(c *Capture) {
	if e.capture != c {
		return
	}
	e.paused(func() {
		for _, w := range e.workers {
			w.capture = nil
		}
	})
	e.capture = nil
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
		r := &c.records[slot-1]
		if !r.skip {
			f(r)
			frames++
		}
		c.workers[r.owner].returned.Push(slot)
	}
	return frames
}

// Missed reports how many matching frames the capture lost because its buffers were full. It calls f once for
// each ingress device that lost frames. index is the uplink's number or the port's index.
func (c *Capture) Missed(f func(uplink bool, index int, frames uint64)) {
	for row := range c.workers[0].missed {
		n := uint64(0)
		for _, w := range c.workers {
			n += w.missed[row].Load()
		}
		switch {
		case n == 0:
		case row >= c.uplinks:
			f(true, row-c.uplinks, n)
		default:
			f(false, row, n)
		}
	}
}

// matches reports whether r passes the capture's filters.
func (c *Capture) matches(r *Captured) bool {
	o := &c.options
	switch {
	case o.Device != Device{} && o.Device != r.From && o.Device != r.To,
		o.Network != 0 && o.Network != r.Network,
		o.Dropped && r.Verdict != walk.Dropped,
		len(o.Reasons) > 0 && !c.reasons[r.Reason]:
		return false
	}
	return true
}
