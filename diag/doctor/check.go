// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
)

// Evaluate turns facts into a report. It does no I/O.
func Evaluate(c *Config, f *Facts) Report {
	r := Report{Node: c.Node}
	var denied []string
	var found finding.List
	for _, x := range slices.Concat(kernelChecks(c, f), placeChecks(c, f), deviceChecks(c, f), functionChecks(c, f), routingChecks(c, f), agentChecks(c, f)) {
		switch {
		case x.fault.Code == "":
			r.Checks = append(r.Checks, x)
		case x.denied && f.Host.Capabilities != nil: // the finding CapabilitiesMissing has the cause
			denied = append(denied, x.Check)
		default:
			found = append(found, x.fault)
		}
	}
	if len(denied) > 0 {
		slices.Sort(denied)
		r.Checks = append(r.Checks, c.subject("kernel").row(Info, "rights", "not checked without root: "+strings.Join(slices.Compact(denied), ", ")))
	}
	for _, text := range f.Holders {
		r.Checks = append(r.Checks, c.subject("kernel").row(Info, "processes", text))
	}
	r.Findings = append(merged(found), f.Reported...).Sorted()
	return r
}

// subject returns the subject of checks about the whole node.
func (c *Config) subject(part string) subject { return subject{part, finding.Node(c.Node)} }

// merged returns one finding for each code and object, with all their causes and each remedy once. Lockdown, for
// example, fails several kernel tests, but is one fault.
func merged(found finding.List) (list finding.List) {
	for _, f := range found {
		if len(list.WithCode(f.Code).About(f.Object)) > 0 {
			continue
		}
		var causes, remedies []string
		for _, same := range found.WithCode(f.Code).About(f.Object) {
			causes = append(causes, same.Cause)
			if same.Remedy != "" && !slices.Contains(remedies, same.Remedy) {
				remedies = append(remedies, same.Remedy)
			}
		}
		f.Cause, f.Remedy = strings.Join(causes, "; "), strings.Join(remedies, "; ")
		list = append(list, f)
	}
	return list
}
