// SPDX-License-Identifier: Apache-2.0

package api

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// DeviceLocks records which pod attachment uses each existing device of the node, that is, each device that the
// plugin did not create. A lock is a symbolic link in Dir that has the device's name and points to the
// attachment's [ID]. The agent creates the lock. The CNI commands DEL and GC remove it, even without an
// agent, and so does a reboot. A missing lock tells the agent that the pod is gone, as a missing veth pair
// does for other pods.
type DeviceLocks struct{ Dir string }

// DeviceLocksIn returns the [DeviceLocks] that are stored in an agent's run directory. All builds of the agent and
// the plugin must agree on the name of the subdirectory.
func DeviceLocksIn(runDir string) DeviceLocks { return DeviceLocks{filepath.Join(runDir, "claims")} }

// Path returns the path of the symbolic link that records which attachment uses a device.
func (l DeviceLocks) Path(device string) string { return filepath.Join(l.Dir, device) }

// Take locks a device for the attachment with the given ID, unless the device is already locked. It
// returns the ID of the attachment that has the device afterwards.
func (l DeviceLocks) Take(device, id string) (holder string, err error) {
	err = os.MkdirAll(l.Dir, 0o700)
	if err == nil {
		err = os.Symlink(id, l.Path(device))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("lock device %s: %w", device, err)
	}
	return l.Holder(device)
}

// Holder returns the ID of the attachment that has locked a device, or "" if the device is free.
func (l DeviceLocks) Holder(device string) (string, error) {
	id, err := os.Readlink(l.Path(device))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read the lock of device %s: %w", device, err)
	}
	return id, nil
}

// Release unlocks devices. It calls the given function with the attachment ID of each lock, and
// unlocks the device if the function returns true.
func (l DeviceLocks) Release(which func(id string) bool) error {
	entries, err := os.ReadDir(l.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, e := range entries {
		if id, _ := l.Holder(e.Name()); id != "" && which(id) {
			if err := os.Remove(l.Path(e.Name())); !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("unlock devices: %w", err)
	}
	return nil
}
