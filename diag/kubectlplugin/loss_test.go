// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// lossyCluster returns the status of each of 100 agents, if the paths for which lossy returns true lose packets.
func lossyCluster(lossy func(a, b int) bool) (all []status.Status) {
	for a := range 100 {
		s := status.Status{Node: fmt.Sprint("node", a)}
		about := func(node string) finding.Finding {
			cause := fmt.Sprintf("the underlay loses about %d%%, says %s", 9+a%3, s.Node)
			return finding.Finding{Code: finding.PathLossy, Object: finding.Node(node), Severity: finding.Problem, Cause: cause, Remedy: "check the cables"}
		}
		for b := range 100 {
			if a != b && (lossy(a, b) || lossy(b, a)) {
				s.Nodes = append(s.Nodes, status.Node{Node: fmt.Sprint("node", b), Lossy: true})
				s.Findings = append(s.Findings, about(fmt.Sprint("node", b)))
			}
		}
		if len(s.Findings) > finding.MaxBlamed {
			s.Findings = finding.List{about(s.Node)}
			s.Findings[0].LossyPaths = len(s.Nodes)
		}
		all = append(all, s)
	}
	return all
}

func TestOneCauseOfLossIsOneLine(t *testing.T) {
	for name, x := range map[string]struct {
		lossy func(a, b int) bool
		want  string
	}{
		"one path":                       {func(a, b int) bool { return a == 7 && b == 8 }, "Node node8: the underlay loses about 10%, says node7"},
		"one node":                       {func(a, _ int) bool { return a == 7 }, "Node node7: the underlay loses about 10%"},
		"one node that has two partners": {func(a, b int) bool { return a == 7 && b < 2 }, "Node node7: the underlay loses"},
		"a rack":                         {func(a, _ int) bool { return a < 10 }, "99 more nodes lose packets"},
		"a rack without the first node":  {func(a, _ int) bool { return a >= 12 && a < 16 }, "Node node12: the underlay loses"},
	} {
		t.Run(name, func(t *testing.T) {
			agents := lossyCluster(x.lossy)
			var nodes []string
			var all, tested collected
			for _, s := range agents {
				nodes = append(nodes, s.Node)
			}
			for _, s := range agents {
				all.add(s.Node, s.Summary().Findings...)
				tested.add(s.Node, lossesAmong(nodes, &s)...)
			}
			if lines := oneLineEach(problemsOf(all.sorted())); len(lines) != 1 || !strings.Contains(lines[0], x.want) {
				t.Errorf("status prints %q, want one line with %q", lines, x.want)
			}
			var out bytes.Buffer
			err := printChecks(&out, lossChecks(&tested))
			if text := testkit.Unwrap(out.String()); !errors.Is(err, ErrReported) || strings.Count(text, "FAIL") != 1 || !strings.Contains(text, x.want) {
				t.Errorf("the connectivity test returns %v, and prints:\n%s", err, &out)
			}
			good := nodes[20:]
			if slices.ContainsFunc(agents[20:], func(s status.Status) bool { return len(lossesAmong(good, &s)) > 0 }) {
				t.Error("a test of the other nodes fails")
			}
		})
	}
}
