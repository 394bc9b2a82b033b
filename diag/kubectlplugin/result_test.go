// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/agent/trace"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// The result of a trace shows the reason for a drop. If picot would deliver the packet, the result says so, and tells
// the user which pod to check next.
func TestResultOfATrace(t *testing.T) {
	for _, x := range []struct {
		name   string
		change func(j *journey)
		want   string
	}{
		{"all is well", func(*journey) {}, `^picot would deliver it to pod db, where picot's part ends\nif it does not arrive, check .* inside both pods`},
		{"no counters", func(j *journey) {
			j.there[0].LastMinute = nil
			j.there[1].LastMinute = nil
		}, `inside both pods`},
		{"isolation", func(j *journey) {
			j.there = []trace.Result{{Node: "node1", Verdict: "dropped", Reason: "segment_denied"}}
		}, `^node node1 drops it as segment_denied[^\n]*$`},
		{"isolation of the reply", func(j *journey) {
			j.back = []trace.Result{{Node: "node2", Verdict: "dropped", Reason: "segment_denied"}}
		}, `^node node2 drops the reply as segment_denied[^\n]*$`},
		{"policy", func(j *journey) {
			j.there[1] = trace.Result{Node: "node2", Verdict: "dropped", Reason: "policy_ingress", Rules: []trace.Decision{{Allowed: true}, {Text: "isolated by shop/db"}}}
		}, `^node node2 drops it as policy_ingress: isolated by shop/db$`},
		{"policy with a remedy", func(j *journey) {
			j.there[1] = trace.Result{Node: "node2", Verdict: "dropped", Reason: "policy_ingress", Rules: []trace.Decision{{Text: "a"}}, Cause: "a", Remedy: "add a rule"}
		}, `^node node2 drops it as policy_ingress: a: add a rule$`},
		{"one cause and one remedy", func(j *journey) {
			j.there = []trace.Result{{Node: "node1", Verdict: "dropped", Reason: "spoofed_ip", Meaning: "a or b", Check: "c and d", Cause: "a", Remedy: "do c"}}
		}, `^node node1 drops it as spoofed_ip: a: do c$`},
		{"stale neighbour", func(j *journey) {
			j.there[0].AddFault(finding.Detail{Cause: "no answer"})
			j.there[1].LastMinute[0].Dropped = map[string]uint64{"outer_wrong_mac": 9}
		}, `^no answer \(seen on node node1\)\nnode node2 counted in the last minute, from uplink eth0: 9 dropped as outer_wrong_mac$`},
		{"port security", func(j *journey) { j.there[0].LastMinute[0].Dropped = map[string]uint64{"spoofed_ip": 4} }, `^picot would deliver it .*has dropped other frames.*from pod web: 4 dropped as spoofed_ip`},
		{"denials of other flows", func(j *journey) {
			j.there[0].LastMinute[0].Dropped = map[string]uint64{"policy_egress": 4, "segment_denied": 1}
			j.there[1].LastMinute[0].Dropped = map[string]uint64{"policy_ingress": 2}
		}, `^picot would deliver it to pod db[^\n]*\nthe rules allow this flow, but denied other frames [^\n]*\(7 in[^\n]*\nif it does not arrive`},
		{"a lossy path of the reply", func(j *journey) {
			j.there[1].LastMinute[1].Forwarded = 1
			j.back = []trace.Result{{Node: "node2", Verdict: "remote"}}
			j.back[0].AddFault(finding.Detail{Object: finding.Node("node1"), Cause: "it loses 10%", Remedy: "check the cables"})
		}, `^Node node1: it loses 10% \(seen on node node2\): check the cables$`},
		{"a fault of other flows", func(j *journey) {
			j.there[1].LastMinute[1].Forwarded = 1
			j.there[0].AddWarning(finding.Detail{Object: finding.Node("node2"), Cause: "one path is bad", Remedy: "check the links"})
		}, `part ends\nthe underlay may lose it: Node node2: one path is bad \(seen on node node1\): check the links$`},
		{"no route in the sender", func(j *journey) { j.there[0].LastMinute[0].Forwarded = 0 }, `part ends\npod web sent no packet`},
		{"a sender that may forward", func(j *journey) {
			j.there[0].In.MayForward = true
			j.there[0].LastMinute[0].Forwarded = 0
		}, `part ends\nif it does not arrive`},
		{"a receiver that may forward", func(j *journey) {
			j.there[1].Out.MayForward = true
			j.there[1].LastMinute[1].Forwarded = 1
		}, `part ends\nif it does not arrive`},
		{"a next hop of the reply", func(j *journey) {
			j.back = []trace.Result{{Verdict: "local", LastMinute: []status.Recent{{Device: "v3", Endpoint: "router", Delivered: 20}}}}
		}, `part ends\nif it does not arrive`},
		{"firewall in the receiver", func(j *journey) { j.there[1].LastMinute[1].Forwarded = 1 }, `part ends\npod db got 20 frames in the last minute and sent 1: .*firewall inside that pod`},
	} {
		j := &journey{sender: "pod web", receiver: "pod db", there: []trace.Result{
			{Node: "node1", Verdict: "remote", In: trace.In{Endpoint: "web"}, LastMinute: []status.Recent{{Device: "v1", Endpoint: "web", Forwarded: 20, Delivered: 20}}},
			{Node: "node2", Verdict: "local", Out: &trace.Out{Endpoint: "db"}, LastMinute: []status.Recent{{Device: "eth0"}, {Device: "v2", Endpoint: "db", Forwarded: 20, Delivered: 20}}},
		}}
		x.change(j)
		found := j.result()
		got := strings.Join(append(oneLineEach(found.answer), found.drops...), "\n")
		if !regexp.MustCompile("(?s)" + x.want).MatchString(got) {
			t.Errorf("%s: no %q in\n%s", x.name, x.want, got)
		}
	}
}

// However many frames were dropped on the path, the screen shows the answer and the rule that allows the packet.
func TestATraceBeginsWithItsAnswerAndFitsAScreen(t *testing.T) {
	many := map[string]uint64{}
	for _, r := range walk.Reasons() {
		many[r.String()] = 1
	}
	for _, x := range []struct {
		name     string
		dropped  map[string]uint64
		maxLines int
	}{{"all is well", nil, 7}, {"drops of every kind", many, 22}} {
		j := &journey{sender: "pod web", receiver: "pod db", there: []trace.Result{
			{Node: "node1", Verdict: "remote", Out: &trace.Out{Device: "udp", Node: "node2"}},
			{Node: "node2", Verdict: "local", LastMinute: []status.Recent{{Device: "udp", Dropped: x.dropped}}},
		}}
		const rule = "spec.ingress[0] of policy shop/db allows it"
		j.there[1].Rules = []trace.Decision{{Allowed: true, Text: rule}}
		found := j.result()
		var short, long strings.Builder
		testkit.Must(t, printTrace(&short, found, nil, j.there, false), printTrace(&long, found, nil, j.there, true))
		text := short.String()
		if !strings.HasPrefix(text, "result:  picot would") || strings.Count(text, "\n") > x.maxLines || regexp.MustCompile(`.{101}`).MatchString(text) {
			t.Errorf("%s:\n%s", x.name, text)
		}
		if !strings.Contains(text, rule) {
			t.Errorf("%s: the screen lacks the rule:\n%s", x.name, text)
		}
		for _, want := range slices.Concat([]string{found.answer[0].Cause}, found.drops, []string{"== node2\nVERDICT"}) {
			if !strings.Contains(long.String(), want) {
				t.Errorf("%s: -v lacks %q", x.name, want)
			}
		}
	}
}

func TestTraceOfAGroupSaysThatItFollowsOneCopy(t *testing.T) {
	for _, x := range []struct {
		name            string
		sender, another int // the number of copies that the sending node makes, and that another node makes
		says            bool
	}{{"unicast", 0, 0, false}, {"one member", 1, 1, false}, {"two nodes", 2, 1, true}, {"two members on one node", 1, 2, true}} {
		var out strings.Builder
		testkit.Must(t, printTrace(&out, conclusion{}, nil,
			[]trace.Result{{Copies: make([]trace.Copy, x.sender)}, {Copies: make([]trace.Copy, x.another)}}, false))
		if strings.Contains(out.String(), "only one copy") != x.says {
			t.Errorf("%s:\n%s", x.name, &out)
		}
	}
}

func TestTraceDoesNotCallTheLANAPod(t *testing.T) {
	there := []trace.Result{{Node: "node1", Verdict: "local", Out: &trace.Out{Device: "eth0", Endpoint: "picot.external/lan"}}}
	j := startWorkloads(t).journeyOf(t.Context(), v1alpha1.NetworkEndpoint{}, there)
	wantMatch(t, strings.Join(oneLineEach(j.result().answer), "; "), "deliver it to the LAN, .* the switch and the host$")
}
