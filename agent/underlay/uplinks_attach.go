// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"slices"
	"strings"
	"time"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/manager"
	"picot.dev/picot/internal/model"
)

// This file decides when the XDP program is attached to an uplink: while the node is set to native SRv6, and for
// nativeLinger afterwards.

// udpGrace is how long the sockets of the UDP transport may be closed before the agent acts on it. Another
// process may have the port for a moment.
const udpGrace = 15 * time.Second

// peerSummary describes the other nodes that are not dead.
type peerSummary struct {
	sample []model.Node // the first sampleSize nodes, by name
	udp    bool         // true if at least one node receives UDP
}

func summarize(nodes map[string]model.Node, self string) (s peerSummary) {
	for name, n := range nodes {
		if name == self || n.Dead {
			continue
		}
		s.udp = s.udp || receivesUDP(&n)
		if i, _ := slices.BinarySearchFunc(s.sample, name, func(n model.Node, name string) int { return strings.Compare(n.Name, name) }); i < sampleSize {
			s.sample = slices.Insert(s.sample[:min(len(s.sample), sampleSize-1)], i, n)
		}
	}
	return s
}

// receivesUDP reports whether a node has an address for the UDP transport.
func receivesUDP(n *model.Node) bool {
	if n.Receives != nil {
		return len(n.Receives.UDP) > 0
	}
	return len(n.Addresses) > 0
}

// watchUDP records whether the agent still waits for the UDP port to open. It returns the time at which udpGrace
// ends, or zero. That period begins when this node has an SRv6Node, and only if the agent publishes a status.
func (u *uplinks) watchUDP(now time.Time, self *model.Node) time.Time {
	mayOpen := !u.udp.isOpen() && self != nil && u.config.Learns
	if !mayOpen {
		u.udpDeadline = time.Time{}
	} else if u.udpDeadline.IsZero() {
		u.udpDeadline = now.Add(udpGrace)
	}
	if u.udpExpected = now.Before(u.udpDeadline); !u.udpExpected {
		return time.Time{}
	}
	return u.udpDeadline
}

// udpServes reports whether the node works without an attached uplink. This node and at least one other node, if
// there is one, must have addresses for the UDP transport.
func (u *uplinks) udpServes(self *model.Node) bool {
	p := &u.survey.peers
	return (u.udp.isOpen() || u.udpExpected) && len(self.Addresses) > 0 && (p.udp || len(p.sample) == 0)
}

// committed reports whether a node that is set to native SRv6 must use it even if its uplinks fail: it has
// received native SRv6 before, or UDP cannot serve it.
func (u *uplinks) committed(self *model.Node) bool {
	if !u.udpServes(self) {
		return true
	}
	if self.Receives != nil {
		return self.Receives.Native
	}
	return slices.ContainsFunc(u.names(), u.wasPinned)
}

// anyAttached reports whether the node accepts native packets on at least one uplink.
func (u *uplinks) anyAttached() bool {
	return slices.ContainsFunc(u.all, func(x *uplink) bool { return x.program != nil })
}

// receivesNative reports whether an attached uplink has the IPv6 address that other nodes need as a next hop.
func (u *uplinks) receivesNative() bool {
	return slices.ContainsFunc(u.all, func(x *uplink) bool { return x.program != nil && u.survey.hasIPv6(x.link) })
}

// leavesNative updates u.leaveAt, and reports whether the uplinks must be detached now. The wait begins when the
// node's SRv6Node no longer tells the other nodes to send natively.
func (u *uplinks) leavesNative(now time.Time, self *model.Node) bool {
	published := self != nil && self.Receives != nil && self.Receives.Native && u.config.Learns
	if self == nil || u.setting() == model.Native || published || !u.anyAttached() {
		u.leaveAt = time.Time{}
	} else if u.leaveAt.IsZero() {
		u.leaveAt = now.Add(nativeLinger)
	}
	return manager.Reached(now, u.leaveAt)
}

// tryAttach attaches an uplink unless it is waiting for a retry or has no reason to attach. It records why
// the uplink is not attached.
func (u *uplinks) tryAttach(now time.Time, x *uplink, l linkmon.Link, there bool, self *model.Node) {
	if x.unused || now.Before(x.backoff.Due()) {
		return
	}
	var err error
	switch native := u.setting() == model.Native; {
	case u.refused:
		x.idle, err = "this node's locator is refused", u.removePin(x)
	case self == nil:
		x.idle = "this node has no SRv6Node"
	case !there && (native || x.selector.IsSet()):
		err = device.ErrNoMatch
	case native:
		x.idle, err = "", u.attach(x, l, self)
	default:
		x.idle = "this node is set to udp"
		if x.hadProgram || u.wasPinned(x.name) {
			err = u.removePin(x)
		}
	}
	if err != nil {
		u.fail(now, x, err)
		return
	}
	x.backoff = manager.Backoff{}
}
