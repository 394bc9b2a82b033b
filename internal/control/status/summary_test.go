// SPDX-License-Identifier: Apache-2.0

package status

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// The summary stays small, no matter how many findings (reported problems) and drops the tenants cause. The tenants'
// findings do not push findings with other codes out of the summary.
func TestSummaryIsBounded(t *testing.T) {
	s := Status{Node: "node1", Findings: finding.List{{Code: finding.NodeSilent, Object: finding.Node("node2"), Severity: finding.Problem}}}
	for i := range 1000 {
		object := model.Ref{Kind: "NetworkEndpoint", Namespace: "tenant", Name: fmt.Sprint(i)}
		s.Findings = append(s.Findings, finding.Finding{Code: finding.ObjectInvalid, Object: object, Severity: finding.Problem, Cause: strings.Repeat("<", 100)})
		s.LastMinute = append(s.LastMinute, Recent{Device: fmt.Sprint(i), Dropped: map[string]uint64{"spoofed_ip": uint64(i)}})
	}
	got := s.Summary()
	if text, err := json.Marshal(got); err != nil || len(text) > 9<<10 {
		t.Errorf("the summary has %d bytes (%v), want at most 9 KiB", len(text), err)
	}
	omitted := got.Findings.WithCode(finding.FindingsOmitted).Only(finding.Problem)
	if len(got.Findings.WithCode(finding.NodeSilent)) != 1 || len(omitted) != 1 ||
		!strings.Contains(omitted[0].Cause, fmt.Sprintf(" %d more", len(s.Findings)-len(got.Findings)+1)) {
		t.Errorf("want NodeSilent and the number of omitted findings in %q", got.Findings.Strings())
	}
	if got.Drops[0].Device != "999" {
		t.Errorf("the first entry of the drops is %+v, want the one with the highest count", got.Drops[0])
	}
}

func TestTenantsFindingsHideNoProblem(t *testing.T) {
	var s Status
	for i := range 10 {
		name := fmt.Sprint(i)
		s.Findings = append(s.Findings, finding.Finding{Code: finding.NodeSilent, Object: finding.Node(name), Severity: finding.Problem},
			finding.Finding{Code: finding.NetworkInterfaceMissing, Object: model.Ref{Kind: "Pod", Name: name}, Severity: finding.Workload, Cause: strings.Repeat("<", 600)})
	}
	got := s.Summary().Findings
	if len(got.WithCode(finding.NodeSilent)) != 10 || len(got.WithCode(finding.FindingsOmitted).Only(finding.Workload)) != 1 {
		t.Errorf("want all 10 problems, and only findings of workloads omitted: %.80q", got.Strings())
	}
}
