// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/agent/portguard"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// UDPUplinkName is the name under which the status and captures show the UDP transport among the uplinks.
const UDPUplinkName = "udp"

// udpLinger is how long the agent keeps receiving at a UDP port that it no longer wants, as after an upgrade
// that changed --udp-port. The other nodes send to that port until they have read the change.
const udpLinger = time.Minute

// udpTransport opens and closes the sockets of the UDP transport. When its answers change, Apply looks up the
// next hops of all nodes again.
type udpTransport struct {
	*inputs
	sockets device.Sockets
	// wanted is false only with manifests, until this node's SRv6Node has had an address.
	wanted bool
	// ipv4 and ipv6 are true while this node sends and receives packets of that address family.
	ipv4, ipv6 bool
	backoff    manager.Backoff
	closeAt    time.Time // the time at which to close the ports that are not wanted; zero if there are none
	guards     portGuards
}

// number returns the uplink number for the next hops of the UDP transport.
func (u *udpTransport) number() int { return len(u.config.Queues) }

// isOpen reports whether the node sends and receives by the UDP transport.
func (u *udpTransport) isOpen() bool { return u.ipv4 }

// carries reports whether this node can send and receive UDP packets in the address family of a.
func (u *udpTransport) carries(a netip.Addr) bool { return u.isOpen() && (a.Is4() || u.ipv6) }

// onSelf records a change of this node's SRv6Node, which may be nil. It reports whether the port is newly wanted.
func (u *udpTransport) onSelf(self *model.Node) bool {
	if u.wanted || self == nil || len(self.Addresses) == 0 {
		return false
	}
	u.wanted = true
	return true
}

// UsesUDP reports whether the node has the UDP transport.
func (m *Manager) UsesUDP() bool { return m.udp.wanted }

// waiting reports whether the sockets are wanted but not open yet.
func (u *udpTransport) waiting() bool { return u.wanted && u.current() == nil }

// current returns the sockets at the configured port, or nil if they are not open or not wanted.
func (u *udpTransport) current() *udp.Sockets {
	all := u.sockets.UDPSockets()
	if i := slices.IndexFunc(all, func(s *udp.Sockets) bool { return s.Port == u.config.UDPPort }); i >= 0 && u.wanted {
		return all[i]
	}
	return nil
}

// open opens the configured port if it is wanted and no retry is pending.
func (u *udpTransport) open(now time.Time) {
	if !u.wanted || u.current() != nil {
		u.backoff = manager.Backoff{}
		return
	}
	if now.Before(u.backoff.Due()) {
		return
	}
	port := u.config.UDPPort
	if err := u.sockets.OpenUDP(port); err != nil {
		u.backoff.Failed(now, fmt.Errorf("open UDP port %d: %w", port, err))
		return
	}
	u.backoff = manager.Backoff{}
	u.log.Info("UDP transport opened", "port", port)
}

// closeUnwanted closes the sockets other than keep, once they have been unwanted for udpLinger.
func (u *udpTransport) closeUnwanted(now time.Time, keep *udp.Sockets) {
	unwanted := slices.DeleteFunc(slices.Clone(u.sockets.UDPSockets()), func(s *udp.Sockets) bool { return s == keep })
	if len(unwanted) > 0 && u.closeAt.IsZero() {
		u.closeAt = now.Add(udpLinger)
	}
	if len(unwanted) > 0 && now.Before(u.closeAt) {
		return
	}
	u.closeAt = time.Time{}
	for _, s := range unwanted {
		if err := u.sockets.CloseUDP(s.Port); err != nil {
			u.log.Error("cannot close a UDP port", "port", s.Port, "error", err)
		} else {
			u.log.Info("UDP port closed", "port", s.Port)
		}
	}
}

// sync opens and closes the sockets. It returns the time at which to call it again, and whether the address
// families that the node can use have changed.
func (u *udpTransport) sync(now time.Time) (next time.Time, changed bool) {
	hadIPv4, hadIPv6 := u.ipv4, u.ipv6
	u.open(now)
	s := u.current()
	u.ipv4, u.ipv6 = s != nil, s != nil && s.IPv6
	u.closeUnwanted(now, s)
	return manager.Earliest(u.backoff.Due(), u.closeAt), u.ipv4 != hadIPv4 || u.ipv6 != hadIPv6
}

// PortUnavailable returns the finding for an error that keeps a node from opening its UDP port.
func PortUnavailable(node string, port uint16, err error) finding.Finding {
	remedy := "run picot doctor on the node to check the agent's rights and limits"
	if errors.Is(err, udp.ErrPortInUse) {
		remedy = fmt.Sprintf("stop that process (ss -ulpn sport = %d shows it), or choose another --udp-port", port)
	}
	return finding.Finding{Code: finding.UDPPortUnavailable, Object: finding.Node(node), Severity: finding.Problem, Cause: err.Error(), Remedy: remedy}
}

// findings returns the faults of the UDP port. A port that cannot be opened has the given severity.
func (u *udpTransport) findings(closed finding.Severity) (list finding.List) {
	self := finding.Node(u.config.NodeName)
	if err := u.backoff.Err(); err != nil {
		f := PortUnavailable(u.config.NodeName, u.config.UDPPort, err)
		f.Severity = closed
		list = append(list, f)
	}
	if err := u.guards.Err(); err != nil {
		list = append(list, finding.Finding{
			Code: finding.UDPPortUnguarded, Object: self, Severity: finding.Problem,
			Cause: err.Error(), Remedy: "modprobe -a " + portguard.Modules,
		})
	}
	return list
}
