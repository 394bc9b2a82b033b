// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"slices"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/portguard"
)

// portGuards is the state of the nftables tables that keep the node's NAT from diverting the packets of the UDP
// transport (see package portguard).
type portGuards struct {
	portguard.Keeper
	// sweepAt is the time from which the guards of an earlier agent's ports are removed. Until then the other
	// nodes may still send to those ports.
	sweepAt time.Time
	swept   bool
}

// guard guards the configured port and all open ports, and removes the guards of other ports. It returns the
// time at which to call it again.
//
// A kernel that cannot guard a port does not stop the UDP transport.
func (t *Transport) guard(now time.Time) (next time.Time) {
	g := &t.guards
	var ports []uint16
	if t.wanted {
		ports = append(ports, t.config.UDPPort)
	}
	for _, s := range t.sockets.UDPSockets() {
		if !slices.Contains(ports, s.Port) {
			ports = append(ports, s.Port)
		}
	}
	if g.sweepAt.IsZero() {
		g.sweepAt = now.Add(oldPortOpenFor)
	}
	if g.SetPorts(ports) {
		g.swept = false
	}
	if g.Due() {
		repaired := g.Check(t.config.Devices.GuardPort)
		t.repairs += device.LogRepairs(t.config.Log, "", repaired)
	}
	if now.Before(g.sweepAt) {
		return g.sweepAt
	}
	if !g.swept {
		// Keep the guard of the configured port while the SRv6Node is merely missing.
		ports = append(ports, t.config.UDPPort)
		if err := t.config.Devices.UnguardPortsExcept(ports); err != nil {
			t.config.Log.Warn("cannot remove the guard of an old UDP port", "error", err)
		}
		g.swept = true
	}
	return time.Time{}
}
