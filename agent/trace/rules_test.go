// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"flag"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

// nodeWithPolicies is like testNode, but adds policies for the ports va and vb. Both ports may receive TCP on port 5432
// from the network's workloads, and anything from 10.0.0.13. If egress is true, they may send only to port 5432.
func nodeWithPolicies(t *testing.T, egress bool) Node {
	sql := []model.PolicyPort{{Protocol: packet.ProtoTCP, First: 5432, Last: 5432}}
	return testNode(t, func(b *table.Builder) {
		for _, p := range []model.Policy{
			{Name: "broken", Invalid: true, Ingress: model.Direction{Isolates: true}},
			{Name: "db", Ingress: model.Direction{Isolates: true, Rules: []model.PolicyRule{
				{Peers: []model.Peer{{Block: netip.MustParsePrefix("10.0.0.13/32")}}},
				{Peers: []model.Peer{{Namespaces: model.NamespaceNamed("default")}}, Ports: sql},
			}}},
			{Name: "out", Egress: model.Direction{Isolates: true, Rules: []model.PolicyRule{{Ports: sql}}}},
		} {
			p.Namespace = "default"
			p.Networks = []string{"red"}
			if egress || p.Name != "out" {
				testkit.Must(t, b.SetPolicy(100, &p))
			}
		}
	})
}

func TestTraceNamesThePolicyAndTheRule(t *testing.T) {
	n := nodeWithPolicies(t, true)
	remote := func(r Request) Request {
		r.In = "up0"
		r.FromNode = "node2"
		r.Network = "red"
		return r
	}
	for _, c := range []struct {
		name    string
		request Request
		want    string
	}{
		{"allowed at both ports", Request{In: "va", Dst: "fd00:10::b", Proto: "tcp", Dport: "5432"},
			`^VERDICT local.* isolation spec.isolation of Network red allows .* egress spec.egress\[0\] of policy default/out allows it ingress spec.ingress\[1\] of policy default/db allows it frame`},
		{"through the gateway", Request{In: "va", Dst: "10.0.0.11", DstMAC: "02:00:00:00:00:fe", Proto: "tcp", Dport: "5432"}, `^VERDICT local.*spec.ingress\[1\] of policy default/db`},
		{"egress", Request{In: "va", Dst: "10.0.0.13", Proto: "tcp", Dport: "22"},
			`^VERDICT dropped policy_egress.* egress the egress of default/a is isolated by policy "default/out", and no rule allows it; the peer is a member of namespace default .* remedy to allow it, add a rule to spec.egress frame`},
		{"isolation comes first", Request{In: "va", Dst: "10.0.0.14", Proto: "tcp", Dport: "5432"}, ` isolation spec.isolation.deny\[0\] of Network red denies frames from a member .*\) remedy .* change spec.isolation frame`},
		{"ingress", remote(Request{Src: "fd00:10::d", Dst: "fd00:10::b", Proto: "udp", Dport: "5432"}),
			`^VERDICT dropped policy_ingress.* the ingress of default/b is isolated by policy "default/broken" and "default/db" \(invalid: "default/broken"\), and no rule allows it.* remedy correct "default/broken", which is invalid frame`},
		{"ipBlock", remote(Request{Src: "10.0.0.13", Dst: "10.0.0.11", Proto: "sctp"}), `spec.ingress\[0\] of policy default/db allows it frame .*SCTP`},
		{"another's address", remote(Request{SrcMAC: "02:00:00:00:00:0e", Src: "10.0.0.13", Dst: "10.0.0.11"}), `an ipBlock does not count, because 10.0.0.13 is not its address`},
		{"routed source", remote(Request{SrcMAC: "02:00:00:00:00:0d", Src: "192.168.1.1", Dst: "10.0.0.11", Proto: "tcp", Dport: "5432"}), `only an ipBlock can match the address 192.168.1.1`},
		{"reply", Request{In: "vb", Dst: "fd00:10::d", Proto: "tcp", Sport: "5432", Reply: true}, `^VERDICT remote.* egress it is a reply, and spec.ingress\[1\] of policy default/db allows its flow`},
		{"reply without a rule", Request{In: "vb", Dst: "fd00:10::d", Proto: "tcp", Sport: "22", Reply: true}, `the ingress of default/b .* no rule allows the flow of this reply`},
		{"ARP", Request{In: "va", ARPFor: "10.0.0.13", DstMAC: "02:00:00:00:00:0d"}, `^VERDICT remote.* policies do not apply to ARP`},
		{"unreadable", Request{In: "va", Frame: "02000000000b02000000000a0003aaaa03"}, `^VERDICT dropped policy_egress.*default/out", and picot cannot check the headers of this frame check`},
	} {
		r, err := Run(n, c.request)
		testkit.Must(t, err)
		var out strings.Builder
		testkit.Must(t, Print(&out, r, false))
		if !regexp.MustCompile(c.want).MatchString(strings.Join(strings.Fields(out.String()), " ")) {
			t.Errorf("%s: the trace does not match %q:\n%s", c.name, c.want, &out)
		}
	}
}

func TestTraceNamesAMisspelledPort(t *testing.T) {
	n := testNode(t, func(b *table.Builder) {
		testkit.Must(t, b.SetPolicy(100, &model.Policy{
			Namespace: "default", Name: "db", Networks: []string{"red"},
			Ingress: model.Direction{Isolates: true, Rules: []model.PolicyRule{{Ports: []model.PolicyPort{{Protocol: packet.ProtoTCP, Name: "sqll"}}}}},
		}))
	})
	r, err := Run(n, Request{In: "va", Dst: "10.0.0.11", Proto: "tcp", Dport: "5432"})
	testkit.Must(t, err)
	d := r.Rules[len(r.Rules)-1]
	if !strings.Contains(d.Text, `spec.ingress[0] of policy default/db names the port "sqll"`) {
		t.Errorf("the trace does not name the misspelled port: %s", d.Text)
	}
	if r.Cause != d.Text || !strings.Contains(r.Remedy, "correct the port's name") {
		t.Errorf("got the cause %q with the remedy %q", r.Cause, r.Remedy)
	}
	policies := []*model.Policy{{Ingress: model.Direction{Rules: []model.PolicyRule{{Ports: []model.PolicyPort{{Protocol: packet.ProtoTCP, Name: "sql"}}}}}}}
	if text := unknownPortName(policies, model.NewProfile(nil, []model.NamedPort{{Name: "sql", Protocol: packet.ProtoTCP, Port: 5432}})); text != "" {
		t.Errorf("a port that exists is reported: %s", text)
	}
}

// The reply to an allowed packet passes. A policy restricts the ingress of the original sender, so the trace must treat
// the packet as a reply, with the TCP or UDP ports of the request.
func TestReplyToAnAllowedPacketPasses(t *testing.T) {
	n := nodeWithPolicies(t, false)
	for _, request := range []Request{
		{In: "va", Dst: "10.0.0.11", Proto: "tcp", Dport: "5432"},
		{In: "va", Dst: "fd00:10::b", Proto: "tcp", Dport: "5432"},
		{In: "up0", FromNode: "node2", Network: "red", Src: "10.0.0.13", Dst: "10.0.0.11", Proto: "sctp"},
		{In: "up0", FromNode: "node2", Network: "red", Src: "10.0.0.13", Dst: "10.0.0.11"},
	} {
		there, err := Run(n, request)
		testkit.Must(t, err)
		reply := Request{In: there.Out.Device}
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		for _, f := range reply.Fields() {
			flags.StringVar(f.Text, f.Name, *f.Text, "")
		}
		flags.BoolVar(&reply.Reply, "reply", false, "")
		to, args := there.Out.ReplyArguments()
		testkit.Must(t, flags.Parse(append(args, "--dst", to)))
		back, err := Run(n, reply)
		testkit.Must(t, err)
		if back.Reason != "" || !strings.HasPrefix(back.Rules[1].Text, "it is a reply") || back.Rules[1].Rule != there.Rules[len(there.Rules)-1].Rule {
			t.Errorf("%+v: the reply is %s %s: %+v", request, back.Verdict, back.Reason, back.Rules)
		}
	}
}
