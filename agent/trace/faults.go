// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"fmt"
	"maps"
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/packet"
)

// fault adds to the trace's result a reason why the frame would not arrive although picot would forward it.
func (x *run) fault(cause, remedy string) {
	x.result.AddFault(finding.Detail{Cause: cause, Remedy: remedy})
}

// unanswered detects a packet that picot would forward but that a real sender would never send, because picot
// would drop the sender's ARP or ND request for the destination. In that case it returns the request, and
// otherwise nil.
func (x *run) unanswered(w *frameSpec, st *host, p *table.Port, frame []byte) []byte {
	if !w.dst.IsValid() || w.dstMAC != nil {
		return nil
	}
	if _, onLink := x.snap.Neighbor(p.Net, packet.IPFromAddr(w.dst)); !onLink {
		return nil
	}
	// Choosing the source address cannot fail here, because it already succeeded when the traced frame was
	// built.
	src, _ := w.source(st)
	request := askFor(w.dst, st, src)
	data, _ := walk.TracePort(x.snap, p, x.node.Limits, frame)
	asked, _ := walk.TracePort(x.snap, p, x.node.Limits, request)
	if data.Reason == walk.ReasonNone && asked.Reason != walk.ReasonNone {
		return request
	}
	return nil
}

// checkPod reports a fault in the trace if the pod's interface lacks an IP address of its endpoint, and the
// frame uses that address. It checks the frame's source address if the argument "sends" is true, and the
// destination address otherwise.
func (x *run) checkPod(p *table.Port, endpoint string, frame []byte, sends bool) {
	var l packet.Layout
	if x.node.Pod == nil || p.Down || !packet.Parse(frame, &l) || l.L3Len == 0 {
		return
	}
	_, source, ip := addressesOf(frame, &l)
	if sends {
		// A DHCP client does not have its address yet.
		if isDHCPRequest(frame, &l) {
			return
		}
		ip = source
	}
	pod, ok := x.node.Pod(p.Name)
	// Report a missing address only if the pod's interface has the endpoint's MAC. With another MAC, the pod
	// only bridges frames to a virtual machine, and the address belongs to the guest.
	if ok && pod.MAC == p.MAC.String() && slices.Contains(p.Addresses, ip.Addr()) && !slices.Contains(pod.Addresses, ip.Addr()) {
		x.fault(fmt.Sprintf("%s lacks its address %s inside the pod", endpoint, ip), "add it to "+pod.Interface+" again, or recreate the pod")
	}
}

// observe adds live information to a trace if the traced frame would be forwarded. It adds any known underlay
// problem on the path to the destination node. It also adds the last minute's counters of the devices on the
// frame's path.
func (x *run) observe() {
	r := x.result
	if r.Verdict != walk.Local.String() && r.Verdict != walk.Remote.String() {
		return
	}
	if problem, found := x.node.PathProblems[r.Out.Node]; found {
		r.AddFault(problem)
	} else if warning, found := x.node.PathWarnings[r.Out.Node]; found {
		r.AddWarning(warning)
	}
	add := func(device, endpoint string) {
		c := status.Recent{Device: device, Endpoint: endpoint}
		if i := slices.IndexFunc(x.node.LastMinute, func(c status.Recent) bool { return c.Device == device }); i >= 0 {
			c = x.node.LastMinute[i]
		}
		r.LastMinute = append(r.LastMinute, c)
	}
	if r.In.Uplink {
		for _, u := range x.node.Uplinks {
			add(u, "")
		}
	} else {
		add(r.In.Device, r.In.Endpoint)
	}
	if r.Verdict == walk.Local.String() {
		add(r.Out.Device, r.Out.Endpoint)
	}
}

// Drop counts the frames that a port or an uplink dropped for one reason.
type Drop struct {
	Reason string `json:"reason"`
	Frames uint64 `json:"frames"`
	// Meaning explains the drop reason. It is empty if a newer agent reported a reason that this build does
	// not know.
	Meaning string `json:"meaning,omitempty"`
	Check   string `json:"check,omitempty"`
}

// Drops lists the recent drops of a port or an uplink by reason, each with its meaning and what to check.
func Drops(c status.Recent) (all []Drop) {
	for _, name := range slices.Sorted(maps.Keys(c.Dropped)) {
		d := Drop{Reason: name, Frames: c.Dropped[name]}
		if r, ok := walk.ParseReason(name); ok {
			d.Meaning, d.Check = r.Info().Meaning, r.Info().Check
		}
		all = append(all, d)
	}
	return all
}

// String returns one short line. Only the JSON has the explanation, because a list of them would hide the numbers.
func (d Drop) String() string { return fmt.Sprintf("%d dropped as %s", d.Frames, d.Reason) }
