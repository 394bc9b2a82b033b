// SPDX-License-Identifier: Apache-2.0

package reconcile

import "picot.dev/picot/internal/finding"

// Findings wraps the messages of NotReady and Problems.
func (r *Reconciler) Findings() (l finding.List) {
	add := func(s finding.Severity, text string) {
		l = append(l, finding.Finding{Code: "Unconverted", Object: finding.Node(r.config.NodeName), Severity: s, Cause: text})
	}
	r.NotReady(func(_, text string) { add(finding.Unready, text) })
	for _, text := range r.Problems() {
		add(finding.Problem, text)
	}
	return l
}
