// SPDX-License-Identifier: Apache-2.0

package table

import (
	"fmt"
	"slices"

	"picot.dev/picot/internal/model"
)

// maxClasses limits the number of segments in a network's isolation rules, so that the matrix of segment
// pairs takes at most 2 MiB.
const maxClasses = 4096

// isolation is the compiled, immutable form of a network's isolation rules. Each segment that the rules
// mention gets a class, and all other segments share class 0. One bit per pair of classes records whether the
// first may send to the second.
type isolation struct {
	// segments is a hash table that maps a segment to its row and column in the bit matrix of allowed segment
	// pairs. If it is nil, all traffic is denied.
	segments []classSlot
	classes  uint32
	allowed  []uint64 // a bit matrix that records which segments (rows) may send to which segments (columns)
}

type classSlot struct{ segment, class uint32 }

// denyAll blocks all traffic. It applies to a network whose isolation rules are invalid.
var denyAll = &isolation{}

func (x *isolation) class(s Segment) uint32 {
	mask := uint32(len(x.segments)) - 1
	for i := spread(uint32(s)) & mask; int(i) < len(x.segments); i = (i + 1) & mask {
		p := &x.segments[i]
		if p.segment == uint32(s) {
			return p.class
		}
		if p.segment == 0 {
			return 0
		}
	}
	return 0
}

// allows reports whether segment from may send to segment to. The unknown segment 0 may neither send nor
// receive.
func (x *isolation) allows(from, to Segment) bool {
	if from == 0 || to == 0 || x.classes == 0 {
		return false
	}
	i := x.class(from)*x.classes + x.class(to)
	return x.allowed[i/64]>>(i%64)&1 != 0
}

func spread(v uint32) uint32 { v *= 0x9e3779b1; return v ^ v>>16 }

// compileIsolation compiles a network's isolation rules. It returns nil if they restrict nothing, and denyAll
// with an error if they are invalid.
func compileIsolation(c *model.Isolation) (*isolation, error) {
	if !c.Restricts() {
		return nil, nil
	}
	var named []uint32
	for i, r := range c.Rules {
		if len(r.From) == 0 || len(r.To) == 0 {
			return denyAll, fmt.Errorf("%w: isolation rule %d: name at least one segment in from and in to", ErrInvalid, i)
		}
		for _, peer := range slices.Concat(r.From, r.To) {
			s := peer.Segment
			if s == 0 || Segment(s) > MaxSegment {
				return denyAll, fmt.Errorf("%w: isolation rule %d: segment %d: want 1..%d", ErrInvalid, i, s, MaxSegment)
			}
			named = append(named, s)
		}
	}
	slices.Sort(named)
	named = slices.Compact(named)
	if len(named) >= maxClasses {
		return denyAll, fmt.Errorf("%w: isolation names %d segments: at most %d", ErrInvalid, len(named), maxClasses-1)
	}
	n := len(named) + 1
	size := 2
	for size < 2*n {
		size *= 2
	}
	x := &isolation{segments: make([]classSlot, size), classes: uint32(n), allowed: make([]uint64, (n*n+63)/64)}
	for i, s := range named {
		x.insert(s, uint32(i+1))
	}
	if !c.DefaultDeny {
		for i := range x.allowed {
			x.allowed[i] = ^uint64(0)
		}
	}
	for _, r := range c.Rules {
		for _, from := range r.From {
			row := x.class(Segment(from.Segment)) * x.classes
			for _, to := range r.To {
				i := row + x.class(Segment(to.Segment))
				if c.DefaultDeny {
					x.allowed[i/64] |= 1 << (i % 64)
				} else {
					x.allowed[i/64] &^= 1 << (i % 64)
				}
			}
		}
	}
	return x, nil
}

func (x *isolation) insert(segment, class uint32) {
	mask := uint32(len(x.segments)) - 1
	i := spread(segment) & mask
	for x.segments[i].segment != 0 {
		i = (i + 1) & mask
	}
	x.segments[i] = classSlot{segment, class}
}
