// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// theLAN is the receiver of a packet that leaves by an external port.
const theLAN = "the LAN"

// journey holds the traces of a packet and of its reply.
type journey struct {
	sender, receiver string
	// These are the traces of the packet and of its reply, one for each node in each network. back is empty if the
	// reply was not traced.
	there, back []trace.Result
	// thereErr and backErr are the reasons why a trace is missing or incomplete.
	thereErr, backErr error
	// beyond is set if the packet is not addressed to the receiver, but the trace ends there.
	beyond model.Fault
}

// journeyOf follows a packet through the routers, after its traces in the first network. It then traces the reply, if
// the packet would be delivered. args are the flags of the first traces.
func (c *cluster) journeyOf(ctx context.Context, from v1alpha1.NetworkEndpoint, first []trace.Result, args ...string) *journey {
	there := crossing{results: first, isReply: slices.Contains(args, "--reply")}
	j := &journey{sender: ownerOf(&from)}
	j.thereErr = c.cross(ctx, &there)
	j.there = there.results
	j.beyond = there.beyond
	last := there.last()
	switch {
	case j.thereErr != nil || last.Verdict != "local":
		return j
	case endsOnLAN(last):
		j.receiver = theLAN
	case there.unread != nil:
		j.receiver = "NetworkEndpoint " + last.Out.Endpoint
		j.backErr = there.unread
		return j
	default:
		j.receiver = ownerOf(there.arrivals[len(there.arrivals)-1].at)
	}
	if len(there.arrivals) == 0 {
		return j
	}
	// The trace of a reply from the LAN begins at the last router.
	back := crossing{isReply: true, origin: &from, translations: there.masqueraded}
	back.results, j.backErr = c.followReply(ctx, there.arrivals[len(there.arrivals)-1])
	if j.backErr == nil && len(back.results) > 0 {
		j.backErr = c.cross(ctx, &back)
	}
	j.back = back.results
	return j
}

// causes returns the known reasons why the packet or its reply does not arrive.
func (j *journey) causes() (all []model.Fault) {
	add := func(results []trace.Result, subject string) {
		for _, r := range results {
			for _, d := range r.FaultDetails {
				p := d.Fault()
				p.Cause += " (seen on node " + r.Node + ")"
				all = appendUnique(all, p)
			}
			if r.Verdict == "dropped" {
				p := whyDropped(&r)
				p.Cause = fmt.Sprintf("node %s drops %s as %s: %s", r.Node, subject, r.Reason, p.Cause)
				all = append(all, p)
			}
		}
	}
	add(j.there, "it")
	if len(all) == 0 {
		add(j.back, "the reply")
	}
	return all
}

// whyDropped returns the most specific cause of a drop that a trace has, with its remedy.
func whyDropped(r *trace.Result) model.Fault {
	if r.Cause != "" {
		return model.Fault{Cause: r.Cause, Remedy: r.Remedy}
	}
	i := slices.IndexFunc(r.Rules, func(d trace.Decision) bool { return !d.Allowed })
	if i >= 0 {
		return model.Fault{Cause: r.Rules[i].Text}
	}
	return model.Fault{Cause: r.Meaning, Remedy: "check " + r.Check}
}

// conclusion holds the results of a trace.
type conclusion struct {
	answer []model.Fault // the causes of a failure, or else the receiver and what to check inside the pods
	drops  []string      // the drops of the last minute on the path, including those of other flows
}

// result returns the conclusion of the journey.
func (j *journey) result() conclusion {
	causes := j.causes()
	last := j.there[len(j.there)-1]
	if len(causes) == 0 && last.Verdict != "local" {
		text := last.Meaning
		if last.Verdict == "consumed" {
			text = fmt.Sprintf("node %s consumes it as %s: %s", last.Node, last.Reason, last.Meaning)
		}
		return conclusion{answer: []model.Fault{{Cause: text}}}
	}
	// These are the two pods' counters of the last minute, or nil if a trace has none.
	var sender, receiver *status.Recent
	var drops, seen []string
	var denied uint64
	for _, r := range slices.Concat(j.there, j.back) {
		for i, c := range r.LastMinute {
			from := ""
			switch {
			case c.Endpoint == "":
			case c.Endpoint == j.there[0].In.Endpoint:
				from, sender = j.sender, &r.LastMinute[i]
			case last.Out != nil && c.Endpoint == last.Out.Endpoint:
				from, receiver = j.receiver, &r.LastMinute[i]
			}
			for _, d := range trace.Drops(c) {
				// A packet and its reply can pass the same port, so both traces list that port's drops.
				// Report each combination of node, port and drop reason only once.
				key := fmt.Sprint(r.Node, c.Device, d.Reason)
				if slices.Contains(seen, key) {
					continue
				}
				seen = append(seen, key)
				if deniedByRules(d) {
					denied += d.Frames
					continue
				}
				drops = append(drops, fmt.Sprintf("node %s counted in the last minute, from %s: %s", r.Node, cmp.Or(from, c.Origin(d.Reason)), d))
			}
		}
	}
	if len(causes) > 0 {
		return conclusion{causes, drops}
	}
	answer := []model.Fault{{Cause: "picot would deliver it to " + j.receiver + ", where picot's part ends"}}
	if j.beyond.Cause != "" {
		answer = []model.Fault{{Cause: "picot would deliver it to " + j.receiver + ", where the trace ends"}, j.beyond}
	}
	if len(drops) > 0 {
		answer = append(answer, model.Fault{Cause: "picot has dropped other frames at the same ports or uplinks; they may be unrelated"})
	}
	if denied > 0 {
		answer = append(answer, model.Fault{
			Cause:  fmt.Sprintf("the rules allow this flow, but denied other frames at its ports or uplinks (%d in the last minute)", denied),
			Remedy: "if yours fails, trace it with its --proto and --dport",
		})
	}
	if warnings := j.warnings(); len(warnings) > 0 {
		return conclusion{append(answer, warnings...), drops}
	}
	// A pod that forwards may send by another interface, so the counters of one prove nothing.
	if j.there[0].In.MayForward {
		sender = nil
	}
	if j.beyond.Cause != "" || (last.Out != nil && last.Out.MayForward) {
		receiver = nil
	}
	return conclusion{append(answer, j.nextCheck(sender, receiver)...), drops}
}

// warnings returns the first problem of the underlay that may affect the packet or its reply. It is a more likely cause
// than the pods.
func (j *journey) warnings() []model.Fault {
	for _, r := range slices.Concat(j.there, j.back) {
		if len(r.WarningDetails) > 0 {
			p := r.WarningDetails[0].Fault().In("the underlay may lose it")
			p.Cause += " (seen on node " + r.Node + ")"
			return []model.Fault{p}
		}
	}
	return nil
}

// nextCheck says where to look if a packet that picot would deliver does not arrive. sender and receiver are the two
// pods' counters, and may be nil.
func (j *journey) nextCheck(sender, receiver *status.Recent) []model.Fault {
	const inside = "addresses, routes and firewall inside that pod"
	switch {
	case j.receiver == theLAN:
		return []model.Fault{{
			Cause:  "picot does not know the LAN's hosts or their MACs",
			Remedy: "if it does not arrive, check the sender's routes, the switch and the host",
		}}
	case sender != nil && sender.Forwarded == 0 && len(sender.Dropped) == 0:
		return []model.Fault{{Cause: j.sender + " sent no packet in the last minute", Remedy: "if it tried to, check " + inside}}
	case receiver != nil && receiver.Forwarded*silentRatio < receiver.Delivered && len(receiver.Dropped) == 0:
		return []model.Fault{{
			Cause:  fmt.Sprintf("%s got %d frames in the last minute and sent %d", j.receiver, receiver.Delivered, receiver.Forwarded),
			Remedy: "if it should answer, check " + inside,
		}}
	case j.beyond.Cause != "":
		return nil
	}
	return []model.Fault{{Cause: "if it does not arrive, check addresses, routes and firewalls inside both pods; kubectl picot pcap shows their frames"}}
}

// deniedByRules reports whether policies or isolation rules caused a drop. The trace has checked those rules for
// its own flow, so such drops are no sign of a fault on the path.
func deniedByRules(d trace.Drop) bool {
	r, _ := walk.ParseReason(d.Reason)
	return r == walk.ReasonPolicyIngress || r == walk.ReasonPolicyEgress || r == walk.ReasonSegment
}

// The trace reports that a pod does not answer if the pod receives more than silentRatio frames for each
// frame that it sends. The test is a ratio, because even a pod that ignores all traffic still sends some ARP
// and ND frames.
const silentRatio = 3
