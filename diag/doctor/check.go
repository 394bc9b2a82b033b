// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"
	"strings"
)

// Evaluate turns facts into a report with a result for each check and a remedy for each fault. It does no
// I/O.
func Evaluate(c *Config, f *Facts) Report {
	node, locator := slices.Concat(kernelChecks(c, f), placeChecks(c, f), deviceChecks(c, f)), locatorChecks(c, f)
	t := findTransports(c, f, slices.Concat(node, locator))
	checks := slices.Concat(t.excuse(node), mtuChecks(c, f, t), t.excuse(locator), t.checks(), externalChecks(f), agentChecks(c, f))
	if f.Host.Capabilities != nil {
		checks = mergeDenied(checks)
	}
	return newReport(c.Node, checks)
}

// mergeDenied replaces the checks that failed for lack of privileges with one warning that lists them.
func mergeDenied(checks []Check) (out []Check) {
	var names []string
	for _, c := range checks {
		if c.Remedy != remedyRights {
			out = append(out, c)
			continue
		}
		if name := strings.TrimSpace(c.Check + " " + c.Object); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	if len(names) > 0 {
		rights := subject{"kernel", ""}.warn("rights", remedyRights, "%d checks need root: %s", len(names), strings.Join(names, ", "))
		out = slices.Insert(out, min(1, len(out)), rights)
	}
	return out
}
