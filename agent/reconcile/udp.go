// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// UDPUplinkName is the name under which the status and captures show the UDP transport among the uplinks.
const UDPUplinkName = "udp"

// udpLinger is how long the agent keeps receiving at a UDP port that it no longer wants, as after an upgrade
// that changed --udp-port or --transport. The other nodes send to that port until they have read the change.
const udpLinger = time.Minute

// udpTransport opens and closes the sockets of the UDP transport. When its answers change, Apply looks up the
// next hops of all nodes again.
type udpTransport struct {
	config  *Config
	tables  *tables
	sockets device.Sockets
	log     *slog.Logger
	// ipv4 and ipv6 are true while this node sends and receives packets of that address family.
	ipv4, ipv6 bool
	backoff    backoff
	closeAt    time.Time // the time at which to close the ports that are not wanted; zero if there are none
	guards     portGuards
}

// number returns the uplink number for the next hops of the UDP transport.
func (u *udpTransport) number() int { return len(u.config.Queues) }

// whyClosed returns the reason why this node does not use the UDP transport, or "" if its sockets are open.
func (u *udpTransport) whyClosed() string {
	switch {
	case u.ipv4 || u.ipv6:
		return ""
	case u.config.Transport == model.Native:
		return "this node runs with --transport native"
	case u.backoff.err != nil:
		return u.backoff.err.Error()
	}
	return "the UDP transport has no secret: see the Secret picot-udp in docs/operations.md"
}

// whyNot returns the reason why this node cannot send or receive UDP packets in the address family of a, or
// "" if it can.
func (u *udpTransport) whyNot(a netip.Addr) string {
	if why := u.whyClosed(); why != "" || a.Is4() || u.ipv6 {
		return why
	}
	return "this node's kernel has no IPv6"
}

// wanted reports whether the agent should receive at its UDP port. Without a secret it could accept no packet,
// so it does not open the port.
func (u *udpTransport) wanted() bool {
	return u.config.Transport != model.Native && u.tables.hasSecret()
}

// waiting reports whether the sockets are wanted but not open yet.
func (u *udpTransport) waiting() bool { return u.wanted() && u.current() == nil }

// current returns the sockets at the configured port, or nil if they are not open or not wanted.
func (u *udpTransport) current() *udp.Sockets {
	all := u.sockets.UDPSockets()
	if i := slices.IndexFunc(all, func(s *udp.Sockets) bool { return s.Port == u.config.UDPPort }); i >= 0 && u.wanted() {
		return all[i]
	}
	return nil
}

// open opens the configured port if it is wanted and no retry is pending.
func (u *udpTransport) open(now time.Time) {
	if !u.wanted() || u.current() != nil {
		u.backoff = backoff{}
		return
	}
	if now.Before(u.backoff.due) {
		return
	}
	port := u.config.UDPPort
	err := u.sockets.OpenUDP(port, u.config.Owner.Mark)
	switch {
	case err == nil:
		u.backoff = backoff{}
		u.log.Info("UDP transport opened", "port", port)
		return
	case errors.Is(err, udp.ErrPortInUse):
		err = fmt.Errorf("%w: stop that process (ss -ulpn sport = %d shows it), or choose another --udp-port", err, port)
	}
	err = fmt.Errorf("open UDP port %d: %w", port, err)
	if u.backoff.failed(now, err) {
		u.log.Error("the UDP transport is not available", "error", err)
	}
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

// syncUDP opens and closes the sockets of the UDP transport. It returns the time at which to call it again.
func (r *Reconciler) syncUDP(now time.Time) time.Time {
	u := r.udp
	before, hadIPv6 := u.whyClosed(), u.ipv6
	u.open(now)
	s := u.current()
	u.ipv4, u.ipv6 = s != nil, s != nil && s.IPv6
	u.closeUnwanted(now, s)
	if u.whyClosed() != before || u.ipv6 != hadIPv6 {
		r.ups.dirty, r.nodes.dirty = true, true
	}
	return Earliest(u.backoff.due, u.closeAt)
}

// udpStatus returns the state and the counters of the UDP transport, or nil if this node does not use it.
func (r *Reconciler) udpStatus() *status.Uplink {
	u := r.udp
	open := u.sockets.UDPSockets()
	if len(open) == 0 && u.backoff.err == nil {
		return nil
	}
	st := &status.Uplink{Device: UDPUplinkName, Up: u.ipv4, Error: u.whyClosed(), Traffic: traffic(r.engine.UplinkCounters(r.engine.UDPUplink()))}
	if st.Error == "" && u.guards.err != nil {
		st.Error = u.guards.err.Error()
	}
	for _, s := range open {
		dropped, _ := s.Drops() // the status omits a counter that cannot be read
		st.Socket.RingFull += dropped
		st.Queues = len(s.Receive)
	}
	return st
}
