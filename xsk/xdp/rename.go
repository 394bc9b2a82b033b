// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// MoveHere moves to pinDir, from the other directories alongside it, the pins of
// devices of the calling thread's network namespace: those of an agent that had
// another node name. A renamed node's ports stay closed, and its new agent takes
// their programs over. A pin is of this namespace if the device with its index here
// runs its program. A directory that a living agent has locked, of which another
// namespace's is one, stays as it is, and one that has no such pin. Pins of devices
// that are gone move with the others; nothing replaces what pinDir has. The caller
// has locked pinDir. It returns the directories pins were moved from.
func MoveHere(pinDir string) (from []string, err error) {
	entries, err := os.ReadDir(filepath.Dir(pinDir))
	if err != nil {
		return nil, fmt.Errorf("list the nodes' pins: %w", err)
	}
	var errs []error
	for _, e := range entries {
		dir := filepath.Join(filepath.Dir(pinDir), e.Name())
		if !e.IsDir() || dir == pinDir {
			continue
		}
		moved, err := moveFrom(dir, pinDir)
		errs = append(errs, err)
		if moved {
			from = append(from, dir)
		}
	}
	return from, errors.Join(errs...)
}

func moveFrom(dir, pinDir string) (moved bool, err error) {
	d, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("pins of another node name: %w", err)
	}
	defer d.Close()
	if unix.Flock(int(d.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return false, nil // an agent has it
	}
	pins, err := List(dir)
	here := false
	for _, p := range pins {
		here = here || p.here()
	}
	if !here {
		return false, nil // an error, too, is of what is not ours
	}
	errs := []error{err}
	for _, p := range pins {
		to := filepath.Join(pinDir, filepath.Base(p.dir))
		if p.Legacy || p.Alive && !p.here() {
			continue
		}
		if _, err := os.Lstat(to); err == nil {
			continue
		}
		if err := os.Rename(p.dir, to); err != nil {
			errs = append(errs, fmt.Errorf("take over the pin of %s from another node name: %w", p.Name, err))
			continue
		}
		moved = true
	}
	return moved, errors.Join(append(errs, removeEmpty(dir))...)
}

// here reports whether the device is one of the calling thread's network namespace.
func (p Pin) here() bool {
	if !p.Alive {
		return false
	}
	d, err := queryDevice(p.IfIndex)
	return err == nil && d.runs(ebpf.ProgramID(p.ProgramID))
}
