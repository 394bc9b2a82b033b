// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"encoding/binary"
	"fmt"
	"time"
)

const (
	// StampLen is the length in bytes of the stamp, the marker that a frame source writes into each frame.
	// The stamp holds these big-endian fields: a magic number (2 bytes), a filler (2), the flow number (4)
	// and the sequence number (8). The source chooses the filler so that the packet's checksum stays the same
	// in every frame.
	StampLen = 16

	stampMagic = 0x7063
	maxFields  = 4
	// maxFrame is the longest frame that fits into one page together with the kernel's headroom and metadata
	// (net/bpf/test_run.c).
	maxFrame = 3400
)

// Field describes a 16-bit big-endian word that differs between flows. In each frame, the frame generator
// sets this word to Base plus the flow's number.
type Field struct {
	Offset int
	Base   uint16
	Summed bool // true if the packet's UDP or other transport checksum covers this field
}

// Options describe the frames that a source sends. All offsets must be even.
type Options struct {
	Frame []byte // the template frame, 14 to 3400 bytes long
	// Stamp is the offset in each frame at which the generator writes the flow number and the sequence
	// number. If Stamp is 0, it writes neither.
	Stamp  int
	Flows  int     // the number of flows, which the source sends in turn; 0 means 1
	Fields []Field // the 16-bit words of the frame that differ between flows; at most four

	// Batch is the number of frames that are sent in a row. The receiver's softirq can run on the sending CPU
	// only between batches. The maximum is 256, the size of a veth's ring; 0 means 64.
	Batch int
}

// Load specifies how much a source sends. A run ends when it reaches Count or Duration, or when its context
// ends.
type Load struct {
	Count    uint64        // the number of frames to send; 0 means no limit
	Duration time.Duration // how long to send; 0 means no limit
	Rate     float64       // the frames to send per second, in one burst per millisecond; 0 means no limit
}

// Result reports how many frames a source sent, and for how long. A frame counts once it is passed to the
// device, even if the device then drops it.
type Result struct {
	Frames  uint64
	Elapsed time.Duration
}

// PerSecond returns the rate of the run in frames per second.
func (r Result) PerSecond() float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(r.Frames) / r.Elapsed.Seconds()
}

func (o *Options) validate() error {
	if n := len(o.Frame); n < 14 || n > maxFrame {
		return fmt.Errorf("generator frame of %d bytes, want 14 to %d", n, maxFrame)
	}
	if o.Stamp != 0 && (o.Stamp < 14 || o.Stamp%2 != 0 || o.Stamp+StampLen > len(o.Frame)) {
		return fmt.Errorf("stamp at %d is odd or not between byte 14 and the end of %d", o.Stamp, len(o.Frame))
	}
	if o.Flows == 0 {
		o.Flows = 1
	}
	if o.Flows < 0 || o.Flows > 1<<31 {
		return fmt.Errorf("%d flows", o.Flows)
	}
	if len(o.Fields) > maxFields {
		return fmt.Errorf("%d fields, at most %d", len(o.Fields), maxFields)
	}
	for _, f := range o.Fields {
		if f.Offset <= 0 || f.Offset%2 != 0 || f.Offset+2 > len(o.Frame) {
			return fmt.Errorf("field at %d is odd or outside of %d bytes", f.Offset, len(o.Frame))
		}
	}
	if o.Batch == 0 {
		o.Batch = 64
	}
	if o.Batch < 1 || o.Batch > 256 {
		return fmt.Errorf("batch of %d, want 1 to 256", o.Batch)
	}
	return nil
}

// replacedSum returns the sum of the template's 16-bit words that a source overwrites in each frame. The
// words are read in native byte order, which does not affect the checksum (RFC 1071 section 2(B)).
func (o *Options) replacedSum() (sum uint32) {
	if o.Stamp != 0 {
		for i := 0; i < StampLen; i += 2 {
			sum += uint32(binary.NativeEndian.Uint16(o.Frame[o.Stamp+i:]))
		}
	}
	for _, f := range o.Fields {
		if f.Summed {
			sum += uint32(binary.NativeEndian.Uint16(o.Frame[f.Offset:]))
		}
	}
	return sum
}
