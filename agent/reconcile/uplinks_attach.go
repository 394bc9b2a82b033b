// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file decides whether to attach the XDP program to an uplink, and whether a failure is a fault.
// Attaching resets many cards, so with --transport auto the agent attaches only if there is a reason:
//
//   - the user has selected the device, or an earlier agent has attached to it;
//   - the UDP transport cannot serve this node;
//   - the device is suitable, and native SRv6 could reach another node, or this node has a spec.via.
//
// An attached uplink stays attached when the reason goes away.

// udpGrace is how long the sockets of the UDP transport may be closed before the agent acts on it. They are
// closed for a moment in a new cluster, until an agent has created the secret.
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

// watchUDP records whether the sockets of the UDP transport are open. It returns the time at which udpGrace
// ends, or zero. That period begins only when this node has an SRv6Node, because until then no agent may have
// been elected to create the secret.
func (u *uplinks) watchUDP(now time.Time, self *model.Node) time.Time {
	open := u.udp.whyClosed() == ""
	// With manifests, no agent creates a missing secret, so waiting is pointless.
	mayOpen := !open && self != nil && u.config.Transport != model.Native && u.config.Learns
	if !mayOpen {
		u.udpDeadline = time.Time{}
	} else if u.udpDeadline.IsZero() {
		u.udpDeadline = now.Add(udpGrace)
	}
	expected := now.Before(u.udpDeadline)
	u.dirty = u.dirty || open != u.udpOpen || expected != u.udpExpected
	u.udpOpen, u.udpExpected = open, expected
	if !expected {
		return time.Time{}
	}
	return u.udpDeadline
}

// udpCanServe reports whether this node and at least one other node, if there is one, have addresses for the
// UDP transport.
func (u *uplinks) udpCanServe(self *model.Node) bool {
	p := &u.survey.peers
	return u.config.Transport != model.Native && len(self.Addresses) > 0 && (p.udp || len(p.sample) == 0)
}

// udpServes reports whether the node works without an attached uplink.
func (u *uplinks) udpServes(self *model.Node) bool {
	return (u.udpOpen || u.udpExpected) && u.udpCanServe(self)
}

// tryAttach attaches an uplink unless it is waiting for a retry or has no reason to attach. It records why
// the uplink is not attached.
func (u *uplinks) tryAttach(now time.Time, x *uplink, l linkmon.Link, there bool, self *model.Node) {
	if x.unused || now.Before(x.backoff.due) {
		return
	}
	// A node that is alone and has no uplink setting needs neither an uplink nor an SRv6Node.
	needless := !x.selector.IsSet() && len(u.survey.peers.sample) == 0 && u.config.Transport != model.Native
	var err error
	switch {
	case u.refusal != "":
		err = errors.Join(errors.New(u.refusal), u.removePin(x))
	case self == nil && u.config.LocatorPool != "":
		err = fmt.Errorf("SRv6Node %s does not exist yet: wait for the elected agent to create it, or read its log", u.config.NodeName)
	case self == nil && needless:
		u.leaveIdle(x, "this node has no SRv6Node")
	case self == nil:
		err = fmt.Errorf("SRv6Node %s does not exist: add it with this node's locator", u.config.NodeName)
	case !there && x.selector.IsSet():
		err = fmt.Errorf("%w: create it, or correct %s", device.ErrNoMatch, u.settingName())
	case !there && (needless || u.udpServes(self)):
		u.leaveIdle(x, "no device leads to the other nodes")
	case !there:
		err = errors.New("no device leads to the other nodes: add a route to them, or set --uplink")
	case u.config.Transport == model.UDP:
		u.leaveIdle(x, "this node runs with --transport udp")
		if u.wasPinned(x.name) {
			err = u.removePin(x)
		}
	default:
		err = u.attachIfUseful(now, x, l, self, needless)
	}
	if err != nil {
		u.fail(now, x, err)
	}
}

// attachIfUseful attaches an uplink if there is a reason. It returns an error only if the failure is a fault,
// because the UDP transport cannot serve the node instead.
func (u *uplinks) attachIfUseful(now time.Time, x *uplink, l linkmon.Link, self *model.Node, needless bool) error {
	optional := needless || u.udpServes(self)
	if optional && x.failedOn == attemptOn(l) {
		return nil
	}
	if optional && !x.selector.IsSet() && !x.hadProgram && !u.wasPinned(x.name) {
		if why := u.whyUseless(x, l, self); why != "" {
			u.leaveIdle(x, why)
			return nil
		}
	}
	err := u.attach(x, l, self)
	// The kernel frees the queues of an earlier agent's sockets with a delay, so EBUSY is temporary.
	// So is a lack of file descriptors.
	busy := errors.Is(err, unix.EBUSY) || outOfFiles(err)
	x.unfit, x.failedOn = err != nil && !busy, attempt{}
	switch {
	case err == nil:
		x.idle, x.backoff = "", backoff{}
	case !optional:
		return err
	case busy || errors.Is(err, routes.ErrUplink) || errors.Is(err, xdp.ErrForeignProgram):
		// These attempts fail before they reach the driver, so repeating them does not reset the card.
		retries := x.backoff
		u.leaveIdle(x, err.Error())
		x.backoff = retries
		x.backoff.failed(now, nil)
	default:
		u.leaveIdle(x, err.Error())
		x.failedOn = attemptOn(l)
	}
	return nil
}

// outOfFiles reports whether an operation failed for lack of file descriptors, which is not a fault of the device.
func outOfFiles(err error) bool { return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) }

// attempt holds the properties of a device on which attaching depends. After a failure that is no fault, the
// agent tries again only when one of them has changed, because each attempt may reset the card.
type attempt struct{ index, mtu, master int }

func attemptOn(l linkmon.Link) attempt { return attempt{l.Index, l.MTU, l.Master} }

// whyUseless returns the reason why native SRv6 cannot work on the uplink's device, or "" if it could.
func (u *uplinks) whyUseless(x *uplink, l linkmon.Link, self *model.Node) string {
	if !x.checked {
		err := u.kernel.CheckQueues(l.Index, u.config.Queues[x.number])
		if x.checked, x.unfit = true, err != nil; x.unfit {
			return err.Error()
		}
	}
	switch {
	case x.unfit:
		return x.idle
	case !u.survey.hasIPv6(l):
		return x.name + " has no IPv6 address, not even a link-local one"
	case len(u.survey.peers.sample) == 0:
		return "there is no other node"
	case len(self.Via) == 0 && !u.nodes.nativeLinks[l.Index]:
		return "native SRv6 could reach no other node over " + x.name
	}
	return ""
}

// leaveIdle records why an uplink is not attached, when that is no fault.
func (u *uplinks) leaveIdle(x *uplink, why string) {
	if why != x.idle {
		u.log.Info("uplink is not used for native SRv6", "device", x.name, "reason", why)
		u.nodes.dirty = true // the status of each node repeats the reason
	}
	x.idle, x.backoff = why, backoff{}
}

// whyUnfit returns the reason why native SRv6 cannot work on the uplink with the given device index, if that is
// no fault. It returns "" in all other cases.
func (u *uplinks) whyUnfit(ifindex int) string {
	for _, x := range u.all {
		if x.unfit && u.ports.links[x.name].Index == ifindex {
			return x.idle
		}
	}
	return ""
}

// settingName returns the name of the setting that selects the uplinks, for messages.
func (u *uplinks) settingName() string {
	if u.override != "" {
		return "spec.uplink"
	}
	return "--uplink"
}

// describe adds the name of an uplink to an error, with the setting that selected the uplink.
func (u *uplinks) describe(x *uplink, err error) error {
	switch {
	case x.selector.IsSet():
		return fmt.Errorf("%s %s: %w", u.settingName(), x.selector, err)
	case x.name != "":
		return fmt.Errorf("uplink %s: %w", x.name, err)
	}
	return err
}
