// SPDX-License-Identifier: Apache-2.0

package faults

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/lease"
)

// A test runs from second 0 to second "end". Its fault begins at second "begin", when all agents have started.
const (
	staleSeconds = 40
	begin        = 300
	end          = 1200
)

// scenario describes a cluster by the second. A nil function means that all is well.
type scenario struct {
	// holder returns the agent that renews a node's Lease: "" releases the Lease, and "-" writes nothing.
	holder func(second, node int) string
	// lost reports whether one node's probes of another get no answer.
	lost func(second, from, to int) bool
	own  func(second, node int) finding.List
}

func nameOf(node int) string { return fmt.Sprintf("n%02d", node) }

// warnings runs a scenario, and returns the code and object of each finding when it appears.
func (s scenario) warnings(t *testing.T, size int) (all []string) {
	c := New(staleSeconds*time.Second, "picot-system")
	leases := make([]coordinationv1.Lease, size)
	renewed := make([]int, size)
	var before []string
	for second := range end {
		now := time.Duration(second) * time.Second
		nodes := map[string]Node{}
		for i := range size {
			nodes[nameOf(i)] = Node{NeedsAgent: true, Stale: leases[i].Name != "" && second-renewed[i] > staleSeconds}
		}
		for i := second % 10; i < size; i += 10 {
			if s.renew(t, &leases[i], second, i, nodes) {
				renewed[i] = second
				c.Renewed(&leases[i], now)
			}
		}
		var current []string
		for _, f := range c.Findings(nodes, now) {
			text := fmt.Sprint(f.Code, " ", f.Object.Name)
			current = append(current, text+f.Remedy)
			if !slices.Contains(before, text+f.Remedy) {
				all = append(all, text)
			}
		}
		before = current
	}
	return all
}

// renew updates a Lease as its agent would, and reports whether it did.
func (s scenario) renew(t *testing.T, l *coordinationv1.Lease, second, node int, nodes map[string]Node) bool {
	holder := "first"
	if s.holder != nil {
		holder = s.holder(second, node)
	}
	same := l.Name != "" && *l.Spec.HolderIdentity == holder
	if holder == "-" || (holder == "" && same) {
		return false
	}
	l.Name = nameOf(node)
	l.Spec.RenewTime = new(metav1.NewMicroTime(time.Unix(int64(second+1000*node), 0))) // no two clocks agree
	l.Spec.HolderIdentity = &holder
	if !same {
		l.Spec.AcquireTime = l.Spec.RenewTime
	}
	st := status.Status{Node: l.Name}
	if s.own != nil {
		st.Findings = s.own(second, node)
	}
	var down []string
	for i, name := range slices.Sorted(maps.Keys(nodes)) {
		switch {
		case i == node || s.lost == nil || !s.lost(second-(i+node)%12, node, i): // probes take their time
		case nodes[name].Stale:
			down = append(down, name)
			st.Findings = append(st.Findings, finding.Down(name))
		default:
			st.Findings = append(st.Findings, finding.Unreachable(name, finding.NodeSilent, strings.Repeat("x", 300), "check "+l.Name))
		}
	}
	summary, err := json.Marshal(st.Summary())
	testkit.Must(t, err)
	l.Annotations = map[string]string{lease.SummaryAnnotation: string(summary), lease.SilentAnnotation: strings.Join(down, ",")}
	return true
}

// during returns a holder function in which node 7 has other holders for a while, and then a new agent.
func during(from, to int, holder string) func(second, node int) string {
	return func(second, node int) string {
		switch {
		case node != 7 || second < from:
			return "first"
		case second < to:
			return holder
		}
		return "second"
	}
}

// cutOff returns a function "lost" in which node 7 and all others do not reach each other for a while.
func cutOff(from, to int) func(second, a, b int) bool {
	return func(second, a, b int) bool { return second >= from && second < to && (a == 7 || b == 7) }
}

func TestOneFaultIsOneWarning(t *testing.T) {
	problem := func(code finding.Code, object model.Ref, remedy string) finding.List {
		return finding.List{{Code: code, Object: object, Severity: finding.Problem, Remedy: remedy}}
	}
	onSeven := func(list finding.List) func(int, int) finding.List {
		return func(second, node int) finding.List {
			if node != 7 || second < begin {
				return nil
			}
			return list
		}
	}
	for name, x := range map[string]struct {
		scenario
		want string
	}{
		"a slow first installation": {scenario{
			holder: func(second, node int) string {
				if second < 20*(node%10) {
					return "-"
				}
				return "first"
			},
			lost: func(second, a, b int) bool { return second < 100+20*max(a%10, b%10) },
		}, ""},
		"a new node":           {scenario{holder: during(0, 200, "-"), lost: cutOff(0, 260)}, ""},
		"an upgrade":           {scenario{holder: during(begin, begin, ""), lost: cutOff(begin, begin+60)}, ""},
		"a crash":              {scenario{holder: during(begin, begin+25, "-"), lost: cutOff(begin, begin+60)}, ""},
		"a reboot":             {scenario{holder: during(begin, begin+240, ""), lost: cutOff(begin, begin+300)}, ""},
		"a start without end":  {scenario{holder: during(0, end, "-"), lost: cutOff(0, end)}, "AgentNotStarted n07"},
		"a reboot without end": {scenario{holder: during(begin, end, ""), lost: cutOff(begin, end)}, "AgentNotStarted n07"},
		"restarts without end": {scenario{holder: func(second, node int) string {
			if node != 7 {
				return "first"
			}
			return fmt.Sprint(second / 60)
		}}, "AgentNotStarted n07"},
		"agents that end as soon as they have started": {scenario{holder: func(second, node int) string {
			switch {
			case node != 7:
				return "first"
			case second%60 < 10:
				return fmt.Sprint(second)
			}
			return ""
		}}, "AgentNotStarted n07"},
		"a new node that no one reaches": {scenario{holder: during(0, 100, "-"), lost: cutOff(0, end)}, "NodeSilent n07"},
		"a node dies and returns":        {scenario{holder: during(begin, 900, "-"), lost: cutOff(begin, 950)}, "NodeDown n07"},
		"a node loses the API server":    {scenario{holder: during(begin, end, "-")}, "AgentLeaseStale n07"},
		"a living node is cut off":       {scenario{lost: cutOff(begin, 900)}, "NodeSilent n07"},
		"two nodes lose each other, and one notices late": {scenario{lost: func(second, a, b int) bool {
			return (a == 8 && b == 7 && second > begin) || (a == 7 && b == 8 && second > 2*begin)
		}}, "NodeSilent n07"},
		"the cluster splits in two": {scenario{lost: func(second, a, b int) bool { return second > begin && second < 900 && a%2 != b%2 }}, "NodeSilent n00"},
		"a node knows why it is cut off": {
			scenario{lost: cutOff(begin, end), own: onSeven(problem(finding.NodeKeyWrong, finding.Node("n07"), ""))}, "NodeKeyWrong n07",
		},
		"a node loses packets": {scenario{own: func(second, node int) finding.List {
			// The node itself names single paths, until it has measured many.
			switch {
			case second < begin+(node*7)%60:
				return nil
			case node == 7 && second < begin+80:
				return problem(finding.PathLossy, finding.Node("n00"), "check the cables")
			}
			return problem(finding.PathLossy, finding.Node("n07"), "check the cables")
		}}, "PathLossy n07"},
		"a rack loses packets": {scenario{own: func(second, node int) finding.List {
			if second < begin {
				return nil
			}
			list := problem(finding.PathLossy, finding.Node(nameOf(node)), "check the cables")
			list[0].LossyPaths = 4
			if node >= 2 && node < 6 {
				list[0].LossyPaths = 9
			}
			return list
		}}, "PathLossy n02"},
		"a device fails": {scenario{own: onSeven(problem(finding.UplinkDown, finding.Device("eth1"), ""))}, "UplinkDown n07"},
		"all nodes report a Network": {scenario{own: func(second, node int) finding.List {
			if second < 2*begin-node {
				return nil
			}
			return problem(finding.NoNextHop, model.Ref{Kind: "Network", Name: "red"}, nameOf(node))
		}}, "NoNextHop red"},
		"all nodes have a wrong setting for a while": {scenario{own: func(second, node int) finding.List {
			if second < begin || second > 900+node {
				return nil
			}
			return problem(finding.UplinkMissing, finding.Device("eht1"), "")
		}}, "UplinkMissing n00"},
		"all nodes start with a fault": {scenario{own: func(_, node int) finding.List {
			return problem(finding.WriteRefused, finding.Node(nameOf(node)), "")
		}}, "WriteRefused n00"},
		"an agent accuses a pod": {scenario{own: onSeven(problem("Forged", model.Ref{Kind: "Pod", Namespace: "shop", Name: "db"}, ""))}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			for _, size := range testkit.CoreSize([]int{10}, []int{10, 20}) {
				if got := strings.Join(x.warnings(t, size), ", "); got != x.want {
					t.Errorf("%d nodes: got the warnings %q, want %q", size, got, x.want)
				}
			}
		})
	}
}

// The controller creates one SRv6Node every 10 s until second 600, but never that of node 99.
func TestMissingSRv6NodeIsNoFaultWhileOthersAreCreated(t *testing.T) {
	const last = 600
	missing := finding.Finding{Code: finding.SRv6NodeMissing, Object: model.Ref{Kind: "SRv6Node", Name: nameOf(99)}, Severity: finding.Unready}
	s := scenario{own: func(int, int) finding.List { return finding.List{missing} }}
	c := New(staleSeconds*time.Second, "picot-system")
	nodes := map[string]Node{}
	var l coordinationv1.Lease
	for second := 0; second <= end; second += 10 {
		now := time.Duration(second) * time.Second
		if second <= last {
			nodes[nameOf(second/10)] = Node{}
		}
		s.renew(t, &l, second, 99, nodes)
		c.Renewed(&l, now)
		got := c.Findings(nodes, now)
		if (second <= last && len(got) != 0) || (second == end && len(got) != 1) {
			t.Fatalf("second %d: the findings are %q, want one only after the last SRv6Node", second, got)
		}
	}
}
