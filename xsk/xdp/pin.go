// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/cilium/ebpf/pin"
	"golang.org/x/sys/unix"
)

// These are the names of the files in a device's pin directory. picot reads only the pin of the BPF link,
// which it creates last, and finds the program and the maps through that link. The other pins exist for
// bpftool.
const (
	pinLink     = "link"
	pinProgram  = "program"
	pinXSKs     = "xsks"
	pinCounters = "counters"
)

var pinFiles = []string{pinLink, pinProgram, pinXSKs, pinCounters}

// Pin describes the pins of one device that [List] found.
type Pin struct {
	Name      string
	Kind      Kind
	IfIndex   int  // index of the device in its network namespace; 0 if the device is gone
	Alive     bool // true if the pinned BPF link is attached to an existing device
	LinkID    uint32
	ProgramID uint32

	dir string
}

// pinned is an XDP link that this process has opened, with its state in the kernel.
type pinned struct {
	link    link.Link
	linkID  link.ID
	program ebpf.ProgramID
	ifindex int // the index of the link's device; 0 if the device is gone or the link was detached
}

// inspect reads the state of an XDP link. It returns [ErrForeignPin] for any other type of link.
func inspect(l link.Link) (*pinned, error) {
	info, err := l.Info()
	if err != nil {
		return nil, err
	}
	x := info.XDP()
	if x == nil {
		return nil, fmt.Errorf("it is not an XDP link; remove it, or pin it elsewhere: %w", ErrForeignPin)
	}
	return &pinned{link: l, linkID: info.ID, program: info.Program, ifindex: int(x.Ifindex)}, nil
}

// openPinned opens the XDP link that is pinned at path. It returns nil and no error if path does not exist or is
// not a link. For a link of another type it returns [ErrForeignPin].
func openPinned(path string) (*pinned, error) {
	file, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) || (err == nil && !file.Mode().IsRegular()) {
		return nil, nil
	}
	var object pin.Pinner
	if err == nil {
		object, err = pin.Load(path, nil)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open pinned link %s: %w", path, err)
	}
	l, isLink := object.(link.Link)
	if !isLink {
		return nil, object.Close()
	}
	p, err := inspect(l)
	if err != nil {
		l.Close()
		return nil, fmt.Errorf("pinned link %s: %w", path, err)
	}
	return p, nil
}

// kind returns which of picot's XDP programs the pinned BPF link runs: the one for uplinks or the
// one for workload ports. It returns ErrForeignProgram if the program is not picot's.
func (p *pinned) kind() (Kind, error) {
	program, err := ebpf.NewProgramFromID(p.program)
	if err != nil {
		return 0, fmt.Errorf("open program %d of link %d: %w", p.program, p.linkID, err)
	}
	defer program.Close()
	info, err := program.Info()
	if err != nil {
		return 0, fmt.Errorf("program %d of link %d: %w", p.program, p.linkID, err)
	}
	kind, is := kindOf(info.Name)
	if !is {
		return 0, fmt.Errorf("program %d of link %d: %s: %w", p.program, p.linkID, info.Name, ErrForeignProgram)
	}
	return kind, nil
}

// objects opens the XDP program that the pinned BPF link runs, and the program's maps. A map is nil if the
// program comes from another picot version that does not have this map.
func (p *pinned) objects() (*objects, error) {
	program, err := ebpf.NewProgramFromID(p.program)
	if err != nil {
		return nil, fmt.Errorf("open program %d of link %d: %w", p.program, p.linkID, err)
	}
	objs := &objects{program: program}
	if err := objs.findMaps(); err != nil {
		objs.close()
		return nil, fmt.Errorf("program %d of link %d: %w", p.program, p.linkID, err)
	}
	return objs, nil
}

func (o *objects) findMaps() error {
	info, err := o.program.Info()
	if err != nil {
		return err
	}
	kind, ours := kindOf(info.Name)
	if !ours {
		return fmt.Errorf("%s: %w", info.Name, ErrForeignProgram)
	}
	o.tags = info.Name == programName(kind, true)
	ids, _ := info.MapIDs()
	for _, id := range ids {
		m, err := ebpf.NewMapFromID(id)
		if err != nil {
			return fmt.Errorf("open map %d: %w", id, err)
		}
		var name string
		if info, err := m.Info(); err == nil {
			name = info.Name
		}
		switch {
		case m.Type() == ebpf.XSKMap && name == mapXSKs && o.xsks == nil:
			o.xsks = m
		case m.Type() == ebpf.PerCPUArray && name == mapCounters && o.counters == nil:
			o.counters = m
		default:
			m.Close()
		}
	}
	return nil
}

func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove pin: %w", err)
	}
	return nil
}

// List returns picot's pins below pinDir. It includes those of deleted devices, and incomplete ones. A missing
// pinDir is no error. It leaves out the pins with the names in "except", and does not open them.
func List(pinDir string, except ...string) ([]Pin, error) {
	entries, err := os.ReadDir(pinDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list pins: %w", err)
	}
	var pins []Pin
	var errs []error
	for _, e := range entries {
		found := Pin{Name: PinName(e.Name()), dir: filepath.Join(pinDir, e.Name())}
		if !e.IsDir() || slices.Contains(except, found.Name) {
			continue
		}
		err := found.read(filepath.Join(found.dir, pinLink))
		switch {
		case errors.Is(err, ErrForeignProgram), errors.Is(err, ErrForeignPin):
			continue
		case err != nil:
			errs = append(errs, err)
			continue
		case found.LinkID == 0 && !holdsOurs(found.dir):
			continue
		}
		pins = append(pins, found)
	}
	return pins, errors.Join(errs...)
}

// read opens the BPF link that is pinned at path, and stores its device, kind and IDs in p. If no link is
// pinned there, p stays unchanged.
func (p *Pin) read(path string) error {
	open, err := openPinned(path)
	if err != nil || open == nil {
		return err
	}
	defer open.link.Close()
	p.Kind, err = open.kind()
	if err != nil {
		return err
	}
	p.IfIndex = open.ifindex
	p.Alive = open.ifindex != 0
	p.LinkID = uint32(open.linkID)
	p.ProgramID = uint32(open.program)
	return nil
}

// Remove detaches the program from its device and removes the pins.
func (p Pin) Remove() error {
	if p.dir == "" {
		return errors.New("remove pin: not a pin of List")
	}
	open, err := openPinned(filepath.Join(p.dir, pinLink))
	if err != nil {
		return fmt.Errorf("remove pin %s: %w", p.Name, err)
	}
	if open != nil {
		// Detach the XDP program from the device explicitly. Removing the BPF link's pin would also detach
		// the program, but only after a delay.
		err = detach(open.link)
		open.link.Close()
	}
	if err := errors.Join(err, clearDir(p.dir)); err != nil {
		return fmt.Errorf("remove pin %s: %w", p.Name, err)
	}
	return nil
}

// detach detaches a BPF link from its device, even if other processes have the link open. It returns no error
// if the device was deleted.
func detach(l link.Link) error {
	if err := l.Detach(); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENODEV) {
		return err
	}
	return nil
}
