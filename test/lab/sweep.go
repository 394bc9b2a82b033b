// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
)

const (
	prefix   = "picot-lab"
	keptFile = "kept"
)

// Leftover lists the resources that one lab still has on the machine.
type Leftover struct {
	Tag    string
	Netns  []string // the names of the lab's network namespaces
	Mounts []string // the mount points of the lab's bpffs
	Dirs   []string // the lab's directories: those that hold a bpffs mount, and those in os.TempDir
	Kept   bool     // true if Lab.Keep was called for the lab
}

// Found returns the labs whose process has exited, including labs that were kept on purpose.
func Found() ([]Leftover, error) { return found(netns.Exited) }

func found(want func(pid int) bool) ([]Leftover, error) {
	byTag := map[string]*Leftover{}
	var order []string
	get := func(tag string) *Leftover {
		if byTag[tag] == nil {
			byTag[tag] = &Leftover{Tag: tag}
			order = append(order, tag)
		}
		return byTag[tag]
	}
	names, err := netns.Names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if tag, pid := tagOf(name); pid > 0 && want(pid) {
			l := get(tag)
			l.Netns = append(l.Netns, name)
		}
	}
	mounts, err := netns.BPFMounts()
	if err != nil {
		return nil, err
	}
	for _, m := range mounts {
		if tag, pid := tagOf(m.Source); pid > 0 && want(pid) {
			l := get(tag)
			l.Mounts = append(l.Mounts, m.Dir)
			l.Dirs = append(l.Dirs, filepath.Dir(m.Dir))
		}
	}
	temp, err := filepath.Glob(filepath.Join(os.TempDir(), prefix+"-*"))
	if err != nil {
		return nil, err
	}
	for _, dir := range temp {
		tag, pid := tagOf(filepath.Base(dir))
		if pid == 0 || !want(pid) {
			continue
		}
		if l := get(tag); !slices.Contains(l.Dirs, dir) {
			l.Dirs = append(l.Dirs, dir)
		}
	}
	var all []Leftover
	for _, tag := range order {
		l := *byTag[tag]
		l.Kept = slices.ContainsFunc(l.Dirs, func(dir string) bool {
			_, err := os.Stat(filepath.Join(dir, keptFile))
			return err == nil
		})
		all = append(all, l)
	}
	return all, nil
}

// tagOf returns the tag picot-lab-PID-N with which a name begins, and the process ID in the tag. The process
// ID is 0 if the name has no tag.
func tagOf(name string) (tag string, pid int) {
	pid = netns.Owner(prefix, name)
	if pid <= 0 {
		return "", 0
	}
	owner := fmt.Sprintf("%s-%d-", prefix, pid)
	number, _, _ := strings.Cut(strings.TrimPrefix(name, owner), "-")
	if _, err := strconv.Atoi(number); err != nil {
		return "", 0
	}
	return owner + number, pid
}

// sweep removes all labs whose process has exited, unless they were kept on purpose.
func sweep(ctx context.Context) error {
	all, err := Found()
	for _, l := range all {
		if !l.Kept {
			err = errors.Join(err, l.Remove(ctx))
		}
	}
	return err
}

// Remove removes the lab's processes, namespaces, mounts and directories. It is safe while another process
// removes the same lab.
func (l Leftover) Remove(ctx context.Context) error {
	errs := []error{netns.Destroy(ctx, l.Netns...)}
	for _, m := range l.Mounts {
		if err := unix.Unmount(m, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT) {
			return errors.Join(append(errs, fmt.Errorf("unmount %s: %w", m, err))...)
		}
	}
	for _, dir := range l.Dirs {
		if filepath.Base(dir) == l.Tag { // any other directory is not the lab's
			errs = append(errs, os.RemoveAll(dir))
		}
	}
	return errors.Join(errs...)
}
