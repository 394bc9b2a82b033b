// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/xsk/xdp"
)

// Originals stores the settings that devices had before they became ports, in one file per device in the run
// directory. A later agent or a cleanup uses the files to restore the settings.
type Originals struct{ Dir string }

// record is the content of the file that holds one device's original settings.
type record struct {
	// Boot is the kernel's boot ID when the settings were saved. It is needed because a device index
	// identifies a device only until the next reboot.
	Boot     string
	IfIndex  int
	Settings device.Settings
}

// OriginalsIn returns the store of original device settings in the given run directory.
func OriginalsIn(runDir string) Originals { return Originals{filepath.Join(runDir, "devices")} }

func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if routes.IsTransient(err) {
		return "", fmt.Errorf("read the boot ID: %w", err)
	}
	// Ignore a lasting error. The boot ID is then empty after every boot, so the agent also accepts device
	// settings that it saved before a reboot.
	return strings.TrimSpace(string(id)), nil
}

// path returns the file that holds a device's record. The name is escaped like the name of a pin, because a
// leading dot is reserved for temporary files.
func (b Originals) path(name string) string { return filepath.Join(b.Dir, xdp.DirName(name)) }

// load returns the recorded settings of a device. ok is false if there is no record for this device index and
// boot.
func (b Originals) load(name string, ifindex int) (s device.Settings, ok bool, err error) {
	text, err := os.ReadFile(b.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return s, false, nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	if err != nil {
		return s, false, fmt.Errorf("read its recorded settings: %w", err)
	}
	boot, err := bootID()
	return r.Settings, r.IfIndex == ifindex && r.Boot == boot, err
}

// save records the current settings of a device unless a record exists. fresh reports whether it wrote a new
// record.
func (b Originals) save(k device.Kernel, name string, ifindex int) (fresh bool, err error) {
	// Keep a record that cannot be read for the moment, because the device may already have a port's settings.
	if _, ok, err := b.load(name, ifindex); ok || routes.IsTransient(err) {
		return false, err
	}
	s, err := k.Settings(ifindex)
	if err != nil {
		return false, err
	}
	boot, err := bootID()
	if err != nil {
		return false, err
	}
	text, err := json.Marshal(record{Boot: boot, IfIndex: ifindex, Settings: s})
	if err == nil {
		err = os.MkdirAll(b.Dir, 0o700)
	}
	if err == nil {
		err = atomicfile.Write(b.path(name), text, atomicfile.Options{})
	}
	if err != nil {
		return false, fmt.Errorf("record its settings: %w: make the run directory writable", err)
	}
	return true, nil
}

// Forget deletes the recorded settings of a device without restoring them.
func (b Originals) Forget(name string) error {
	if err := os.Remove(b.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove its recorded settings: %w", err)
	}
	return nil
}

// Restore releases a device that is no longer a port, applies its recorded settings, if any, and deletes the
// record. The device stays down.
func (b Originals) Restore(k device.Kernel, name string, ifindex int) error {
	s, ok, err := b.load(name, ifindex)
	if err != nil {
		return err
	}
	if err := ignoreNoDevice(k.Release(ifindex)); err != nil {
		return err
	}
	if ok {
		if err := ignoreNoDevice(k.Restore(ifindex, s)); err != nil {
			return err
		}
	}
	return b.Forget(name)
}

// Names returns the names of all devices whose settings are recorded.
func (b Originals) Names() []string {
	entries, _ := os.ReadDir(b.Dir) // if the directory is missing, no device has saved settings
	var names []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			names = append(names, xdp.PinName(e.Name()))
		}
	}
	return names
}
