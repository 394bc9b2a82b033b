// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/netdev"
	"picot.dev/picot/internal/usertext"
)

// This file checks the SR-IOV virtual functions under external ports. An untrusted function reports that it is
// promiscuous although it is not, so the port looks open but receives no frame for a member.

// VirtualFunction describes a device that is an SR-IOV virtual function.
type VirtualFunction struct {
	Device   string
	Physical string // the device of its physical function; empty if this node has none, as in a VM
	Number   int    // its number in the physical function
	// Settings is nil if the physical function does not report them.
	Settings *netlink.VfInfo
}

// readFunctions returns the virtual functions among the named devices and the devices under them.
func readFunctions(devices []string) ([]VirtualFunction, error) {
	if len(devices) == 0 {
		return nil, nil
	}
	all, err := netdev.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, fmt.Errorf("list devices: %w", err)
	}
	links := linkmon.List{}
	for _, l := range all {
		links[l.Attrs().Name] = linkmon.FromNetlink(l)
	}
	sysfs, release := netdev.Sysfs()
	defer release()
	functions := findFunctions(sysfs, links, devices)
	for i := range functions {
		functions[i].readSettings()
	}
	return functions, nil
}

func findFunctions(sysfs string, links linkmon.List, devices []string) (functions []VirtualFunction) {
	for _, name := range devices {
		top, exists := links.Lookup(name)
		if !exists {
			continue
		}
		for _, nic := range linkmon.Lowest(top, links.All()) {
			if f, ok := findFunction(sysfs, nic.Name); ok && !slices.Contains(functions, f) {
				functions = append(functions, f)
			}
		}
	}
	return functions
}

// findFunction reports whether a device is a virtual function. In sysfs, such a PCI device has the link physfn to its
// physical function, which has the link virtfnN back to it.
func findFunction(sysfs, device string) (VirtualFunction, bool) {
	f := VirtualFunction{Device: device}
	pci := filepath.Join(sysfs, "class/net", device, "device")
	physical := filepath.Join(pci, "physfn")
	siblings, err := os.ReadDir(physical)
	if err != nil {
		// A VM does not see the physical function, but these drivers serve only virtual ones.
		return f, slices.Contains([]string{"iavf", "ixgbevf", "igbvf"}, linkTarget(filepath.Join(pci, "driver")))
	}
	names, _ := os.ReadDir(filepath.Join(physical, "net")) // empty if the device is in another network namespace
	for _, s := range siblings {
		number, err := strconv.Atoi(strings.TrimPrefix(s.Name(), "virtfn"))
		if err == nil && len(names) > 0 && linkTarget(filepath.Join(physical, s.Name())) == linkTarget(pci) {
			f.Number = number
			// In switchdev mode, representors are listed too. Their usual names extend the physical function's.
			f.Physical = names[0].Name()
		}
	}
	return f, true
}

// linkTarget returns the last element of a symbolic link's target, or "." if there is no such link.
func linkTarget(path string) string {
	target, _ := os.Readlink(path)
	return filepath.Base(target)
}

// readSettings asks the physical function. This is picot's only request with RTEXT_FILTER_VF, which is slow.
func (f *VirtualFunction) readSettings() {
	if f.Physical == "" {
		return
	}
	physical, err := netlink.LinkByName(f.Physical)
	if err != nil {
		return // the finding says that the settings are unknown
	}
	for _, settings := range physical.Attrs().Vfs {
		if settings.ID == f.Number {
			f.Settings = &settings
		}
	}
}

func functionChecks(c *Config, f *Facts) (out []Check) {
	if f.FunctionsErr != nil {
		out = append(out, c.subject("device").skipped("SR-IOV functions", f.FunctionsErr))
	}
	for _, function := range f.Functions {
		out = append(out, function.check())
	}
	return out
}

func (f VirtualFunction) check() Check {
	const (
		cause   = "an external port uses this SR-IOV virtual function, which passes the members' frames only if it is trusted and does not check source MACs"
		command = "ip link set dev %s vf %v trust on spoofchk off"
	)
	a := subject{"device", finding.Device(f.Device)}
	remedy := fmt.Sprintf(command, usertext.Shell(f.Physical), f.Number)
	if f.Physical == "" {
		remedy = "on the host that has the physical function, run " + fmt.Sprintf(command, "PF", "NUMBER")
	}
	switch {
	// The kernel reports -1 for a setting that the driver does not support.
	case f.Settings == nil || f.Settings.Trust > 1:
		return a.note(finding.VirtualFunctionRestricted, remedy, "%s; doctor cannot read these settings", cause)
	case f.Settings.Trust == 0:
		return a.problem(finding.VirtualFunctionRestricted, remedy, "%s; it is not trusted", cause)
	case f.Settings.Spoofchk:
		return a.problem(finding.VirtualFunctionRestricted, remedy, "%s; it checks them", cause)
	}
	return a.ok("sr-iov", "virtual function %d of %s: trusted, without spoof checking", f.Number, f.Physical)
}
