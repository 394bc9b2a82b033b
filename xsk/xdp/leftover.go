// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"github.com/cilium/ebpf/pin"
	"golang.org/x/sys/unix"
)

// A killed agent or another version of picot may have left pins in PinDir that this process does not need. The
// functions in this file remove them. They recognise picot's BPF objects by the names that the kernel stores for
// them, and never remove the objects of other software.
//
// Each XDP link, program and map in a device's pin directory whose name begins with "picot_" belongs to picot, and
// every version must pin its link there as "link". Upgrades and downgrades therefore need no manual cleanup. A new
// agent replaces the program inside the link, without a gap. Where that is impossible, as between native and generic
// XDP, it sets the device down first. A foreign map or program at a path that picot needs loses its pin. A foreign link
// there remains and is reported, and its port stays closed. Test: TestAgentComesUpOverLeftoversOfOtherBuilds.

// pathKind classifies a path in a bpffs.
type pathKind uint8

const (
	foreign pathKind = iota // the file belongs to other software, or its owner is unknown
	ours                    // a pin of picot's own BPF program, map or link
	symlink                 // a symbolic link, which can be removed without detaching anything
	emptyDir
	fullDir
)

// classify tells what kind of file is at a path in the bpffs, for example one of picot's pins or another
// program's pin. The result "alive" is true if the file pins an XDP link that is still attached to a device.
func classify(path string) (is pathKind, alive bool) {
	info, err := os.Lstat(path)
	if err != nil {
		return foreign, false
	}
	if info.IsDir() {
		if entries, err := os.ReadDir(path); err != nil || len(entries) > 0 {
			return fullDir, false
		}
		return emptyDir, false
	}
	if info.Mode()&fs.ModeSymlink != 0 {
		return symlink, false
	}
	object, err := pin.Load(path, nil)
	if err != nil {
		return foreign, false
	}
	defer object.Close()
	switch o := object.(type) {
	case *ebpf.Map:
		if info, err := o.Info(); err == nil && strings.HasPrefix(info.Name, prefix) {
			return ours, false
		}
	case *ebpf.Program:
		if info, err := o.Info(); err == nil && strings.HasPrefix(info.Name, prefix) {
			return ours, false
		}
	case link.Link:
		p, err := openPinned(path)
		if err != nil || p == nil {
			// The link is not picot's. Report it as attached, so that the caller does not remove it.
			return foreign, true
		}
		defer p.link.Close()
		if _, err := p.kind(); err != nil {
			return foreign, p.ifindex != 0
		}
		return ours, p.ifindex != 0
	}
	return foreign, false
}

// clearDir removes picot's pins and all symbolic links from dir and its subdirectories. It does not remove
// the pins of attached BPF links, or the files named in the argument keep. If no such names are given and
// nothing is left in dir, it also removes dir.
func clearDir(dir string, keep ...string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove pin: %w", err)
	}
	// Remove the pin of the BPF link first. If the process dies halfway, a later run recognises the directory
	// as a leftover because that pin is missing.
	slices.SortFunc(entries, func(a, b os.DirEntry) int {
		switch pinLink {
		case a.Name():
			return -1
		case b.Name():
			return 1
		}
		return 0
	})
	var errs []error
	for _, e := range entries {
		if slices.Contains(keep, e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		switch is, alive := classify(path); {
		case is == fullDir:
			errs = append(errs, clearDir(path))
		case is != foreign && !alive:
			errs = append(errs, removeFile(path))
		}
	}
	if len(keep) == 0 {
		errs = append(errs, removeEmpty(dir))
	}
	return errors.Join(errs...)
}

// removeEmpty removes a directory, if it is empty.
func removeEmpty(dir string) error {
	if err := removeFile(dir); err != nil && !errors.Is(err, unix.ENOTEMPTY) {
		return err
	}
	return nil
}

// clearPath removes a file that is at the path where a pin directory must be created. It returns ErrPinBusy
// instead if the file is the pin of an attached BPF link.
func clearPath(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil || info.IsDir() {
		// Nothing needs to be removed if the path is missing or is already a directory. Other errors of Lstat
		// are ignored, because the caller gets them again when it creates the directory.
		return nil
	}
	p, err := openPinned(dir)
	if err != nil {
		return err
	}
	if p != nil && p.ifindex != 0 {
		err = fmt.Errorf("%s is the pin of link %d of interface index %d: %w", dir, p.linkID, p.ifindex, ErrPinBusy)
	}
	if p != nil {
		p.link.Close()
	}
	if err != nil {
		return err
	}
	return removeFile(dir)
}

// holdsOurs reports whether there is something to clean up in dir. That is so if dir is empty, or if it
// contains a leftover file of picot that clearDir would remove.
func holdsOurs(dir string) bool {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch is, alive := classify(path); {
		case is == fullDir && holdsOurs(path), is != fullDir && is != foreign && !alive:
			return true
		}
	}
	return len(entries) == 0
}
