// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
)

// portGuards is the state of the nftables tables that keep other processes and pods from reading the secret
// in the packets of the UDP transport (see package portguard).
type portGuards struct {
	ports   []uint16 // the ports that were guarded by the last check
	checked bool     // false if the tables must be compared with the kernel again
	written bool     // true once the tables were in the kernel, so that writing one again is a repair
	// sweepAt is the time from which the guards of an earlier agent's ports are removed. Until then the other
	// nodes may still send to those ports.
	sweepAt time.Time
	swept   bool
	err     error // the reason why a port is not guarded
}

// guard guards the configured port and all open ports, and removes the guards of other ports. It returns the
// time at which to call it again.
//
// A port is guarded even if it cannot be opened, because the process that has it must not read the secret. A
// kernel that cannot guard a port does not stop the UDP transport.
func (u *udpTransport) guard(now time.Time) (next time.Time) {
	g := &u.guards
	var ports []uint16
	if u.wanted() {
		ports = append(ports, u.config.UDPPort)
	}
	for _, s := range u.sockets.UDPSockets() {
		if !slices.Contains(ports, s.Port) {
			ports = append(ports, s.Port)
		}
	}
	if g.sweepAt.IsZero() {
		g.sweepAt = now.Add(udpLinger)
	}
	if !slices.Equal(ports, g.ports) {
		g.ports, g.checked, g.written, g.swept = ports, false, false, false
	}
	u.checkGuards()
	if now.Before(g.sweepAt) {
		return g.sweepAt
	}
	if !g.swept {
		// Keep the guard of the configured port while the secret is merely missing.
		ports = append(ports, u.config.UDPPort)
		if err := u.config.Devices.UnguardPortsExcept(ports); err != nil {
			u.log.Warn("cannot remove the guard of an old UDP port", "error", err)
		}
		g.swept = true
	}
	return time.Time{}
}

// checkGuards writes the tables that differ, if a check is due. It reports whether the findings may have changed.
func (u *udpTransport) checkGuards() bool {
	g, mark := &u.guards, u.config.Owner.Mark
	if g.checked {
		return false
	}
	var err error
	for _, s := range u.sockets.UDPSockets() {
		err = errors.Join(err, s.Mark(mark)) // an earlier agent may have opened the sockets with another --mark
	}
	for _, port := range g.ports {
		changed, failed := u.config.Devices.GuardPort(port, mark)
		if err = errors.Join(err, failed); g.written {
			u.repairs += device.LogRepairs(u.log, "", changed)
		}
	}
	if err != nil {
		err = fmt.Errorf("other processes and pods of this node can read the secret of the UDP transport: %w", err)
	}
	before := g.err
	g.checked, g.written, g.err = true, g.written || err == nil, err
	return before != nil || err != nil
}
