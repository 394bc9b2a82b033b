// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
)

// explainOutside adds steps to the trace's result if the frame, or a request in its place, goes to the network's
// external port although no FDB entry points there.
func (x *run) explainOutside(net table.NetIndex) {
	if n := &x.snap.Networks[net]; x.trace.Reason == walk.ReasonUnansweredUnknown && n.Outside != 0 && !x.snap.Allows(n, x.trace.Sender, n.Outside) {
		x.note("picot does not ask the hosts behind the external port, because spec.isolation denies the sender the outside")
	}
	if !x.trace.Outside {
		return
	}
	t := x.snap.Networks[net].Outside
	x.step("outside", "sent only to the external port, %s", x.holder(t))
	x.explainIsolation(net, t)
	if t.Index() != 0 {
		x.explainPath(t)
	}
}

// holder describes where the external port with the target t is.
func (x *run) holder(t table.Target) string {
	switch {
	case t.Index() == 0:
		return "which no node holds"
	case t.Kind() == table.KindLocal:
		return "device " + x.snap.Ports[t.Index()].Name + " of this node"
	}
	return "which node " + x.snap.Nodes[t.Index()].Name + " holds"
}

// explainRequest describes the ARP or ND request that picot sends in place of a dropped frame.
func (x *run) explainRequest() {
	x.result.Meaning += "; picot sends an ARP or ND request to the outside"
	if x.trace.Port == 0 {
		x.result.Out = x.remote()
		return
	}
	x.result.Out = &Out{Device: x.snap.Ports[x.trace.Port].Name, Endpoint: x.endpoint(x.trace.Port), Frame: frameOfBytes(x.trace.Out)}
}

// returnsToSender reports whether the traced frame causes an answer or an ICMP error.
func (x *run) returnsToSender() bool {
	t := &x.trace
	return t.Out != nil && !t.Asks && (t.Verdict == walk.Answered || t.Verdict == walk.Dropped)
}
