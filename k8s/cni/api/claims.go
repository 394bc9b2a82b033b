// SPDX-License-Identifier: Apache-2.0

package api

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Claims records which pod attachment uses each existing device of the node, that is, each device that the
// plugin did not create. A claim is a symbolic link in Dir that has the device's name and points to the
// attachment's [ID]. The agent creates the claim. The CNI commands DEL and GC remove it, even without an
// agent, and so does a reboot. A missing claim tells the agent that the pod is gone, as a missing veth pair
// does for other pods.
type Claims struct{ Dir string }

// ClaimsIn returns the [Claims] that are stored in an agent's run directory. They record which pod attachment
// uses each existing device of the node.
func ClaimsIn(runDir string) Claims { return Claims{filepath.Join(runDir, "claims")} }

// Path returns the path of the symbolic link that records which attachment uses a device.
func (c Claims) Path(device string) string { return filepath.Join(c.Dir, device) }

// Take reserves a device for the attachment with the given ID, unless the device is already reserved. It
// returns the ID of the attachment that has the device afterwards.
func (c Claims) Take(device, id string) (holder string, err error) {
	err = os.MkdirAll(c.Dir, 0o700)
	if err == nil {
		err = os.Symlink(id, c.Path(device))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", fmt.Errorf("claim device %s: %w", device, err)
	}
	return c.Holder(device)
}

// Holder returns the ID of the attachment for which a device is reserved, or "" if the device is free.
func (c Claims) Holder(device string) (string, error) {
	id, err := os.Readlink(c.Path(device))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read the claim of device %s: %w", device, err)
	}
	return id, nil
}

// Release frees reserved devices. It calls the given function with the attachment ID of each reservation, and
// frees the device if the function returns true.
func (c Claims) Release(which func(id string) bool) error {
	entries, err := os.ReadDir(c.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, e := range entries {
		if id, _ := c.Holder(e.Name()); id != "" && which(id) {
			if err := os.Remove(c.Path(e.Name())); !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("release claimed devices: %w", err)
	}
	return nil
}
