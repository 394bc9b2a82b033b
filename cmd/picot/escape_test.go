// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

func TestNamesDoNotControlTheTerminal(t *testing.T) {
	const controls = "\x1b\u009b\u202e"
	const name = "a" + controls + "[2J"
	s := status.Status{Ready: true, Node: name, Ports: []status.Port{{Device: name}}, Findings: finding.List{{Severity: finding.Note, Cause: name}}}
	runDir := " --run-dir " + answering(t, func() any { return s })
	for _, line := range []string{"status", "status -o json", "show ports", "show ports -o wide", "show ports -o json"} {
		if got := printed(t, line+runDir); strings.ContainsAny(got, controls) || !strings.Contains(got, `a\u001b\u009b\u202e[2J`) {
			t.Errorf("%s prints %q, want the name with escapes", line, got)
		}
	}
}

func TestProgramsReadNamesUnchanged(t *testing.T) {
	const name = "a\u202eb"
	runDir := answering(t, func() any { return status.Status{Ready: true, Node: name} })
	for _, format := range []string{"json", "yaml"} {
		var got struct{ Node string }
		testkit.Must(t, yaml.Unmarshal([]byte(printed(t, "status -o "+format+" --run-dir "+runDir)), &got))
		if got.Node != name {
			t.Errorf("-o %s has the node %q, want %q", format, got.Node, name)
		}
	}
}
