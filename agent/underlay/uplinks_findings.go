// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/device"
	"picot.dev/picot/agent/linkmon"
	"picot.dev/picot/agent/memlimit"
	"picot.dev/picot/agent/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// orUDP ends the remedy of a fault that affects only native SRv6.
const orUDP = ", or set the transport of this node to udp"

// checkStalls records which uplinks are stalled, and reports whether that has changed.
func (u *uplinks) checkStalls(stalled func(uplink int) bool) (changed bool) {
	for _, x := range u.all {
		now := stalled(x.number)
		x.stalled, changed = now, changed || now != x.stalled
	}
	return changed
}

// working reports whether the node can send to other nodes: over an uplink that is up, or by UDP over another
// device that is up.
func (u *uplinks) working() bool {
	return u.udp.isOpen() && u.survey.pathUp || slices.ContainsFunc(u.all, func(x *uplink) bool {
		return (x.program != nil || x.idle != "") && !u.isDown(x)
	})
}

// isDown reports whether an uplink is down. An unattached uplink counts only if there is another node.
func (u *uplinks) isDown(x *uplink) bool {
	l, there := u.links.Lookup(x.name)
	return there && !l.Up && (x.idle == "" || len(u.survey.peers.sample) > 0)
}

// fault returns the finding of an uplink. native is true while the node announces native SRv6.
func (u *uplinks) fault(x *uplink, native bool) (f finding.Finding, found bool) {
	f.Object = finding.Device(x.name)
	// If UDP still serves a node that cannot start native SRv6, only a rollout of that setting must stop.
	needed := native || u.setting() == u.config.Transport
	switch l := u.links.Get(x.name); {
	case u.isDown(x) && !l.Admin && !errors.Is(x.backoff.Err(), routes.ErrUplink):
		f = Down(l)
		f.Severity = unreadyIf(!u.working())
	case x.backoff.Err() != nil:
		f = u.attachFault(x, x.backoff.Err())
		f.Severity = unreadyIf(needed)
	case u.isDown(x):
		f = Down(l)
		f.Severity = unreadyIf(!u.working())
	case x.program == nil:
	case x.stalled:
		// The agent stays ready: local traffic continues, a new agent could not repair the device, and an unready
		// agent would hold up a rollout.
		f.Code, f.Severity = finding.UplinkStalled, finding.Problem
		f.Cause = fmt.Sprintf("the uplink is stalled: one of its queues has sent none of its waiting frames for more than %v, "+
			"so frames to other nodes are lost", fastpath.StallAfter)
		f.Remedy = fmt.Sprintf("check dmesg for a transmit timeout, ethtool -S %s for pause frames, "+
			"and the switch port or traffic shaper behind the device", x.name)
	case u.setting() == model.Native && !u.survey.hasIPv6(l):
		f = WithoutIPv6(x.name)
		f.Severity = unreadyIf(needed && !u.receivesNative())
	case x.unserved != nil:
		f = u.attachFault(x, x.unserved)
	}
	return f, f.Code != ""
}

// attachFault returns the finding for an error from finding or attaching an uplink.
func (u *uplinks) attachFault(x *uplink, err error) finding.Finding {
	if errors.Is(err, device.ErrNoMatch) && !x.selector.IsSet() {
		return finding.Finding{
			Code: finding.UplinkMissing, Object: finding.Node(u.config.NodeName), Severity: finding.Problem,
			Cause: "no device leads to the other nodes", Remedy: "add a route to them, or set --uplink",
		}
	}
	return AttachFailed(x.name, u.settingName(), u.config.Queues[x.number], u.describe(x, err))
}

// Down returns the finding for an uplink that is set down or has no carrier.
func Down(l linkmon.Link) finding.Finding {
	f := finding.Finding{Object: finding.Device(l.Name), Severity: finding.Problem}
	if l.Admin {
		f.Code, f.Cause, f.Remedy = finding.UplinkNoCarrier, "the uplink has no carrier", "check its cable and the port at its other end"
	} else {
		f.Code, f.Cause, f.Remedy = finding.UplinkDown, "the uplink is set down", "ip link set dev "+l.Name+" up"
	}
	return f
}

// WithoutIPv6 returns the finding for a native uplink that has no IPv6 address.
func WithoutIPv6(name string) finding.Finding {
	return finding.Finding{
		Code: finding.UplinkUnsuitable, Object: finding.Device(name), Severity: finding.Problem,
		Cause:  "the uplink has no IPv6 address, not even a link-local one",
		Remedy: fmt.Sprintf("sysctl -w net/ipv6/conf/%[1]s/disable_ipv6=0 (if it is 0 already: ip -6 addr add ADDRESS/64 dev %[1]s)", name) + orUDP,
	}
}

// AttachFailed returns the finding for an error that keeps the named device from being an uplink. setting names the
// setting that selects the device, and queues is the number of queues for which the agent has memory.
func AttachFailed(name, setting string, queues int, err error) finding.Finding {
	f := finding.Finding{Object: finding.Device(name), Severity: finding.Problem, Cause: err.Error()}
	var foreign *xdp.ForeignProgramError
	var unsuitable *routes.UplinkError
	switch {
	case errors.Is(err, device.ErrNoMatch):
		f.Code, f.Remedy = finding.UplinkMissing, "create it, or correct "+setting
	case errors.As(err, &unsuitable):
		f.Code, f.Remedy = finding.UplinkUnsuitable, unsuitable.Remedy
		f.Cause = unsuitable.Device + ": " + routes.ErrUplink.Error()
	case errors.Is(err, xdp.ErrNotNative):
		f.Code, f.Remedy = finding.UplinkUnsuitable, "if the driver has no XDP, start the agent with --allow-generic-xdp"+orUDP
	case errors.As(err, &foreign):
		f.Code, f.Cause, f.Remedy = finding.UplinkHasForeignProgram, foreign.Cause, foreign.Remedy+orUDP
	case errors.Is(err, device.ErrTooManyQueues):
		f.Code = finding.UplinkHasTooManyQueues
		f.Remedy = fmt.Sprintf("ethtool -L %s combined %d, or stop the agent and start it again, which reserves up to %d queues",
			name, queues, device.MaxUplinkQueues)
	case errors.Is(err, memlimit.ErrNoRoom):
		f.Code, f.Remedy = finding.UplinkExceedsMemoryLimit, "raise the limit ("+memlimit.Setting+") by that much"+orUDP
	case errors.Is(err, unix.EBUSY):
		f.Code, f.Remedy = finding.UplinkQueueBusy, "stop the process that has an AF_XDP socket on the device (picot doctor names it)"+orUDP
	default:
		f.Code, f.Remedy = finding.UplinkAttachFailed, "run picot doctor on the node to check its kernel and the agent's limits"+orUDP
	}
	return f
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
