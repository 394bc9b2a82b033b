// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"slices"
	"strings"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// reported is a finding together with the programs that report it.
type reported struct {
	finding.Finding
	// ReportedBy has the names of the nodes, or "controller". It is empty for a finding of kubectl picot itself.
	ReportedBy []string `json:"reportedBy,omitempty"`
}

// collected holds the findings of a cluster, each of them once. The zero value is empty.
type collected struct{ byObject map[model.Ref][]reported }

// add adds the findings of one reporter.
func (c *collected) add(reporter string, list ...finding.Finding) {
	if c.byObject == nil {
		c.byObject = map[model.Ref][]reported{}
	}
	for _, f := range list {
		known := c.byObject[f.Object]
		i := slices.IndexFunc(known, func(x reported) bool { return sameFault(x.Finding, f) && !slices.Contains(x.ReportedBy, reporter) })
		if i < 0 {
			i, known = len(known), append(known, reported{Finding: f})
		}
		if !known[i].Severity.AtLeast(f.Severity) {
			known[i].Finding = f
		}
		if reporter != "" {
			known[i].ReportedBy = append(known[i].ReportedBy, reporter)
		}
		c.byObject[f.Object] = known
	}
}

// sameFault reports whether the findings of two reporters about one object describe the same fault. Each
// reporter may see other details of the cause, but a remedy that only one of them needs must not be lost.
func sameFault(a, b finding.Finding) bool {
	return a.Code == b.Code && (a.Remedy == b.Remedy || a.Code.Rejected())
}

func (c *collected) about(object model.Ref) (list finding.List) {
	for _, x := range c.byObject[object] {
		list = append(list, x.Finding)
	}
	return list
}

// lacksAgent reports whether the node has a problem with one of the codes for a missing agent.
func (c *collected) lacksAgent(node model.Ref) bool {
	return len(c.about(node).AtLeast(finding.Problem).WithCode(finding.NodeNotReady, finding.AgentNotRunning, finding.NoAgent)) > 0
}

// sorted returns the findings, the most severe first. It omits that a node without an agent is silent.
func (c *collected) sorted() []reported {
	all := []reported{}
	for object, list := range c.byObject {
		for _, x := range list {
			silent := x.Code == finding.NodeSilent || x.Code == finding.NodeDown || x.Code == finding.AgentNeverSeen
			if !silent || (!c.lacksAgent(object) && len(c.about(object).WithCode(finding.NoAgent)) == 0) {
				all = append(all, x)
			}
		}
	}
	slices.SortFunc(all, func(a, b reported) int { return finding.Compare(a.Finding, b.Finding) })
	return all
}

// lines formats findings as text. Nodes of which each has the same finding about itself share a line.
func lines(findings []reported) (all []string) {
	nodes, lineOf := map[string][]string{}, map[string]int{}
	for _, x := range findings {
		text := fmt.Sprintf(": %s [%s]", cli.OneLine(x.Text()), x.Code)
		switch byOthers := slices.ContainsFunc(x.ReportedBy, func(by string) bool { return finding.Node(by) != x.Object }); {
		case byOthers:
			all = append(all, someOf(x.ReportedBy)+": "+x.Object.String()+text)
		case x.Object.Kind != "Node":
			all = append(all, x.Object.String()+text)
		default:
			if nodes[text] == nil {
				lineOf[text] = len(all)
				all = append(all, "")
			}
			nodes[text] = append(nodes[text], x.Object.Name)
			names := someOf(nodes[text])
			if x.Code == finding.NoRoomForUpgrade { // the operator must make room on each of them
				names = strings.Join(nodes[text], ", ")
			}
			all[lineOf[text]] = "Node " + names + text
		}
	}
	return all
}

// someOf lists a few names, or the first of many.
func someOf(names []string) string {
	if len(names) > 3 {
		return fmt.Sprintf("%s and %d more", names[0], len(names)-1)
	}
	return strings.Join(names, ", ")
}
