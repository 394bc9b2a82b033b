// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"strings"
	"testing"
)

func TestOnlyAVWithALevelSetsTheLogLevel(t *testing.T) {
	for line, want := range map[string]string{
		"status -v 6":         "status --v 6",
		"-v 6 trace a b":      "--v 6 trace a b",
		"trace a -v 6 b":      "trace a --v 6 b",
		"trace -v6 a b -v":    "trace --v=6 a b -v",
		"trace a b -v=6":      "trace a b --v=6",
		"trace -v a b":        "trace -v a b",
		"trace a b -v=true":   "trace a b -v=true",
		"trace -v 6 b":        "trace -v 6 b",
		"trace -v a b -n x6":  "trace -v a b -n x6",
		"trace a -v 10.0.0.1": "trace a -v 10.0.0.1",
	} {
		if got := strings.Join(SpellOutLogLevel(strings.Fields(line)), " "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
