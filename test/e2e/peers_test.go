// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// When a fault blocks the packets between two nodes, the agent reports a problem with the likely cause until the fault
// is repaired. The test creates faults on the router between the nodes, and then stops the second node's agent.
func TestProbesNameWhatIsBetweenTheNodes(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "ip6tables")
	began := time.Now()
	d := newDuo(t, overNative, "", nil)
	router := func(script string) {
		t.Helper()
		out, err := d.Underlay().Run(testkit.Context(t), "sh", "-ec", script)
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
	}
	// problem waits until the first node reports a problem with this text about the second node. With an empty text, it
	// waits until no problem is reported.
	problem := func(want string) status.Node {
		t.Helper()
		s, err := d.n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
			text := strings.Join(s.Findings.Only(finding.Problem).Strings(), "\n")
			matches := func(got string) bool { return (got == "") == (want == "") && strings.Contains(got, want) }
			n := s.Nodes[0]
			if n.Answered == 0 || !matches(n.Error) || !matches(text) {
				return fmt.Errorf("want %q: %+v, problems %q", want, n, s.Findings)
			}
			return nil
		})
		testkit.Must(t, err)
		return s.Nodes[0]
	}
	if n := problem(""); n.RTT <= 0 || n.RTT > time.Since(began).Seconds() {
		t.Errorf("the round-trip time is %v s, want more than 0 and less than the age of the agent", n.RTT)
	}
	filter := "ip6tables -%s FORWARD -d " + d.n2.Locator.String() + " -j %s"
	for _, x := range []struct{ name, broken, repaired, say string }{
		{"route missing", "ip -6 route del " + d.n2.Locator.String(), fmt.Sprintf("ip -6 route add %s via %s", d.n2.Locator, d.n2.Address), "has no route to its locator: add one to " + d.n2.Locator.String()},
		{"route back missing", "ip -6 route del " + d.n1.Locator.String(), fmt.Sprintf("ip -6 route add %s via %s", d.n1.Locator, d.n1.Address), "Node node2: it does not answer: check"},
		{"dropped", fmt.Sprintf(filter, "A", "DROP"), fmt.Sprintf(filter, "D", "DROP"), "Node node2: it does not answer, but its own packets arrive"},
		{"only ICMPv6 passes", "ip6tables -A FORWARD -p 143 -j DROP", "ip6tables -F FORWARD", "answers ICMPv6, but not SRv6"},
		{"rejected", fmt.Sprintf(filter, "A", "REJECT --reject-with icmp6-adm-prohibited"), fmt.Sprintf(filter, "D", "REJECT --reject-with icmp6-adm-prohibited"), "filters the packets"},
	} {
		t.Log(x.name)
		router(x.broken)
		problem(x.say)
		router(x.repaired)
		problem("")
	}
	testkit.Must(t, d.n2.Stop(testkit.Context(t)))
	if n := problem("Node node2: it does not answer: check that its agent runs"); n.RecentLoss == 0 {
		t.Errorf("the status shows no lost probes to the stopped node: %+v", n)
	}
	testkit.Must(t, d.n2.Start(testkit.Context(t)))
	problem("")
}
