// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"cmp"
	"fmt"
	"slices"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// maxNamed is the number of policies that the text of a Decision names.
const maxNamed = 5

// explainIsolation adds the decision of the isolation rules about a frame to the host "to", if they have made one.
func (x *run) explainIsolation(net table.NetIndex, to table.Target) {
	t := &x.trace
	if k := to.Kind(); int(net) >= len(x.snap.Networks) || !x.snap.Networks[net].Isolated() || (k != table.KindLocal && k != table.KindRemote) {
		return
	}
	if t.Reason != walk.ReasonSegment && !t.Verdict.Forwards() && len(t.Policies) == 0 {
		return
	}
	n, to := x.snap.Networks[net], cmp.Or(t.Beyond, to)
	v := x.snap.ExplainIsolation(n, t.Sender, to)
	d := Decision{Layer: "isolation", Allowed: v.Allowed, Rule: "spec.isolation"}
	if v.Rule >= 0 {
		d.Rule = fmt.Sprintf("%s[%d]", n.Isolation.Field(), v.Rule)
	}
	d.Text = fmt.Sprintf("%s of Network %s denies frames from %s to %s", d.Rule, n.Name, x.describeHost(net, t.Sender), x.describeHost(net, to))
	switch {
	case v.Allowed:
		d.Text = fmt.Sprintf("%s of Network %s allows it", d.Rule, n.Name)
	case t.Beyond != 0:
		d.Text += ", also through a router outside"
	}
	x.result.Rules = []Decision{d}
	if !d.Allowed && t.Reason == walk.ReasonSegment {
		x.advise(d.Text, "to allow it, ask the administrator to change spec.isolation")
	}
}

// advise records the cause of a drop, if it has a remedy.
func (x *run) advise(cause, remedy string) {
	if remedy != "" {
		x.result.Cause = cause
		x.result.Remedy = remedy
	}
}

// describeHost returns the namespace and the labels by which the rules see a host.
func (x *run) describeHost(net table.NetIndex, t table.Target) string {
	m, known := x.snap.Member(net, t)
	switch labels, _ := m.Profile.Text(); {
	case t.External():
		return "the outside"
	case !known:
		return fmt.Sprintf("an unknown member (segment %d)", t.Segment())
	default:
		return fmt.Sprintf("a member of namespace %s (%s)", m.Namespace, cmp.Or(labels, "no labels"))
	}
}

// explainPolicies adds a decision for each port whose policies have checked the frame.
func (x *run) explainPolicies() {
	for _, c := range x.trace.Policies {
		d := Decision{Layer: c.Direction.String(), Endpoint: x.endpoint(c.Port.ID.Index()), Allowed: c.Verdict.Passes()}
		e := rules.Explanation{Isolating: c.Port.Policies.Selecting(c.Direction)}
		if c.Asked {
			e = x.snap.Explain(c.Port, c.Peer, c.Query)
		}
		for _, p := range e.Isolating {
			d.Isolating = append(d.Isolating, p.String())
		}
		if e.Policy != nil && d.Allowed {
			d.Policy = e.Policy.String()
			d.Rule = fmt.Sprintf("spec.%s[%d]", c.Query.Direction, e.Rule)
		}
		if d.Allowed {
			d.Text = whyAllowed(&c, &d)
		} else {
			var remedy string
			d.Text, remedy = x.whyDenied(&c, &d, &e)
			x.advise(d.Text, remedy)
		}
		x.result.Rules = append(x.result.Rules, d)
	}
	if x.trace.Verdict == walk.Remote && (x.node.IngressPolicies[x.result.In.Network] || x.node.IngressPoliciesAnywhere) {
		x.note("the other node checks the receiver's policies: use kubectl picot trace, or --from-node there")
	}
}

func whyAllowed(c *walk.PolicyCheck, d *Decision) string {
	allows := func(subject string) string {
		if d.Policy == "" {
			return fmt.Sprintf("no policy isolates the %s of %s", c.Query.Direction, d.Endpoint)
		}
		return fmt.Sprintf("%s of policy %s allows %s", d.Rule, d.Policy, subject)
	}
	switch c.Verdict {
	case conntrack.Exempt:
		return "policies do not apply to ARP, ND and DHCP"
	case conntrack.Reply:
		return "it is a reply, and " + allows("its flow")
	case conntrack.Error:
		return "it is an ICMP error about a known flow, and " + allows("that flow")
	case conntrack.Fragment:
		return "it is a later fragment, and " + allows("a flow between the two hosts")
	case conntrack.PickedUp:
		return "the port picks up connections that its flow table lacks, and " + allows("this one")
	}
	return allows("it")
}

// whyDenied returns why policies deny a frame, and the remedy if a change to them would let it pass.
func (x *run) whyDenied(c *walk.PolicyCheck, d *Decision, e *rules.Explanation) (text, remedy string) {
	remedy = "to allow it, add a rule to spec." + c.Query.Direction.String()
	var invalid []string
	for _, p := range e.Isolating {
		if p.Invalid {
			invalid = append(invalid, p.String())
		}
	}
	policies := finding.Names(d.Isolating, maxNamed)
	if len(invalid) > 0 {
		policies += " (invalid: " + finding.Names(invalid, maxNamed) + ")"
		remedy = fmt.Sprintf("correct %q, which is invalid", invalid[0])
	}
	text = fmt.Sprintf("the %s of %s is isolated by policy %s, and ", c.Query.Direction, d.Endpoint, policies)
	switch {
	case c.Verdict == conntrack.Unreadable:
		return text + "picot cannot check the headers of this frame", ""
	case e.TooLarge:
		return text + "the policies of its namespace are too large together, so that no rule counts", "delete or shorten policies of that namespace"
	case c.Query.Direction != c.Direction:
		text += "no rule allows the flow of this reply"
	default:
		text += "no rule allows it"
	}
	text += "; the peer is " + x.describeHost(c.Port.Net, c.Peer)
	switch {
	case e.ForeignAddress:
		text += fmt.Sprintf(", and an ipBlock does not count, because %s is not its address", c.Query.Address)
	case !e.LabelsCount && !c.Peer.External():
		text += fmt.Sprintf(", but only an ipBlock can match the address %s", c.Query.Address)
	}
	if c.Query.Direction == rules.Ingress {
		own, _ := x.snap.Member(c.Port.Net, c.Port.Target())
		unknown := unknownPortName(e.Isolating, own.Profile)
		if unknown != "" {
			return text + unknown, "correct the port's name in that rule"
		}
	}
	return text, remedy
}

// unknownPortName describes the first ingress rule with a port name that the receiver lacks, or returns "".
func unknownPortName(policies []*model.Policy, receiver model.Profile) string {
	ports := slices.Collect(receiver.Ports())
	for _, p := range policies {
		for i, rule := range p.Ingress.Rules {
			for _, want := range rule.Ports {
				same := func(has model.NamedPort) bool { return has.Name == want.Name && has.Protocol == want.Protocol }
				if want.Name != "" && !slices.ContainsFunc(ports, same) {
					return fmt.Sprintf("; spec.ingress[%d] of policy %s names the port %q, but the receiver has no port with that name and protocol", i, p, want.Name)
				}
			}
		}
	}
	return ""
}
