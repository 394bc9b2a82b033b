// SPDX-License-Identifier: Apache-2.0

package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// This file merges the findings of the running agents.

// reported returns one finding for each lasting fault that the running agents report.
func (c *Collector) reported(nodes map[string]Node, running map[string]*agent, now time.Duration) finding.List {
	var ofPeers []finding.Sighting
	shared := map[identity][]finding.Sighting{}
	own := map[identity][]ownSighting{}
	explained := map[string]bool{}
	for name, a := range running {
		for _, f := range a.findings {
			if f.Code == finding.SRv6NodeMissing && now-c.grew < startFactor*c.stale {
				continue // the controller is still creating SRv6Nodes
			}
			s := finding.Sighting{Finding: f, By: name}
			// A start cannot cause a mistake in an object.
			counts := !a.starting || f.Code.Rejected() || f.Code == finding.MTUTooLarge || f.Code == finding.ExternalPortUnusable
			lasts := counts && a.renewed > a.since[identityOf(f)]
			switch {
			case s.OfPeer():
				if counts {
					ofPeers = append(ofPeers, s)
				}
			case isShared(f):
				if lasts {
					shared[identityOf(f)] = append(shared[identityOf(f)], s)
				}
			default:
				explained[name] = explained[name] || (lasts && f.Explains())
				own[ownIdentity(f)] = append(own[ownIdentity(f)], ownSighting{s, lasts})
			}
		}
	}
	ofPeers = slices.DeleteFunc(ofPeers, func(s finding.Sighting) bool {
		return explained[s.By] || explained[s.Object.Name] || !c.shouldAnswer(s.Object.Name, nodes, running)
	})
	lasts := func(s finding.Sighting) bool { return c.pathFaultLasts(s, now) }
	return slices.Concat(c.mergeOwn(own, now), c.mergeShared(shared), c.paths.merge(ofPeers, lasts))
}

// shouldAnswer reports whether a node has a running agent that has finished starting, or is a peer without an agent.
func (c *Collector) shouldAnswer(name string, nodes map[string]Node, running map[string]*agent) bool {
	if a := running[name]; a != nil {
		return !a.starting
	}
	node, known := nodes[name]
	return known && !node.NeedsAgent && c.agents[name].since == nil
}

// pathFaultLasts reports whether both ends of a path have renewed their Leases well after its fault appeared. A node
// that has died does not, so its death causes only the warning NodeDown. The wait also lets most other reports of the
// same fault arrive.
func (c *Collector) pathFaultLasts(s finding.Sighting, now time.Duration) bool {
	reporter := c.agents[s.By]
	peer := c.agents[s.Object.Name]
	from := reporter.since[identityOf(s.Finding)] + c.stale/2
	if peer.holder == "" {
		return reporter.renewed >= from && now-peer.renewed > patienceFactor*c.stale
	}
	return reporter.renewed >= from && peer.renewed >= from
}

// isShared reports whether a finding is about an object that all nodes read.
func isShared(f finding.Finding) bool {
	kinds := []string{v1alpha1.KindNetwork, v1alpha1.KindSRv6Node, v1alpha1.KindFDBEntry, v1alpha1.KindNeighbor}
	return f.Object.Namespace == "" && slices.Contains(kinds, f.Object.Kind)
}

// onNode returns the finding as one about the reporter's Node. Its cause then names the object, such as a device.
func onNode(s finding.Sighting) finding.Finding {
	f := s.Finding
	f.Object = finding.Node(s.By)
	if f.Object != s.Object {
		f.Cause = fmt.Sprintf("%s: %s", s.Object, s.Cause)
	}
	return f
}

// ownSighting is a finding of an agent about its own node, or about a device, a file or the API server.
type ownSighting struct {
	finding.Sighting
	lasts bool
}

// ownIdentity returns an identity that is equal for all nodes that have the same fault.
func ownIdentity(f finding.Finding) identity {
	if f.Object.Kind == "Node" {
		f.Object.Name = ""
	}
	return identityOf(f)
}

// common is the warning about a fault that many nodes have.
type common struct {
	finding finding.Finding
	seen    time.Duration // when the node that it names last had the fault together with many others
}

// mergeOwn returns one finding for each lasting sighting. If many nodes have the same fault, they share a cause, such
// as a wrong setting, and get one finding. That one outlasts the reports, which end one by one.
func (c *Collector) mergeOwn(all map[identity][]ownSighting, now time.Duration) (found finding.List) {
	maps.DeleteFunc(c.common, func(_ identity, x common) bool { return now-x.seen > c.stale })
	for id, list := range all {
		nodes := map[string]bool{}
		var lasting finding.List
		mostPaths := 0
		for _, s := range list {
			nodes[s.By] = true
			mostPaths = max(mostPaths, s.LossyPaths)
			if s.lasts {
				lasting = append(lasting, onNode(s.Sighting))
			}
		}
		many := len(nodes) > finding.MaxBlamed
		if many {
			// Healthy nodes also lose packets to many others, but on fewer paths.
			lasting = slices.DeleteFunc(lasting, func(f finding.Finding) bool { return f.LossyPaths < mostPaths })
		}
		switch old, known := c.common[id]; {
		case known:
			if many && nodes[old.finding.Object.Name] {
				c.common[id] = common{old.finding, now}
			}
		case many && len(lasting) > 0:
			f := slices.MinFunc(lasting, finding.Compare)
			f.Cause += fmt.Sprintf(" (the same on %d more nodes)", len(nodes)-1)
			c.common[id] = common{f, now}
		default:
			found = append(found, lasting...)
		}
	}
	for _, x := range c.common {
		found = append(found, x.finding)
	}
	return found
}

// mergeShared returns one finding for each code and object. It keeps the previous one while any agent has its remedy,
// because a new remedy causes a new Event.
func (c *Collector) mergeShared(all map[identity][]finding.Sighting) finding.List {
	merged := map[identity]finding.Finding{}
	for id, list := range all {
		first := slices.MinFunc(list, func(a, b finding.Sighting) int { return cmp.Compare(a.By, b.By) })
		f := first.Finding
		if !f.Code.Rejected() {
			f.Cause += seenBy(first, list)
		}
		old, known := c.shared[id]
		if known && !f.Code.Rejected() && slices.ContainsFunc(list, func(s finding.Sighting) bool { return s.Remedy == old.Remedy }) {
			f = old
		}
		merged[id] = f
	}
	c.shared = merged
	return slices.Collect(maps.Values(merged))
}

// seenBy returns a clause that names the reporter of the example, and counts the others that report its object.
func seenBy(example finding.Sighting, list []finding.Sighting) string {
	others := map[string]bool{}
	for _, s := range list {
		if s.Object == example.Object && s.By != example.By {
			others[s.By] = true
		}
	}
	if len(others) == 0 {
		return fmt.Sprintf(" (seen on node %s)", example.By)
	}
	return fmt.Sprintf(" (seen on node %s and %d more)", example.By, len(others))
}

// paths remembers the warning to which each bad path belongs. Reports arrive and end one by one, and the blame would
// shift meanwhile. The zero value is ready to use.
type paths struct {
	warnings map[path]*warning
}

// path identifies the reports of both ends of a path about one kind of fault.
type path struct {
	a, b string
	code finding.Code
}

func pathOf(s finding.Sighting, f finding.Fault) path {
	return path{min(s.By, s.Object.Name), max(s.By, s.Object.Name), f.Code}
}

type warning struct {
	fault   finding.Fault
	finding finding.Finding
}

// merge returns one finding for each fault of which a sighting lasts.
func (p *paths) merge(list []finding.Sighting, lasts func(finding.Sighting) bool) (found finding.List) {
	next := map[path]*warning{}
	byFault := map[finding.Fault]*warning{}
	sightings := map[finding.Fault][]finding.Sighting{}
	faults := finding.Blame(list)
	for i, s := range list {
		sightings[faults[i]] = append(sightings[faults[i]], s)
		key := pathOf(s, faults[i])
		if w := p.warnings[key]; w != nil {
			next[key] = w
			byFault[w.fault] = w
		}
	}
	for i, s := range list {
		fault := faults[i]
		key := pathOf(s, fault)
		if next[key] != nil || !lasts(s) {
			continue
		}
		// While a partition heals, its last reports look like the faults of single nodes.
		w := cmp.Or(byFault[fault], byFault[finding.Fault{Code: fault.Code}])
		if w == nil {
			w = &warning{fault, describe(fault, sightings[fault])}
			byFault[fault] = w
		}
		next[key] = w
	}
	p.warnings = next
	for _, w := range byFault {
		found = append(found, w.finding)
	}
	return found
}

// describe returns the finding for a fault. It is about the blamed node, if there is one.
func describe(fault finding.Fault, list []finding.Sighting) finding.Finding {
	example := fault.Example(list)
	f := example.Finding
	if example.By == fault.Node {
		f = onNode(example)
	} else {
		f.Object = finding.Node(example.Object.Name)
		f.Cause += seenBy(example, list)
	}
	f.Cause += fault.Extent(list)
	return f
}
