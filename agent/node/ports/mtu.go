// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"fmt"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/linkmon"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
)

// This file gives a representor the MTU of its Network. A card's driver creates a representor with its default MTU,
// at each boot and whenever the host creates its functions, so a value that was set by hand would not last.

// mtuRefusal is an MTU that a representor has refused, with the kernel's error.
type mtuRefusal struct {
	mtu int
	err error
}

// followMTU gives a port's device the MTU of its Network if it is a representor, and returns the device's MTU.
// After a refusal the port works with the MTU that it has, and tries again at its next check.
func (m *Manager) followMTU(a *port, e model.Endpoint, l linkmon.Link) int {
	want := m.tables.State().Networks[e.Network].MTU
	if !device.IsRepresentor(l) || want == 0 || want == l.MTU {
		a.refusal = mtuRefusal{}
		return l.MTU
	}
	if a.refusal.mtu == want && !a.needsCheck {
		return l.MTU
	}
	a.refusal = mtuRefusal{}
	// A device that has no driver yet may belong to another program.
	if !a.hasDriver() && m.kernel.RequireNoProgram(l.Index) != nil {
		return l.MTU
	}
	if err := m.kernel.SetMTU(l.Index, want); err != nil {
		a.refusal = mtuRefusal{want, err}
		return l.MTU
	}
	return want
}

// refusedMTU returns the cause and the remedy for a representor that has refused the MTU of its Network.
func (a *port) refusedMTU() (cause, remedy string) {
	cause = fmt.Sprintf("port %s keeps the MTU %d, because it refuses that of its Network: %s", a.link.Name, a.link.MTU, oneLine(a.refusal.err))
	remedy = "give the Network a spec.mtu between the minmtu and maxmtu of ip -d link show dev " + usertext.Shell(a.link.Name)
	if !a.packet {
		remedy += ", or spec.portDriver AFPacket, because many cards allow XDP only with a low MTU"
	}
	return cause, remedy
}
