// SPDX-License-Identifier: Apache-2.0

package status

import (
	"encoding/json"
	"strings"

	"picot.dev/picot/internal/finding"
)

// UnmarshalJSON also accepts the status of a build without findings, which a new agent and kubectl picot read
// during an upgrade.
func (s *Status) UnmarshalJSON(text []byte) error {
	type Current Status // the same fields without this method
	both := struct {
		*Current
		finding.Older
	}{Current: (*Current)(s)}
	if err := json.Unmarshal(text, &both); err != nil {
		return err
	}
	s.Findings = append(s.Findings, both.About(finding.Node(s.Node))...)
	for _, reason := range both.Waiting {
		// This prefix is the only way in which those builds report the fact.
		s.OutOfSync = s.OutOfSync || strings.HasPrefix(reason, "desired state")
	}
	return nil
}
