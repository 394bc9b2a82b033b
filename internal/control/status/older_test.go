// SPDX-License-Identifier: Apache-2.0

package status

import (
	"encoding/json"
	"testing"

	"picot.dev/picot/internal/finding"
)

func TestStatusOfABuildWithoutFindingsIsUnderstood(t *testing.T) {
	for _, c := range []struct {
		fields    string
		severity  finding.Severity
		outOfSync bool
	}{
		{`"waiting": ["desired state: not in sync with its source yet"]`, finding.Unready, true},
		{`"waiting": ["uplink up0 has no carrier"]`, finding.Unready, false},
		{`"problems": ["desired state: connection refused"]`, finding.Problem, false},
		{`"outOfSync": true, "findings": [{"severity": "unready", "object": {"kind": "Node", "name": "n1"}}]`, finding.Unready, true},
	} {
		var s Status
		err := json.Unmarshal([]byte(`{"node": "n1", `+c.fields+`}`), &s)
		if err != nil || s.OutOfSync != c.outOfSync || len(s.Findings.About(finding.Node("n1")).Only(c.severity)) != 1 {
			t.Errorf("%s: %v, %+v", c.fields, err, s)
		}
	}
}
