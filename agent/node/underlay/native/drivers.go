// SPDX-License-Identifier: Apache-2.0

package native

import (
	"errors"
	"fmt"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/xsk/xdp"
)

// This file keeps an uplink's driver from losing frames in zero-copy mode, and from resetting its link repeatedly.

// wantsZeroCopy reports whether the sockets of an attached uplink should use zero-copy mode at the given MTU.
func (t *Transport) wantsZeroCopy(x *attachment, mtu int) bool {
	return t.config.ZeroCopy && mtu <= device.ZeroCopyMTU(x.driver)
}

// hasWrongMode reports whether an uplink, whose MTU is now mtu, needs sockets in the other mode. The sockets may be
// those of an earlier agent.
func (t *Transport) hasWrongMode(x *attachment, mtu int) bool {
	if t.wantsZeroCopy(x, mtu) {
		return !t.wantsZeroCopy(x, x.link.MTU)
	}
	return t.config.ZeroCopy && t.sockets.UplinkZeroCopy(x.Number)
}

// copyModeNote returns the reason why an uplink does not follow the setting ZeroCopy.
func (t *Transport) copyModeNote(x *attachment) (_ finding.Finding, found bool) {
	if x.program == nil || !t.config.ZeroCopy || t.wantsZeroCopy(x, x.link.MTU) {
		return finding.Finding{}, false
	}
	return finding.Finding{
		Code: finding.UplinkUsesCopyMode, Object: finding.Device(x.Name), Severity: finding.Note,
		Cause: fmt.Sprintf("the uplink uses copy mode, because its MTU is %d, and in zero-copy mode the driver %s can lose frames above an MTU of %d",
			x.link.MTU, x.driver, device.ZeroCopyMTU(x.driver)),
		Remedy: "no frame is lost; for zero-copy mode, see docs/reference/requirements.md#zero-copy",
	}, true
}

// linkSettings are the settings of a device by which its driver accepts or refuses an XDP program.
type linkSettings struct{ mtu, rxQueues, txQueues int }

// reset is a refusal of the XDP program for which the driver took the link down.
type reset struct {
	settings linkSettings
	err      error
}

// attachProgram is [device.AttachProgram], but repeats no attempt that has reset the link until the device's settings
// change. The node would otherwise lose its link at every retry.
func (t *Transport) attachProgram(l linkmon.Link, o xdp.AttachOptions) (device.Program, error) {
	settings := linkSettings{mtu: l.MTU}
	var err error
	settings.rxQueues, settings.txQueues, err = t.config.Devices.UplinkQueues(l.Index)
	if err != nil {
		return nil, err
	}
	if last, found := t.resets[l.Index]; found && last.settings == settings {
		return nil, last.err
	}
	delete(t.resets, l.Index)
	program, err := device.AttachProgram(t.config.Devices, o)
	if errors.Is(err, xdp.ErrLinkReset) {
		// The attempt itself may have changed the queues.
		if rx, tx, err := t.config.Devices.UplinkQueues(l.Index); err == nil {
			settings.rxQueues, settings.txQueues = rx, tx
		}
		t.resets[l.Index] = reset{settings, err}
	}
	return program, err
}
