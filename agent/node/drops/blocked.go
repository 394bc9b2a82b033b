// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"fmt"
	"slices"
	"time"

	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// This file finds the workloads that cannot use their network because of their own MAC or address. It looks only at
// the ports for which a worker has reported a [walk.Refusal].

const (
	// firstWait is how long all frames of a port must be dropped before it counts as blocked. The time doubles with
	// each report, up to maxWait, so that a workload cannot cause many writes of its endpoint's status.
	firstWait = 10 * time.Second
	maxWait   = 10 * time.Minute
	// minRefusals is the number of dropped frames that a finding needs. A host sends three ARP requests.
	minRefusals = 3
	// forgetAfter is how long refusals are remembered. It exceeds the pauses of a DHCP client that gets no answer.
	forgetAfter = 10 * time.Minute
)

// suspect is the state of a port whose frames were refused.
type suspect struct {
	endpoint model.EndpointKey
	port     table.Port // the settings under which the frames were refused
	wait     time.Duration

	latest   walk.Refusal
	latestAt time.Time
	// passed is the port's count of forwarded and answered frames. The walk has reported "count" refusals since it
	// last grew, the first of them at "since".
	passed uint64
	count  int
	since  time.Time

	// outside counts the requests from addresses outside the prefixes, whether or not other frames pass.
	outside       int
	latestOutside walk.Refusal
	outsideAt     time.Time

	blockedBy walk.Refusal // zero unless all frames are dropped
	found     finding.Finding
}

func (s *suspect) blocked() bool { return s.blockedBy != walk.Refusal{} }

func (s *suspect) add(now time.Time, r walk.Refusal) {
	if s.count == 0 || now.Sub(s.latestAt) > forgetAfter {
		s.count, s.since = 0, now
	}
	s.count++
	s.latest, s.latestAt = r, now
	// A finding keeps its address, because each new text is an Event, and the workload chooses the addresses.
	if r.Reason == walk.ReasonUnansweredUnknown && (s.outside < minRefusals || r.IP == s.latestOutside.IP) {
		s.outside++
		if r.Checked {
			s.outside += minRefusals
		}
		s.latestOutside = r
		s.outsideAt = now
	}
}

// judge updates the finding from the port's current settings and counters.
func (s *suspect) judge(now time.Time, p *table.Port, n *table.NetworkView, c *ledger.Counters) {
	forwarded := c.Verdicts[walk.Local] + c.Verdicts[walk.Remote]
	passed := forwarded + c.Verdicts[walk.Answered]
	// An administrator may have applied the remedy. A dormant port has no guest that could be blocked.
	changed := p.Dormant || p.MAC != s.port.MAC || p.Security != s.port.Security || !slices.Equal(p.IPs, s.port.IPs)
	if changed || (s.outside > 0 && n.Contains(s.latestOutside.IP)) {
		*s = suspect{endpoint: s.endpoint, port: *p, wait: s.wait, passed: passed, latestAt: s.latestAt}
		return
	}
	if passed > s.passed {
		s.passed = passed
		s.count = 0
		s.blockedBy = walk.Refusal{}
	}
	if now.Sub(s.outsideAt) > forgetAfter {
		s.outside = 0
	}
	// A workload that has worked before must keep failing. One burst of forged frames does not show that.
	until := s.latestAt
	if forwarded == 0 {
		until = now
	}
	switch {
	case s.count >= minRefusals && until.Sub(s.since) >= s.wait && s.latest != s.blockedBy:
		s.blockedBy = s.latest
		s.count = 0
		s.wait = min(2*s.wait, maxWait)
		fallthrough
	case s.blocked():
		s.found = s.describe(s.blockedBy, n)
	case s.outside >= minRefusals:
		s.found = s.describe(s.latestOutside, n)
	default:
		s.found = finding.Finding{}
	}
}

func (s *suspect) describe(r walk.Refusal, n *table.NetworkView) finding.Finding {
	f := finding.Finding{Code: finding.AllFramesDropped, Object: tables.PortRef(s.endpoint), Severity: finding.Workload}
	const dropsAll = "port security drops all that the workload sends, because it uses "
	switch {
	case r.Reason == walk.ReasonSpoofedMAC:
		f.Cause = fmt.Sprintf(dropsAll+"the MAC %s, and its endpoint has %s", r.MAC, s.port.MAC)
		f.Remedy = fmt.Sprintf("give the workload the MAC %s, or its endpoint the MAC %s; for a VM, set macAddress of its interface and restart it", s.port.MAC, r.MAC)
		f.Remedy += ". If it needs several MACs, as for a macvlan, and all members trust it, give it portSecurity: None in spec.grants of Network " + n.Name
	case n.Contains(r.IP):
		f.Cause = fmt.Sprintf(dropsAll+"the address %s, which its endpoint does not have", r.IP)
		f.Remedy = fmt.Sprintf("let the workload use its endpoint's addresses, as by DHCP, or ask for %s, or set spec.portSecurity: MAC in Network %s", r.IP, n.Name)
		if n.IsPlainSwitch() {
			f.Remedy = fmt.Sprintf("set spec.portSecurity: MAC in Network %s, so that its guests may choose their addresses", n.Name)
		}
		if n.DHCP.ServerInNetwork {
			f.Remedy = fmt.Sprintf("set spec.portSecurity: MAC in Network %s, because picot does not know the leases of its DHCP server", n.Name)
		}
	default:
		f.Code = finding.WorkloadOutsidePrefixes
		f.Cause = fmt.Sprintf("the workload uses the address %s, and picot resolves only addresses in spec.prefixes of Network %s", r.IP, n.Name)
		f.Remedy = fmt.Sprintf("add the subnet of %s to spec.prefixes, and the addresses that guests choose themselves to spec.allocation.exclude", r.IP)
		if n.External.Enabled() && len(n.Allocation.Ranges) == 0 {
			f.Remedy = fmt.Sprintf("add the subnet of %s to spec.prefixes, or remove that field so that the Network takes any subnet", r.IP)
		}
		if s.port.Security == model.SecurityMACAndIP {
			f.Remedy += "; also set spec.portSecurity: MAC, because port security MACAndIP allows only an endpoint's addresses"
		}
		if len(s.port.Addresses) > 0 {
			// A VM that has migrated from another Network still has the lease of that one.
			f.Remedy = "renew the workload's DHCP lease, so that it uses its endpoint's addresses. Only if you have set the address by hand, " + f.Remedy
		}
	}
	return f
}

// checkRefusals reads the workers' reports, and returns true if a finding has changed.
func (m *Manager) checkRefusals(now time.Time) (changed bool) {
	snapshot := m.tables.Last()
	if snapshot == nil {
		return false
	}
	m.engine.Refusals().Drain(outbox.All, func(r walk.Refusal) {
		if p := snapshot.PortByID(r.Port); p != nil {
			m.suspectOf(p).add(now, r)
		}
	})
	for id, s := range m.suspects {
		found, blocked := s.found, s.blocked()
		p := snapshot.PortByID(id)
		if p == nil || (found.Code == "" && now.Sub(s.latestAt) > forgetAfter) {
			delete(m.suspects, id)
			changed = changed || found.Code != ""
			continue
		}
		// A guest with a wrong address still answers the queries of a switch outside.
		c := m.engine.Counters(id.Index())
		c.Verdicts[walk.Local] -= min(c.Verdicts[walk.Local], m.engine.ForwardedReports(p))
		s.judge(now, p, snapshot.Networks[p.Net], &c)
		changed = changed || s.found != found || s.blocked() != blocked
	}
	return changed
}

func (m *Manager) suspectOf(p *table.Port) *suspect {
	s := m.suspects[p.ID]
	if s == nil {
		s = &suspect{endpoint: m.endpointOf(p.ID), port: *p, wait: firstWait}
		m.suspects[p.ID] = s
	}
	return s
}

// Findings reports the workloads that use a MAC or an address that cannot work, or that receive too slowly, and the
// LANs that lose heartbeats. Other drops are no fault.
func (m *Manager) Findings() finding.List {
	list := m.lans.findings()
	for _, s := range m.suspects {
		if s.found.Code != "" {
			list = append(list, s.found)
		}
	}
	for e := range m.slow {
		list = append(list, slowFinding(e))
	}
	return list
}

// Blocked returns the cause and the remedy for each endpoint all of whose frames are dropped.
func (m *Manager) Blocked() map[model.EndpointKey]string {
	blocked := map[model.EndpointKey]string{}
	for _, s := range m.suspects {
		if s.blocked() {
			blocked[s.endpoint] = s.found.Text()
		}
	}
	return blocked
}
