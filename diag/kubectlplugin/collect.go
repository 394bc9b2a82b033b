// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"fmt"
	"maps"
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
type collected struct {
	byObject map[model.Ref][]reported
	ofPeers  []finding.Sighting // the agents' findings about other nodes, which are not in byObject
	cutOff   map[string]bool    // the nodes whose own findings explain why others do not reach them
}

// add adds the findings of one reporter.
func (c *collected) add(reporter string, list ...finding.Finding) {
	if c.cutOff == nil {
		c.cutOff = map[string]bool{}
	}
	for _, f := range list {
		s := finding.Sighting{Finding: f, By: reporter}
		if reporter != "" && reporter != "controller" && s.OfPeer() {
			c.ofPeers = append(c.ofPeers, s)
			continue
		}
		c.cutOff[reporter] = c.cutOff[reporter] || f.Explains()
		c.merge(reporter, f)
	}
}

// merge adds a finding to byObject, or adds its reporter to the entry of the same fault.
func (c *collected) merge(reporter string, f finding.Finding) {
	if c.byObject == nil {
		c.byObject = map[model.Ref][]reported{}
	}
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

// sorted returns one entry for each fault, the most severe first.
func (c *collected) sorted() []reported {
	all := []reported{}
	for _, list := range c.byObject {
		all = append(all, list...)
	}
	all = append(mergeLossyNodes(all), c.mergePaths()...)
	// NodeDown names the cause better than the agent's silence does.
	down := map[model.Ref]bool{}
	for _, x := range all {
		down[x.Object] = down[x.Object] || x.Code == finding.NodeDown
	}
	all = slices.DeleteFunc(all, func(x reported) bool { return x.Code == finding.AgentNotAnswering && down[x.Object] })
	slices.SortFunc(all, func(a, b reported) int { return finding.Compare(a.Finding, b.Finding) })
	return all
}

// mergeLossyNodes keeps one of the findings of nodes that lose packets to many others, if many nodes have one. They then
// share a cause, such as a switch. It keeps that of the node with the most lossy paths, because healthy nodes report too.
func mergeLossyNodes(all []reported) []reported {
	isLossy := func(x reported) bool { return x.Code == finding.PathLossy }
	lossy := slices.DeleteFunc(slices.Clone(all), func(x reported) bool { return !isLossy(x) })
	if len(lossy) <= finding.MaxBlamed {
		return all
	}
	x := slices.MinFunc(lossy, func(a, b reported) int {
		return cmp.Or(cmp.Compare(b.LossyPaths, a.LossyPaths), finding.Compare(a.Finding, b.Finding))
	})
	x.Cause += fmt.Sprintf("; %d more nodes lose packets to many others too", len(lossy)-1)
	return append(slices.DeleteFunc(all, isLossy), x)
}

// explains reports whether a finding about the other node itself is the cause of a sighting.
func (c *collected) explains(s finding.Sighting) bool {
	own := c.about(s.Object)
	silent := s.Code == finding.NodeSilent || s.Code == finding.NodeStarting || s.Code == finding.NodeDown || s.Code == finding.AgentNeverSeen
	switch {
	case c.lacksAgent(s.Object):
		return true
	case s.Code == finding.PathLossy && len(own.WithCode(finding.PathLossy)) > 0:
		return true
	case len(own.WithCode(finding.NoAgent)) > 0:
		return silent
	case len(own.WithCode(finding.AgentNotAnswering)) > 0:
		return s.Code != finding.NodeDown && !s.Code.Partial()
	}
	return silent && c.cutOff[s.Object.Name]
}

// mergePaths returns the entries for the findings about other nodes. The two ends of a single bad path each keep
// their own, because either may have the remedy. Those of a lossy path have the same one.
func (c *collected) mergePaths() (all []reported) {
	var same collected
	var paths []finding.Sighting
	for _, s := range c.ofPeers {
		switch {
		case c.explains(s):
		case s.Code == finding.NodeDown || s.Severity == finding.Note:
			same.merge(s.By, s.Finding)
		default:
			paths = append(paths, s)
		}
	}
	byFault := map[finding.Fault][]finding.Sighting{}
	for i, fault := range finding.Blame(paths) {
		byFault[fault] = append(byFault[fault], paths[i])
	}
	for fault, list := range byFault {
		if len(list) <= 2 && fault.Code != finding.PathLossy {
			for _, s := range list {
				same.merge(s.By, s.Finding)
			}
			continue
		}
		example := fault.Example(list)
		x := reported{Finding: example.Finding, ReportedBy: []string{example.By}}
		x.Cause += fault.Extent(list)
		for _, s := range list {
			if s.Object == x.Object {
				x.ReportedBy = appendUnique(x.ReportedBy, s.By)
			}
		}
		all = append(all, x)
	}
	for _, list := range same.byObject {
		all = append(all, list...)
	}
	return all
}

// maxOfCode is the number of problems with one code in the table output. JSON output has no limit.
const maxOfCode = 5

// problemsOf returns the findings as the table output has them. Nodes with the same finding share an entry.
func problemsOf(findings []reported) (all []model.Fault) {
	nodes := map[finding.Finding][]string{}
	indexOf := map[finding.Finding]int{}
	count := map[finding.Code]int{}
	for _, x := range findings {
		byOthers := slices.ContainsFunc(x.ReportedBy, func(by string) bool { return finding.Node(by) != x.Object })
		shares := x.Object.Kind == "Node" && (!byOthers || x.Code == finding.NodeDown)
		fault := finding.Finding{Code: x.Code, Cause: x.Disclosed().Cause, Remedy: x.Remedy}
		if shares && nodes[fault] != nil {
			nodes[fault] = append(nodes[fault], x.Object.Name)
			x.Object.Name = someOf(nodes[fault])
			all[indexOf[fault]] = cli.FaultOf(x.Finding)
			continue
		}
		count[x.Code]++
		if count[x.Code] > maxOfCode {
			continue
		}
		if shares {
			nodes[fault] = []string{x.Object.Name}
			indexOf[fault] = len(all)
		}
		p := cli.FaultOf(x.Finding)
		if byOthers {
			p.Cause = someOf(x.ReportedBy) + ": " + p.Cause
		}
		all = append(all, p)
	}
	for _, code := range slices.Sorted(maps.Keys(count)) {
		if more := count[code] - maxOfCode; more > 0 {
			all = append(all, model.Fault{Cause: fmt.Sprintf("%d more are in -o json [%s]", more, code)})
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
