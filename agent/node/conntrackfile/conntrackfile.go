// SPDX-License-Identifier: Apache-2.0

// Package conntrackfile keeps the flow table of a port in a mapped file, so that connections survive the agent.
//
// A takeover copies no connections: both agents map the same file. The file names its owner, so no workload gets
// the flows of an earlier one.
//
// The file is flows/DEVICE in the run directory, and takes 512 KiB while a policy selects the port. Flows survive a
// crash just as they survive an upgrade.
package conntrackfile

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

// A file begins with the hash of its owner and the format of its table. The table follows at headerLen.
const (
	headerLen = 128
	// Size is the length of a file, and the memory that it takes.
	Size = headerLen + 8*conntrack.Words
)

var (
	// ErrOtherOwner means that the file holds the flows of another workload.
	ErrOtherOwner = errors.New("the flows belong to another endpoint")
	// ErrUnusable means that the file is damaged, or has the format of another version.
	ErrUnusable = errors.New("not a flow table of this version")
)

// Dir is the directory of the files, which are named after the ports' devices.
type Dir string

// In returns the directory of the files in a run directory.
func In(runDir string) Dir { return Dir(filepath.Join(runDir, "flows")) }

func (d Dir) path(device string) string { return filepath.Join(string(d), xdp.DirName(device)) }

// File is a mapped file. It stays mapped for as long as its Table is reachable, so an old snapshot is always safe to use.
type File struct {
	Table   *conntrack.Table
	mapping []byte
}

func header(owner string) []byte {
	sum := sha256.Sum256([]byte(owner))
	return fmt.Appendf(sum[:], "picot flows %d\n", conntrack.Format)
}

// Open maps the file of a device. The argument "owner" identifies the workload and the boot of the node. The error wraps
// [fs.ErrNotExist], ErrOtherOwner or ErrUnusable if the caller should create a new file.
func (d Dir) Open(device, owner string) (*File, error) {
	f, err := os.OpenFile(d.path(device), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	want := header(owner)
	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 0); err != nil || info.Size() != Size || string(got[sha256.Size:]) != string(want[sha256.Size:]) {
		return nil, fmt.Errorf("open %s: %w", f.Name(), ErrUnusable)
	}
	if string(got) != string(want) {
		return nil, fmt.Errorf("open %s: %w", f.Name(), ErrOtherOwner)
	}
	return mapFile(f, false)
}

// Create makes and maps the file of a device, with an empty table that picks up if pickUp is true. The error wraps
// [fs.ErrExist] if the device has a file, because another agent may be using that.
func (d Dir) Create(device, owner string, pickUp bool) (*File, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(string(d), ".new-")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	defer os.Remove(f.Name())
	// Write the whole file. A worker that touched a missing page would wait for it, or crash if there is no room.
	content := make([]byte, Size)
	copy(content, header(owner))
	if _, err := f.Write(content); err != nil {
		return nil, err
	}
	file, err := mapFile(f, true)
	if err != nil {
		return nil, err
	}
	if pickUp {
		file.Table.PickUp()
	}
	if err := os.Link(f.Name(), d.path(device)); err != nil {
		file.Release()
		return nil, err
	}
	return file, nil
}

func mapFile(f *os.File, prepare bool) (*File, error) {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		return nil, fmt.Errorf("read the clock: %w", err)
	}
	mapping, err := unix.Mmap(int(f.Fd()), 0, Size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", f.Name(), err)
	}
	words := xsk.Words(mapping[headerLen:])
	if prepare {
		conntrack.Prepare(words)
	}
	t := conntrack.Open(words, time.Duration(now.Nano()))
	runtime.AddCleanup(t, func(m []byte) { _ = unix.Munmap(m) }, mapping) // unmapping a whole mapping cannot fail
	return &File{Table: t, mapping: mapping}, nil
}

// Release frees the memory of a removed file without waiting for the garbage collector. Its table is empty afterwards.
func (f *File) Release() {
	_ = unix.Madvise(f.mapping, unix.MADV_REMOVE) // if the file system cannot do this, the memory is freed later
	runtime.KeepAlive(f.Table)
}

// Remove deletes the file of a device, if it has one. Its table stays usable for those who have it mapped.
func (d Dir) Remove(device string) error {
	if err := os.Remove(d.path(device)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove its flows: %w", err)
	}
	return nil
}

// Sweep deletes the files of the devices for which keep is false, and the files that a crash has left incomplete.
func (d Dir) Sweep(keep func(device string) bool) (err error) {
	entries, _ := os.ReadDir(string(d)) // if the directory is missing, no port has had a policy
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") || !keep(xdp.PinName(e.Name())) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(string(d), e.Name())))
		}
	}
	return err
}
