// SPDX-License-Identifier: Apache-2.0

package native

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/agent/node/underlay/uplink"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

const (
	useUDP = "use the transport udp on all nodes"
	// orUDP ends the remedy of a fault that the transport udp does not have.
	orUDP = ", or " + useUDP
)

// Works reports whether an uplink is up, and picot's routes are in the kernel.
func (t *Transport) Works() bool { return t.anyUplinkWorks() && t.failed == nil }

func (t *Transport) anyUplinkWorks() bool {
	return slices.ContainsFunc(t.attachments, func(x *attachment) bool { return (x.program != nil || x.idle != "") && !t.isDown(x) })
}

// isDown reports whether an uplink is down. An unattached uplink counts only if there is another node.
func (t *Transport) isDown(x *attachment) bool {
	l, exists := t.uplinks.Link(x.Device)
	return exists && !l.Up && (x.idle == "" || t.uplinks.HasPeers())
}

// Findings returns the faults of the uplinks and of picot's routes, and the note that the node trusts its link.
func (t *Transport) Findings(finding.Severity) (list finding.List) {
	self := finding.Node(t.config.NodeName)
	for _, x := range t.attachments {
		if f, found := t.uplinkFault(x); found {
			list = append(list, f)
		}
		if f, found := t.copyModeNote(x); found {
			list = append(list, f)
		}
	}
	if len(t.attachedLinks()) > 0 {
		list = append(list, finding.Finding{
			Code: finding.NativeTrustsLink, Object: self, Severity: finding.Note,
			Cause:  "it receives native SRv6, so any host on its link can send frames into any Network",
			Remedy: "unless you trust all those hosts, " + useUDP,
		})
	}
	if felix := t.tables.Felix(); felix.RemovesXDP() && len(t.attachedLinks()) > 0 {
		list = append(list, SlowsFelix(felix))
	}
	if t.failed != nil && t.anyUplinkWorks() {
		f := finding.Finding{
			Code: finding.RoutesFailed, Object: self, Severity: finding.Unready,
			Cause: "routes: " + t.failed.Error(), Remedy: "run picot doctor on the node to check picot's routing tables and the agent's rights",
		}
		if errors.Is(t.failed, routes.ErrContested) {
			f.Code = finding.RoutesContested
			f.Remedy = "find it with ip -6 monitor route rule, and stop or reconfigure it"
		}
		list = append(list, f)
	}
	return list
}

// ExplainSilence returns the first fault of an uplink, if there is one.
func (t *Transport) ExplainSilence() (_ finding.Finding, found bool) {
	for _, x := range t.attachments {
		if f, found := t.uplinkFault(x); found {
			return f, true
		}
	}
	return finding.Finding{}, false
}

func (t *Transport) uplinkFault(x *attachment) (f finding.Finding, found bool) {
	l, _ := t.uplinks.Link(x.Device)
	err := x.backoff.Err()
	// A device that is set down explains a failed attach, unless it could never be an uplink.
	downExplains := !l.Admin && !errors.Is(err, routes.ErrUplink)
	switch {
	case t.isDown(x) && (err == nil || downExplains):
		f = uplink.Down(l)
		f.Severity = finding.UnreadyIf(!t.anyUplinkWorks())
	case err != nil:
		f = t.attachFault(x, err)
		f.Severity = finding.Unready
	case x.program == nil:
	case x.stalled:
		// The agent stays ready: local traffic continues, a new agent could not repair the device, and an unready
		// agent would hold up a rollout.
		f = finding.Finding{Code: finding.UplinkStalled, Object: finding.Device(x.Name), Severity: finding.Problem}
		f.Cause = fmt.Sprintf("the uplink is stalled and loses frames, because one of its queues has sent nothing for more than %v", fastpath.StallAfter)
		f.Remedy = fmt.Sprintf("check dmesg for a transmit timeout, ethtool -S %s for pause frames, "+
			"and the switch port or traffic shaper behind the device", usertext.Shell(x.Name))
	case !t.hasIPv6(l.Index):
		f = WithoutIPv6(x.Name)
		f.Severity = finding.UnreadyIf(!t.receives())
	}
	return f, f.Code != ""
}

// attachFault returns the finding for an error from finding or attaching an uplink.
func (t *Transport) attachFault(x *attachment, err error) finding.Finding {
	if errors.Is(err, device.ErrNoMatch) {
		return t.uplinks.Missing(x.Device)
	}
	return AttachFailed(x.Name, t.uplinks.Describe(x.Device, err))
}

// SlowsFelix returns the finding for a node with a native uplink and a Felix that removes XDP programs.
func SlowsFelix(felix tables.Felix) finding.Finding {
	return finding.Finding{
		Code: finding.UplinkSlowsFelix, Object: felix.Sign, Severity: finding.Problem,
		Cause:  "Calico's Felix tries in vain to remove the XDP program of a native uplink, which delays each of its updates by seconds",
		Remedy: felix.Remedy() + orUDP,
	}
}

// WithoutIPv6 returns the finding for an uplink that has no IPv6 address.
func WithoutIPv6(name string) finding.Finding {
	return finding.Finding{
		Code: finding.UplinkUnsuitable, Object: finding.Device(name), Severity: finding.Problem,
		Cause:  "the uplink has no IPv6 address, not even a link-local one",
		Remedy: fmt.Sprintf("sysctl -w net/ipv6/conf/%[1]s/disable_ipv6=0 (if it is 0 already, run: ip -6 addr add ADDRESS/64 dev %[1]s)", usertext.Shell(name)) + orUDP,
	}
}

// AttachFailed returns the finding for an error that keeps the named device from being an uplink.
func AttachFailed(name string, err error) finding.Finding {
	f := finding.Finding{Object: finding.Device(name), Severity: finding.Problem, Cause: err.Error()}
	var foreign *xdp.ForeignProgramError
	var unsuitable *routes.UplinkError
	switch {
	case errors.As(err, &unsuitable):
		f.Code = finding.UplinkUnsuitable
		f.Fault = unsuitable.Fault
	case errors.Is(err, xdp.ErrLinkReset):
		f.Code = finding.UplinkUnsuitable
		f.Remedy = xdp.NativeRemedy(name) + "; the agent tries again only after such a change or its restart; otherwise choose another device" + orUDP
	case errors.Is(err, xdp.ErrNotNative):
		f.Code = finding.UplinkUnsuitable
		f.Remedy = xdp.NativeRemedy(name) + "; otherwise choose a device whose driver has XDP" + orUDP
	case errors.Is(err, xsk.ErrKernelBug):
		f.Code = finding.UplinkUnsuitable
		f.Remedy = device.FixedKernel + orUDP
	case errors.Is(err, xdp.ErrUnsupported):
		f.Code = finding.UplinkUnsuitable
		f.Remedy = device.KernelWithXDP + orUDP
	case errors.As(err, &foreign):
		f.Code = finding.UplinkHasForeignProgram
		f.Cause = foreign.Cause
		f.Remedy = foreign.Remedy + orUDP
	case errors.Is(err, memlimit.ErrNoRoom):
		f.Code = finding.UplinkExceedsMemoryLimit
		f.Remedy = "raise the limit (" + memlimit.Setting + ") by that much" + orUDP
	case errors.Is(err, unix.EBUSY):
		f.Code = finding.UplinkQueueBusy
		f.Remedy = "stop the process that has an AF_XDP socket on the device (picot doctor names it)" + orUDP
	default:
		f.Code = finding.UplinkAttachFailed
		f.Remedy = "run picot doctor on the node to check its kernel and the agent's limits" + orUDP
	}
	return f
}
