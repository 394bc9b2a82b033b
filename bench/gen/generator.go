// SPDX-License-Identifier: Apache-2.0

package gen

import (
	"context"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// liveFrames is the kernel's flag BPF_F_TEST_XDP_LIVE_FRAMES, with which a test run of an XDP program really
// sends its frames.
const liveFrames = 1 << 1

// xdpDrop is the kernel's XDP_DROP, the return value with which an XDP program drops a frame.
const xdpDrop = 1

// perCall is the maximum number of frames that one system call sends. A run can stop only between calls, so
// the number must not be too large. It must not be too small either, because the kernel needs almost a
// millisecond to set up a call. At 8 million frames per second, that setup takes 5 % of the time.
const perCall = 1 << 17

// ErrNoLiveFrames means that the kernel refuses BPF_F_TEST_XDP_LIVE_FRAMES, as hardened kernels do.
var ErrNoLiveFrames = errors.New("the kernel refuses XDP programs with live frames")

// New creates the fastest source that the kernel permits: a [Generator] if possible, and otherwise a
// [Copier].
func New(ifindex int, o Options) (Source, error) {
	g, err := NewGenerator(ifindex, o)
	if errors.Is(err, ErrNoLiveFrames) {
		return NewCopier(ifindex, o)
	}
	if err != nil {
		return nil, err
	}
	return g, nil
}

// CheckLiveFrames returns [ErrNoLiveFrames] if the kernel refuses to send frames from a test run of an XDP
// program.
func CheckLiveFrames() error {
	drop, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.XDP, License: "MIT", Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, xdpDrop), asm.Return()},
	})
	if err != nil {
		return fmt.Errorf("load an XDP program: %w", err)
	}
	defer drop.Close()
	_, err = drop.Run(&ebpf.RunOptions{Data: make([]byte, 64), Repeat: 1, Flags: liveFrames})
	if errors.Is(err, unix.EPERM) {
		return ErrNoLiveFrames
	}
	return err
}

// Generator is a frame source that runs inside the kernel, as a test run of an XDP program.
type Generator struct {
	options  Options
	program  *ebpf.Program
	maps     *ebpf.Collection
	produced *ebpf.Variable
}

var _ Source = (*Generator)(nil)

// NewGenerator creates a Generator that sends through the device with the given index. It returns
// [ErrNoLiveFrames] if the kernel does not permit that.
func NewGenerator(ifindex int, o Options) (*Generator, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if err := CheckLiveFrames(); err != nil {
		return nil, err
	}
	coll, err := loadSource(ifindex, &o, 1)
	if err != nil {
		return nil, err
	}
	return &Generator{
		options:  o,
		program:  coll.Programs[genProgGenSource],
		maps:     coll,
		produced: coll.Variables[genVarProduced],
	}, nil
}

// loadSource loads the BPF programs that send frames. It adds the output device to a BPF device map (devmap)
// as many times as the argument "entries" says. If that is more than once, each entry also gets the BPF
// program gen_copy, which fills in the fields that differ from frame to frame.
func loadSource(ifindex int, o *Options, entries uint32) (*ebpf.Collection, error) {
	spec, err := loadGen()
	if err != nil {
		return nil, fmt.Errorf("read the built-in generator: %w", err)
	}
	if err := setConstants(spec, o); err != nil {
		return nil, fmt.Errorf("set up the generator: %w", err)
	}
	delete(spec.Programs, genProgGenSink)
	delete(spec.Programs, genProgGenMirror)
	delete(spec.Maps, genMapSinkCounters)
	delete(spec.Maps, genMapSinkFlows)
	spec.Maps[genMapOut].MaxEntries = entries
	coll, err := ebpf.NewCollection(spec)
	if err != nil {
		return nil, fmt.Errorf("load the generator: %w", err)
	}
	// A devmap entry has the layout of the kernel's struct bpf_devmap_val: an interface index and a program.
	entry := [2]uint32{uint32(ifindex)}
	if entries > 1 {
		entry[1] = uint32(coll.Programs[genProgGenCopy].FD())
	}
	for i := range entries {
		if err := coll.Maps[genMapOut].Put(i, entry); err != nil {
			coll.Close()
			return nil, fmt.Errorf("send to interface index %d: %w", ifindex, err)
		}
	}
	return coll, nil
}

func setConstants(spec *ebpf.CollectionSpec, o *Options) error {
	var at [maxFields]uint32
	var base, summed [maxFields]uint16
	for i, f := range o.Fields {
		at[i] = uint32(f.Offset)
		base[i] = f.Base
		if f.Summed {
			summed[i] = 1
		}
	}
	var errs []error
	for name, value := range map[string]any{
		genVarStampAt:     uint32(o.Stamp),
		genVarFlows:       uint32(o.Flows),
		genVarFieldAt:     at,
		genVarFieldBase:   base,
		genVarFieldSummed: summed,
		genVarTemplateSum: o.replacedSum(),
	} {
		errs = append(errs, spec.Variables[name].Set(value))
	}
	return errors.Join(errs...)
}

// Run implements [Source]. The flow and sequence numbers continue from the previous run.
func (g *Generator) Run(ctx context.Context, l Load) (Result, error) {
	before, err := g.count()
	if err != nil {
		return Result{}, err
	}
	r, err := pace(ctx, l, perCall, func(n int) (int, error) {
		_, err := g.program.Run(&ebpf.RunOptions{
			Data: g.options.Frame, Repeat: uint32(n), Flags: liveFrames, BatchSize: uint32(min(g.options.Batch, n)),
		})
		if err != nil {
			return 0, fmt.Errorf("run the generator: %w", err)
		}
		return n, nil
	})
	// Take the number of sent frames from the BPF program's own counter. A system call that a signal
	// interrupts is repeated, and so may send more frames than were requested.
	after, cerr := g.count()
	r.Frames = after - before
	return r, errors.Join(err, cerr)
}

func (g *Generator) count() (n uint64, err error) {
	err = g.produced.Get(&n)
	if err != nil {
		err = fmt.Errorf("read the generator's count: %w", err)
	}
	return n, err
}

// Close frees the generator.
func (g *Generator) Close() error {
	g.maps.Close()
	return nil
}
