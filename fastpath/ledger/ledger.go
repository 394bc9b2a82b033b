// SPDX-License-Identifier: Apache-2.0

// Package ledger keeps the counters, the flow log and a running capture consistent with each other. A worker calls its
// [Ledger] when it receives a frame, and again when the frame is sent or lost. The Ledger writes each of these events to
// all three.
//
//	Received ─ the walk ─ Decided ─┬─ the walk has ended the frame
//	                               ├─ Lost
//	                               └─ Queued ─ an Entry travels with the frame ─┬─ Sent
//	Refused                                                                     └─ LostQueued
//
// received.go, sent.go and lost.go have these calls. counters.go, flows.go and capture*.go implement the three outputs.
//
// Every received frame gets exactly one walk.Verdict, and every dropped or consumed frame exactly one walk.DropReason.
// So for each port:
//
//	received = Local + Remote + Answered + Consumed + Dropped
//
// A Ledger is part of the data path. It neither allocates nor locks, and never calls its worker.
//
// Test: TestCountersFlowsAndCaptureAgreeOnEveryReason in package fastpath.
package ledger

import (
	"sync/atomic"

	"picot.dev/picot/fastpath/flowlog"
	"picot.dev/picot/fastpath/offload"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/xsk"
)

// Options configures a [Ledger]. All fields are required.
type Options struct {
	Worker int // the number of the worker
	// Each device has a row of counters. A port's row is its index in the tables, and the uplinks follow from FirstUplink on.
	Rows, FirstUplink int

	Walk     *walk.Walk    // decides the worker's frames; the Ledger reads its time, and the senders of its last batch
	Memory   *xsk.Memory   // holds the frames of descriptors
	Clock    func() int64  // the monotonic clock of Walk.Now
	Watchers *atomic.Int32 // while it is not 0, the flow log also gets the frames that are not dropped
}

// Ledger holds one worker's counters, flow logs and part of a capture. Only that worker's thread may use it, except that any
// goroutine may read a [Row].
type Ledger struct {
	ingress   uint16 // the row of the device whose frames the worker is processing
	sender    Sender // that of the current frame
	index     int    // the index of the current frame in its batch
	recording token  // the record of the current frame; 0 if it has none
	// attentive is true if a capture or the flow log wants to see each frame of the current batch.
	attentive bool
	watched   bool            // true if the flow log does
	whole     *offload.Packet // the packet that the current batch stands for, if a capture runs
	capture   *workerCapture  // nil unless a capture runs

	options         Options
	tables          *table.Snapshot
	rows            []Row
	tally           tally
	dropped, passed *flowlog.Log // drops have their own log, so that no other traffic can hide them

	scratch []byte   // room for the longest frame
	pieces  [][]byte // scratch space for the buffers of one frame
}

// maxPieces exceeds the number of buffers of any packet.
const maxPieces = 256

// New returns an empty Ledger. Call [Ledger.Use] before the first frame.
func New(o Options) Ledger {
	return Ledger{
		options: o, rows: make([]Row, o.Rows), tally: newTally(),
		dropped: flowlog.New(2 * o.Worker), passed: flowlog.New(2*o.Worker + 1),
		scratch: make([]byte, maxCaptured), pieces: make([][]byte, 0, maxPieces),
	}
}

// Use sets the tables with which the worker decides the following frames.
func (l *Ledger) Use(tables *table.Snapshot) { l.tables = tables }

// SetIngress names the device from which the following frames were received.
func (l *Ledger) SetIngress(row int) {
	if uint16(row) != l.ingress {
		l.Publish()
		l.ingress = uint16(row)
	}
}

func (l *Ledger) ingressRow() int { return int(l.ingress) }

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

func (d Device) isUplink() bool { return d.uplink != 0 }

// row returns the row of d, given that of the first uplink.
func (d Device) row(firstUplink int) int {
	if uplink, ok := d.Uplink(); ok {
		return firstUplink + uplink
	}
	return d.Port.Index()
}

// DeviceAt returns the device of a row.
func (l *Ledger) DeviceAt(row int) Device {
	if uplink := row - l.options.FirstUplink; uplink >= 0 {
		return UplinkDevice(uplink)
	}
	if row < len(l.tables.Ports) && l.tables.Ports[row].ID != 0 {
		return PortDevice(l.tables.Ports[row].ID)
	}
	// The port is not in the tables, so its full ID is unknown. No real port has the generation 0.
	return PortDevice(table.NewPortID(row, 0))
}

// networkOf returns the network of a port that is in the tables, and 0 for any other device.
func (l *Ledger) networkOf(d Device) table.NetworkID {
	if p := l.tables.PortByID(d.Port); p != nil {
		return p.Network
	}
	return 0
}

// targetOf returns the device that the walk has chosen for f, or no device.
func (l *Ledger) targetOf(f *walk.Frame) Device {
	switch {
	case f.Verdict == walk.Local, f.Reason == walk.ReasonPolicyIngress:
		return l.DeviceAt(int(f.Port))
	case f.Verdict == walk.Remote:
		return UplinkDevice(int(f.Uplink))
	case f.Verdict == walk.Answered:
		return l.DeviceAt(l.ingressRow())
	}
	return Device{}
}

// Packet is the content of a frame, or of a whole packet of segments.
type Packet struct {
	Pieces [][]byte // for a whole packet, the first one has all headers
	// For a whole packet, Segments is the number of its segments, and SegmentLen is the length of the first one's frame.
	// Gone is the number of those that have already left singly.
	Segments, SegmentLen, Gone int
}

// Whole returns the content of a whole packet. It is valid until the next call of the Ledger has returned.
func (l *Ledger) Whole(p *offload.Packet) Packet {
	l.pieces = append(append(l.pieces[:0], p.Headers()), p.Payload()...)
	return Packet{Pieces: l.pieces, Segments: p.Count(), SegmentLen: p.Len(0)}
}

// Frame is like Whole, for the frame with which descs begin.
func (l *Ledger) Frame(descs []xsk.Desc) Packet {
	l.pieces = l.pieces[:0]
	for _, d := range descs {
		l.pieces = append(l.pieces, l.options.Memory.Frame(d.Addr, int(d.Len)))
		if d.Options&xsk.OptionContinues == 0 {
			break
		}
	}
	return Packet{Pieces: l.pieces}
}

// Frames returns the number of frames that p stands for.
func (p *Packet) Frames() int { return max(p.Segments, 1) - p.Gone }

func (p *Packet) length() (n int) {
	for _, piece := range p.Pieces {
		n += len(piece)
	}
	return n
}

// headersOf returns a slice that has the headers of p, and its length: the parser compares that with the lengths in the
// headers. The payload of a whole packet is arbitrary.
func (l *Ledger) headersOf(p *Packet) []byte {
	switch len(p.Pieces) {
	case 0:
		return nil
	case 1:
		return p.Pieces[0]
	}
	b := l.scratch[:min(p.length(), len(l.scratch))]
	at := copy(b, p.Pieces[0])
	if p.Segments == 0 { // the headers of a long frame may continue in its next buffer
		for _, piece := range p.Pieces[1:] {
			at += copy(b[at:], piece)
		}
	}
	return b
}
