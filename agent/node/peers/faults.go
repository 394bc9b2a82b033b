// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/usertext"
)

// This file turns lost probes into findings with a likely cause. None of them makes the agent unready, because the
// fault may be the other node's.

// allowSRv6 is the remedy that is printed when a firewall drops SRv6 packets.
const allowSRv6 = "allow IPv6 next header 143 (43 with spec.via) and ICMPv6 between the locators of all nodes, in both directions"

// These are codes of ICMPv6 Destination Unreachable (RFC 4443 section 3.1). picot attributes all other codes
// to a firewall.
const (
	noRoute            = 0
	addressUnreachable = 3
)

// Findings implements [manager.Manager].
func (m *Manager) Findings() finding.List { return slices.Clone(m.findings) }

// PathProblems returns the faults that the probes have found, by node. It omits one bad path among good ones,
// which most flows do not take.
func (m *Manager) PathProblems() map[string]finding.Detail {
	all := map[string]finding.Detail{}
	for name, s := range m.sessions {
		if s.fault.Code != "" && s.fault.Code != finding.PathBroken {
			all[name] = s.fault.Detail()
		} else if s.lossy() {
			all[name] = m.pathLossy(s).Detail()
		}
	}
	return all
}

// PathWarnings returns, by node, the findings that may explain a lost frame although PathProblems omits them: one bad
// path among good ones, and the loss on this node's paths to many others.
func (m *Manager) PathWarnings() map[string]finding.Detail {
	all := map[string]finding.Detail{}
	own := m.findings.About(finding.Node(m.config.NodeName)).WithCode(finding.PathLossy)
	for name, s := range m.sessions {
		if s.fault.Code == finding.PathBroken {
			all[name] = s.fault.Detail()
		} else if len(own) > 0 && !s.lossy() {
			all[name] = own[0].Detail()
		}
	}
	return all
}

// collectFindings returns the nodes that are down, and the faults of the others. If no node answers and a
// fault of this node explains that, it returns that one fault in their place.
func (m *Manager) collectFindings() (list finding.List) {
	var faults finding.List
	anyAnswers := false
	probed := 0
	for name, s := range m.sessions {
		if s.liveness == down {
			list = append(list, finding.Down(name))
		}
		if s.probes == nil || !m.tables.Alive(name) {
			continue
		}
		probed++
		anyAnswers = anyAnswers || s.probes.liveness() == forwarding
		if s.fault.Severity == finding.Note {
			list = append(list, s.fault)
		} else if s.fault.Code != "" {
			faults = append(faults, s.fault)
		}
	}
	narrow := len(faults.WithCode(finding.UnderlayTooNarrow))
	if m.config.Transport == model.UDP && narrow > 1 && narrow == probed {
		own := underlayTooNarrow("the path to every other node")
		own.Object = finding.Node(m.config.NodeName)
		faults = finding.List{own}
	}
	if len(faults) > 0 && !anyAnswers {
		if own, found := m.underlay.ExplainSilence(); found {
			faults = finding.List{own}
		}
	}
	return slices.Concat(list, faults, m.lossFindings()).Sorted()
}

// checkLinks is the remedy for a lossy path. It names no node, so that the findings of both ends cause one Event.
const checkLinks = "check the cables, network cards (ip -s link), switches and routers between the nodes for errors and overload"

// lossFindings returns a finding for each lossy path. Many such paths get one finding about this node, which they have
// in common.
func (m *Manager) lossFindings() (list finding.List) {
	shares := map[string]float64{}
	sum := 0.0
	for name, s := range m.sessions {
		if s.lossy() && m.tables.Alive(name) {
			list = append(list, m.pathLossy(s))
			shares[name] = s.probes.lossCheck.share()
			sum += shares[name]
		}
	}
	if len(list) <= finding.MaxBlamed {
		return list
	}
	percent := int(math.Round(100 * sum / float64(len(list))))
	names := finding.Names(slices.Sorted(maps.Keys(shares)), finding.MaxBlamed)
	return finding.List{{
		Code: finding.PathLossy, Object: finding.Node(m.config.NodeName), Severity: finding.Problem,
		Cause:  fmt.Sprintf("the underlay loses about %d%% of the round trips between it and %d nodes (%s)", percent, len(shares), names),
		Remedy: checkLinks, LossyPaths: len(shares),
	}}
}

// pathLossy describes a path that loses a share of its packets.
func (m *Manager) pathLossy(s *session) finding.Finding {
	return finding.Finding{
		Code: finding.PathLossy, Object: finding.Node(s.name), Severity: finding.Problem,
		Cause:  fmt.Sprintf("the underlay loses about %.0f%% of the round trips between it and node %s", 100*s.probes.lossCheck.share(), m.config.NodeName),
		Remedy: checkLinks,
	}
}

// fault returns the finding about the path to a node, or the zero value.
func (m *Manager) fault(now time.Time, s *session, path tables.Path) (f finding.Finding) {
	p := s.probes
	switch {
	case p == nil:
		return f
	case p.short.failed() && p.fallingSilent():
		return s.fault
	case p.short.failed() && !p.unreachable():
		// Random loss now and then hits several probes in a row, but other lanes in each sweep.
		mayBeRandom := path.UDP.IsValid() || p.lossCheck.lost > 0
		if mayBeRandom && !p.steady && s.fault.Code != finding.PathBroken {
			return f
		}
		f = pathBroken(p, path)
	case !p.short.failed() && p.batchCheck.failed():
		f = m.batchesLost(path)
	case !p.short.failed() && path.UDP.IsValid():
		if !p.sizing.tooNarrow() && p.sizing.full >= path.BaseSize() {
			return f
		}
		f = underlayTooNarrow("the path to it")
	case !p.short.failed():
		return f
	case m.config.Transport == model.UDP && m.unpublished(s) && s.heard.IsZero():
		return finding.Finding{
			Code: finding.AgentNeverSeen, Object: finding.Node(s.name), Severity: finding.Note,
			Cause: "it does not answer, and no agent has ever written the status of its SRv6Node", Remedy: "if the node should have picot, check that its agent runs",
		}
	case m.config.Transport == model.UDP:
		f.Code = finding.NodeSilent
		f.Cause = fmt.Sprintf("it does not answer at UDP %s", path.UDP)
		f.Remedy = fmt.Sprintf("check that its agent runs at that address with the transport udp and this version of picot, that firewalls and security groups allow UDP to port %d "+
			"from any source port between all nodes, and that each SRv6Node has the key that picot key prints on its node", path.UDP.Port())
	default:
		f = m.nativeProbesLost(now, s, p.nextHopMAC(path))
	}
	if f.Code == finding.NodeSilent && m.starting(now, s) {
		f.Code = finding.NodeStarting
	}
	if len(path.NextHops) > 1 {
		f.Cause = fmt.Sprintf("by next hop %s, %s", p.nextHopMAC(path), f.Cause)
	}
	f.Object = finding.Node(s.name)
	f.Severity = finding.Problem
	return f
}

// starting reports whether a node has not answered yet, and its agent or this one may still be starting.
func (m *Manager) starting(now time.Time, s *session) bool {
	recent := min(now.Sub(s.appeared), now.Sub(m.publishedAt)) < finding.StartWithin
	return m.config.Learns && !s.stale && s.answered == 0 && s.probes.answeredAt.IsZero() && recent
}

// pathBroken describes a path that loses all probes, while the node answers on others.
func pathBroken(p *probes, path tables.Path) finding.Finding {
	if !path.UDP.IsValid() {
		return finding.Finding{
			Code:   finding.PathBroken,
			Cause:  fmt.Sprintf("one path to it is bad, so some flows fail, such as those with the flow label %#x", srv6.FlowLabel(p.flow)),
			Remedy: "check each link and router of the equal-cost routes and bonds between the two nodes, in both directions",
		}
	}
	lane := int(p.flow % udp.SourcePorts)
	bad := "one of the 16 paths to it is bad"
	if n := (p.badLanes | 1<<lane).count(); n > 1 {
		bad = fmt.Sprintf("%d of the 16 paths to it are bad", n)
	}
	return finding.Finding{
		Code:   finding.PathBroken,
		Cause:  fmt.Sprintf("%s, so some flows fail, such as those on path %d (normally from source port %d)", bad, lane+1, udp.FirstSourcePort+lane),
		Remedy: fmt.Sprintf("allow UDP to port %d from any source port, and check each link of the equal-cost routes and bonds between the two nodes, in both directions", path.UDP.Port()),
	}
}

// underlayTooNarrow describes a path that does not carry the smallest datagrams that the UDP transport chooses.
func underlayTooNarrow(where string) finding.Finding {
	return finding.Finding{
		Code: finding.UnderlayTooNarrow, Severity: finding.Problem,
		Cause:  fmt.Sprintf("%s does not carry packets of %d bytes", where, tables.BaseMTU),
		Remedy: fmt.Sprintf("raise the MTU of the underlay to %d or more, on the nodes and between them", tables.BaseMTU),
	}
}

// batchesLost describes a path that carries single datagrams, but no batches.
func (m *Manager) batchesLost(path tables.Path) finding.Finding {
	device := "UPLINK"
	if l, err := m.config.Routes.Link(path.UDPLink); err == nil {
		device = l.Name
	}
	return finding.Finding{
		Code:   finding.SegmentationBroken,
		Cause:  "single datagrams reach it, but batches do not, so the sender's network card or its driver corrupts them",
		Remedy: fmt.Sprintf("on node %s, run: ethtool -K %s tx-udp-segmentation off", m.config.NodeName, usertext.Shell(device)),
	}
}

// nextHopMAC returns the MAC of the next hop that the probes currently use.
func (p *probes) nextHopMAC(path tables.Path) packet.MAC {
	_, mac := path.NextHops[p.hop%len(path.NextHops)].Encap.MACs()
	return mac
}

// nativeProbesLost describes a native path that carries no probes.
func (m *Manager) nativeProbesLost(now time.Time, s *session, nextHop packet.MAC) (f finding.Finding) {
	nodes := m.tables.State().Nodes
	locator := nodes[s.name].Locator
	own := nodes[m.config.NodeName].Locator
	switch r := s.probes.short.report; {
	case s.probes.pings >= maxLostProbes-2:
		// The node answers ICMPv6 echo requests but not SRv6 probes. The number of echo replies may be two
		// below the number of lost probes. One is missing because echo requests start only after the first
		// lost probe. The other may still be on its way.
		f.Code = finding.PathFiltered
		f.Remedy = allowSRv6
		f.Cause = fmt.Sprintf("it answers ICMPv6, but not SRv6, so a firewall between %s and %s drops the workloads' packets", own, locator)
	case r.Type == packet.ICMPv6Unreachable && r.Code == noRoute:
		f.Code = finding.PathUnrouted
		f.Cause = fmt.Sprintf("it is unreachable, because router %s has no route to its locator", r.From)
		f.Remedy = fmt.Sprintf("add one to %s", locator)
	case r.Type == packet.ICMPv6Unreachable && r.Code == addressUnreachable:
		f.Code = finding.PathUnrouted
		f.Cause = fmt.Sprintf("it is unreachable, because router %s gets no answer from the next hop", r.From)
		f.Remedy = fmt.Sprintf("check that the node is up, and the router's route to %s", locator)
	case r.Type == packet.ICMPv6Unreachable:
		f.Code = finding.PathFiltered
		f.Cause = fmt.Sprintf("it is unreachable, because router %s filters the packets", r.From)
		f.Remedy = allowSRv6
	case r.Type == packet.ICMPv6TimeExceeded:
		f.Code = finding.PathLoops
		f.Cause = fmt.Sprintf("it is unreachable, because packets to it pass router %s in a loop", r.From)
		f.Remedy = fmt.Sprintf("correct the routes to %s", locator)
	case s.heard.After(s.probes.failing) && now.Sub(s.heard) < heardFor:
		f.Code = finding.PathOneWay
		f.Cause = "it does not answer, but its own packets arrive, so those to it are lost"
		f.Remedy = fmt.Sprintf("check that %s is the MAC of the next hop (ip -6 neigh), the routes to %s, and firewalls in that direction", nextHop, locator)
	default:
		f.Code = finding.NodeSilent
		f.Cause = "it does not answer"
		// A wrong MAC soon stops both directions: the other node's neighbour discovery gets no answer either.
		f.Remedy = fmt.Sprintf("check that its agent runs with the transport native, that %s is the MAC of the next hop (ip -6 neigh), "+
			"that the underlay has routes to the locators %s and %s, and that no firewall drops IPv6 between them", nextHop, locator, own)
	}
	return f
}
