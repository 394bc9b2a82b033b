// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"errors"
	"fmt"
	"math/bits"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
)

// SinkOptions select which frames a sink counts, and how.
type SinkOptions struct {
	// Stamp is the byte offset at which the sink looks for a stamp in each frame. A stamp is the flow number
	// and sequence number that the sender wrote. The sink counts and drops stamped frames, and passes others,
	// such as ARP, to the kernel. If Stamp is 0, the sink counts and drops every frame.
	Stamp int
	// Flows is the number of flows whose sequence numbers the sink follows; 0 means none. Following flows
	// takes a spin lock for each frame.
	Flows int
}

// Counts holds the totals of a sink.
type Counts struct {
	Frames uint64
	Bytes  uint64 // the total length of the counted frames, with Ethernet header but without FCS
	Others uint64 // the number of frames that the sink passed to the kernel because they were not test frames
}

// Flow holds a sink's counters for one flow.
type Flow struct {
	Frames uint64 // the number of frames that arrived, including duplicates
	Next   uint64 // the highest sequence number that arrived, plus 1
	// Late counts the frames that arrived out of order, after a frame with a higher sequence number. It does
	// not count duplicates.
	Late      uint64
	Duplicate uint64 // the number of frames whose sequence number had arrived before
	// Stale counts the frames whose sequence number was more than 64 below the highest one so far. The sink
	// cannot tell whether such a frame is late or a duplicate.
	Stale uint64
	// Queues is a bit mask of the receive queues on which the flow's frames arrived. Bit 31 stands for queue
	// 31 and all higher queues.
	Queues uint32
}

// Lost returns how many frames of the flow never arrived, among those with a sequence number below f.Next.
// The frames in f.Stale, which came too late to be checked for duplicates, count as arrived.
func (f Flow) Lost() uint64 {
	came := f.Frames - f.Duplicate
	if came > f.Next {
		return 0
	}
	return f.Next - came
}

// Summary holds the totals over all flows of a sink.
type Summary struct {
	Flows                        int // the number of flows of which at least one frame arrived
	Lost, Late, Duplicate, Stale uint64
	Queues                       int // the number of receive queues on which frames arrived
}

// Sink is an XDP program that counts the frames that a device receives, and drops them.
type Sink struct {
	link link.Link
	maps *ebpf.Collection
}

// NewSink attaches a sink to the device with the given index. The sink is a native XDP program. As a side
// effect, a veth device then receives its frames through NAPI polling, as a physical device does.
func NewSink(ifindex int, o SinkOptions) (*Sink, error) {
	if o.Stamp < 0 || o.Flows < 0 || (o.Flows > 0 && o.Stamp == 0) {
		return nil, fmt.Errorf("sink: stamp at %d, %d flows: flows are known from the stamp", o.Stamp, o.Flows)
	}
	spec, err := loadGen()
	if err != nil {
		return nil, fmt.Errorf("read the built-in sink: %w", err)
	}
	checks := uint32(0)
	if o.Flows > 0 {
		checks = 1
		spec.Maps[genMapSinkFlows].MaxEntries = uint32(o.Flows)
	}
	err = errors.Join(spec.Variables[genVarSinkStampAt].Set(uint32(o.Stamp)), spec.Variables[genVarSinkChecks].Set(checks))
	if err != nil {
		return nil, fmt.Errorf("set up the sink: %w", err)
	}
	spec.Programs = map[string]*ebpf.ProgramSpec{genProgGenSink: spec.Programs[genProgGenSink]}
	delete(spec.Maps, genMapOut)
	coll, err := ebpf.NewCollection(spec)
	if err != nil {
		return nil, fmt.Errorf("load the sink: %w", err)
	}
	l, err := link.AttachXDP(link.XDPOptions{Program: coll.Programs[genProgGenSink], Interface: ifindex, Flags: link.XDPDriverMode})
	if err != nil {
		coll.Close()
		return nil, fmt.Errorf("attach the sink to interface index %d: %w", ifindex, err)
	}
	return &Sink{link: l, maps: coll}, nil
}

// Counts returns the sink's totals, summed over all CPUs.
func (s *Sink) Counts() (Counts, error) {
	var c Counts
	var perCPU []uint64
	// The counters must be listed here in the same order as in their enum in bpf/gen.c.
	for i, field := range []*uint64{&c.Frames, &c.Bytes, &c.Others} {
		if err := s.maps.Maps[genMapSinkCounters].Lookup(uint32(i), &perCPU); err != nil {
			return Counts{}, fmt.Errorf("read the sink's counters: %w", err)
		}
		for _, n := range perCPU {
			*field += n
		}
	}
	return c, nil
}

// Flows returns the counters of each flow, indexed by flow number.
func (s *Sink) Flows() ([]Flow, error) {
	m := s.maps.Maps[genMapSinkFlows]
	flows := make([]Flow, m.MaxEntries())
	for i := range flows {
		var f genFlowState
		if err := m.Lookup(uint32(i), &f); err != nil {
			return nil, fmt.Errorf("read the sink's flow %d: %w", i, err)
		}
		flows[i] = Flow{Frames: f.Frames, Next: f.Next, Late: f.Late, Duplicate: f.Duplicate, Stale: f.Stale, Queues: f.Queues}
	}
	return flows, nil
}

// Summarize returns the totals of the given flows.
func Summarize(flows []Flow) (s Summary) {
	var queues uint32
	for _, f := range flows {
		if f.Frames == 0 {
			continue
		}
		s.Flows++
		s.Lost += f.Lost()
		s.Late += f.Late
		s.Duplicate += f.Duplicate
		s.Stale += f.Stale
		queues |= f.Queues
	}
	s.Queues = bits.OnesCount32(queues)
	return s
}

// Close detaches the sink.
func (s *Sink) Close() error {
	err := s.link.Close()
	s.maps.Close()
	return err
}
