// SPDX-License-Identifier: Apache-2.0

package udp

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/udp"
)

const (
	// oldPortOpenFor is how long the agent keeps receiving at a UDP port that it no longer wants, as after an upgrade
	// that changed --udp-port. The other nodes send to that port until they have read the change.
	oldPortOpenFor = time.Minute
	// newPortKnownAfter is the time that the other nodes get to read a changed UDP port from this node's SRv6Node.
	newPortKnownAfter = 10 * time.Second
)

// isOpen reports whether the node sends and receives by the UDP transport.
func (t *Transport) isOpen() bool { return t.ipv4 }

// carries reports whether this node can send and receive UDP packets in the address family of a.
func (t *Transport) carries(a netip.Addr) bool { return t.isOpen() && (a.Is4() || t.ipv6) }

// Opening reports whether the port is wanted but not open yet.
func (t *Transport) Opening() bool { return t.wanted && t.current() == nil }

// current returns the sockets at the configured port, or nil if they are not open or not wanted.
func (t *Transport) current() *udp.Sockets {
	for _, s := range t.sockets.UDPSockets() {
		if t.wanted && s.Port == t.config.UDPPort {
			return s
		}
	}
	return nil
}

// open opens the configured port if it is wanted and no retry is pending.
func (t *Transport) open(now time.Time) {
	port := t.config.UDPPort
	if t.Opening() && !now.Before(t.backoff.Due()) {
		if err := t.sockets.OpenUDP(port); err != nil {
			t.backoff.Failed(now, fmt.Errorf("open UDP port %d: %w", port, err))
		} else {
			t.config.Log.Info("UDP transport opened", "port", port)
		}
	}
	if !t.Opening() {
		t.backoff = manager.Backoff{}
	}
	s := t.current()
	t.ipv4 = s != nil
	t.ipv6 = s != nil && s.IPv6
}

// closeUnwanted closes the other ports, once they have been unwanted for oldPortOpenFor.
func (t *Transport) closeUnwanted(now time.Time) {
	keep := t.current()
	unwanted := slices.DeleteFunc(slices.Clone(t.sockets.UDPSockets()), func(s *udp.Sockets) bool { return s == keep })
	if len(unwanted) > 0 && t.closeAt.IsZero() {
		t.closeAt = now.Add(oldPortOpenFor)
	}
	if len(unwanted) > 0 && now.Before(t.closeAt) {
		return
	}
	t.closeAt = time.Time{}
	for _, s := range unwanted {
		if err := t.sockets.CloseUDP(s.Port); err != nil {
			t.config.Log.Error("cannot close a UDP port", "port", s.Port, "error", err)
		} else {
			t.config.Log.Info("UDP port closed", "port", s.Port)
		}
	}
}

// KnownAt returns the time from which the other nodes send to this agent's port. It is zero if no old port is open.
func (t *Transport) KnownAt() time.Time {
	if t.closeAt.IsZero() {
		return time.Time{}
	}
	return t.closeAt.Add(newPortKnownAfter - oldPortOpenFor)
}
