// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/node/conntrackfile"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file removes the BPF pins that an earlier agent left and that no endpoint needs, and releases their devices.
// The cleanup starts after all objects have been listed.
//
// The pins of devices that still exist are kept in two cases. While any object is rejected as invalid, that
// object may need them. During the period Config.SweepGrace, the list of endpoints may be out of date.

// Sweep removes the BPF pins and saved device settings that no port or uplink needs any more. Call it after
// the ports and uplinks have taken over the pins that they need.
func (m *Manager) Sweep(now time.Time) manager.Result {
	m.releaseFlows()
	pending := !m.sweepAt.IsZero()
	due := m.leftover || (pending && m.mayFreePins) || manager.Reached(now, m.sweepAt)
	if !m.listed || !due {
		return manager.Result{Next: m.sweepAt}
	}
	inGrace := now.Before(m.keepUntil)
	left, err := m.sweep(!m.source.Rejected && !inGrace)
	m.leftover = false
	m.sweepErr = err
	switch {
	case inGrace:
		m.sweepAt = manager.Earliest(now.Add(manager.LastRetry), m.keepUntil)
	case err != nil || left > 0:
		m.sweepAt = now.Add(manager.LastRetry)
	default:
		m.sweepAt = time.Time{}
	}
	return manager.Result{Next: m.sweepAt, Changed: true}
}

// SweepAgain makes the next Sweep look for unused pins, such as those of a former uplink.
func (m *Manager) SweepAgain() { m.leftover = true }

// sweep removes the pins that no endpoint or uplink needs, and restores the original settings of their
// devices. The argument "certain" is true if the desired state is known to be complete. Otherwise sweep skips
// devices that still exist. It returns the number of items that it skipped.
func (m *Manager) sweep(certain bool) (left int, err error) {
	pins, err := m.kernel.Pins(m.config.PinDir, m.pinsInUse()...)
	errs := []error{err, atomicfile.RemoveIncomplete(OriginalsIn(m.config.RunDir).Dir)}
	want := m.wanted()
	held := map[string]bool{}
	m.unadopted = map[string]bool{}
	_, self := m.tables.State().Nodes[m.config.NodeName]
	for _, pin := range pins {
		held[pin.Name] = true
		if m.wants(pin, want, self) {
			continue
		}
		if pin.Alive && !certain {
			left++
			continue
		}
		m.config.Alive()
		if err := m.kernel.RemovePin(pin); err != nil {
			errs = append(errs, fmt.Errorf("pin of %s: %w", pin.Name, err))
			continue
		}
		delete(held, pin.Name)
		m.log.Info("removed leftover pin", "device", pin.Name)
	}
	for _, name := range m.changedDevices() {
		_, wanted := want[name]
		a := m.attached[name]
		if wanted && (a == nil || !a.hasDriver()) {
			m.unadopted[name] = true
		}
		if wanted || held[name] || a != nil {
			continue
		}
		l, there := m.links.Lookup(name)
		if there && !certain {
			left++
			held[name] = true
			continue
		}
		if err := m.restoreDevice(name, l.Index, there); err != nil {
			errs = append(errs, fmt.Errorf("settings of %s: %w", name, err))
		}
	}
	errs = append(errs, conntrackfile.In(m.config.RunDir).Sweep(func(name string) bool {
		if a := m.attached[name]; a != nil {
			return !a.flows.clean
		}
		_, wanted := want[name]
		_, there := m.links.Lookup(name)
		return there && (wanted || held[name])
	}))
	return left, errors.Join(errs...)
}

// pinsInUse returns the names of the ports that have their XDP program. While many pods start or end, sweep may run for
// each of them, so it must not open the pins of all the others.
func (m *Manager) pinsInUse() (names []string) {
	for name, a := range m.attached {
		if a.program != nil {
			names = append(names, name)
		}
	}
	return names
}

func (m *Manager) wants(pin xdp.Pin, want map[string]model.Endpoint, self bool) bool {
	if pin.Kind == xdp.Uplink {
		return self && m.tables.IsUplink(pin.Name)
	}
	if a := m.attached[pin.Name]; a != nil {
		return !a.packet
	}
	_, wanted := want[pin.Name]
	return wanted
}

// changedDevices returns the names of the devices that have recorded settings, or are members of picot's bridges.
func (m *Manager) changedDevices() []string {
	names := slices.AppendSeq(OriginalsIn(m.config.RunDir).Names(), maps.Keys(device.Members(m.links.All())))
	slices.Sort(names)
	return slices.Compact(names)
}
