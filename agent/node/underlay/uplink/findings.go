// SPDX-License-Identifier: Apache-2.0

package uplink

import (
	"errors"
	"fmt"
	"slices"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
)

// Findings returns a finding while spec.uplink is ignored. The faults of the devices depend on the transport, which
// reports them.
func (f *Finder) Findings() finding.List {
	if f.overrideProblem == "" {
		return nil
	}
	self := model.Node{Name: f.config.NodeName}
	return finding.List{{
		Code: finding.UplinkSettingIgnored, Object: self.Ref(), Severity: finding.Problem,
		Cause: f.overrideProblem, Remedy: "correct it, or the Node's annotation picot.dev/uplink",
	}}
}

// Down returns the finding for an uplink that is set down or has no carrier.
func Down(l linkmon.Link) finding.Finding {
	if l.Admin {
		return finding.Finding{
			Code: finding.UplinkNoCarrier, Object: finding.Device(l.Name), Severity: finding.Problem,
			Cause: "the uplink has no carrier", Remedy: "check its cable and the port at its other end",
		}
	}
	return finding.Finding{
		Code: finding.UplinkDown, Object: finding.Device(l.Name), Severity: finding.Problem,
		Cause: "the uplink is set down", Remedy: "ip link set dev " + usertext.Shell(l.Name) + " up",
	}
}

// Missing returns the finding for an uplink that has no device.
func (f *Finder) Missing(d Device) finding.Finding {
	if d.Selector.IsSet() {
		return NoMatch(d.Name, f.settingName(), f.Describe(d, device.ErrNoMatch))
	}
	return finding.Finding{
		Code: finding.UplinkMissing, Object: finding.Node(f.config.NodeName), Severity: finding.Problem,
		Cause: "no device leads to the other nodes", Remedy: "add a route to them, or set --uplink",
	}
}

// NoMatch returns the finding for an entry of the named setting that matches no device.
func NoMatch(entry, setting string, err error) finding.Finding {
	return finding.Finding{
		Code: finding.UplinkMissing, Object: finding.Device(entry), Severity: finding.Problem,
		Cause: err.Error(), Remedy: "create it, or correct " + setting,
	}
}

// settingName returns the name of the setting that selects the uplinks, for messages.
func (f *Finder) settingName() string {
	if f.override != "" {
		return "spec.uplink"
	}
	return "--uplink"
}

// Describe adds the name of an uplink to an error, with the setting that selected the uplink.
func (f *Finder) Describe(d Device, err error) error {
	switch {
	case d.Selector.IsSet():
		return fmt.Errorf("%s %s: %w", f.settingName(), d.Selector, err)
	case d.Name != "":
		return fmt.Errorf("uplink %s: %w", d.Name, err)
	}
	return err
}

// KeepsAll reports whether this agent has all uplinks of the old agent.
func (f *Finder) KeepsAll(old *status.Status) bool {
	return !slices.ContainsFunc(old.Uplinks, func(u status.Uplink) bool { return !f.Has(u.Device) })
}

// CanReplace returns an error if an uplink that the old agent lacks is missing, is reserved for a port or fails the
// transport's check of a device. It also does so if this agent gives up an uplink while none of its own is up.
func (f *Finder) CanReplace(old *status.Status, check func(ifindex int) error) error {
	up := len(f.config.Uplinks) == 0
	for _, d := range f.All() {
		l, exists := f.Link(d)
		up = up || (l.Admin && l.Carrier)
		switch {
		case old.Uplink(d.Name) != nil:
		case !exists && d.Selector.IsSet():
			inUse := old.AllUplinks()[0].Device
			return f.Describe(d, fmt.Errorf("%w: correct the name; the running agent uses %s", device.ErrNoMatch, inUse))
		case exists:
			if err := f.checkNotAPort(old, d.Name); err != nil {
				return f.Describe(d, err)
			}
			if err := check(l.Index); err != nil {
				return f.Describe(d, err)
			}
		}
	}
	if !up && (len(old.Uplinks) == 0 || !f.KeepsAll(old)) {
		return fmt.Errorf("--uplink %v: no uplink is up: set one up, or give another", f.config.Uplinks)
	}
	return nil
}

// checkNotAPort returns an error if the old agent has a port on the named device that rules out an uplink. Only a
// card that a Network shares with the node can be both, and not with native SRv6.
func (f *Finder) checkNotAPort(old *status.Status, name string) error {
	i := slices.IndexFunc(old.Ports, func(p status.Port) bool { return p.Device == name })
	if i < 0 {
		return nil
	}
	network := old.Ports[i].Network
	if old.Ports[i].Endpoint != model.ExternalEndpoint(network).String() {
		return errors.New("the device is a workload's port: give the device that leads to the other nodes")
	}
	// The old agent's status has no field for a shared card, so read that setting from the Network.
	x := f.tables.State().Networks[network].External
	shared := x.SharedWithNode && x.VLAN == 0 && (x.Device == "" || x.Device == name)
	if shared && f.config.Transport != model.Native {
		return nil
	}
	return fmt.Errorf("the device is the external port of Network %s: give another device, or first change that Network's spec.external", network)
}
