// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
)

// status returns the agent's status, except for the information about address learning. Only the event loop
// may call it.
func (a *Agent) status() status.Status {
	s := a.node.Status()
	s.Applies, s.Held = a.applies, a.held.text()
	problems := a.allProblems()
	if a.kube != nil {
		s.API = a.kube.status()
		problems = append(problems, a.kube.fullPools()...)
	}
	pods := a.podReport()
	s.PodsMissingInterfaces, problems = pods.Missing, append(problems, pods.Problems...)
	s.Findings = slices.Concat(s.Findings, finding.Unconverted(s.Node, finding.Unready, a.waiting()...), finding.Unconverted(s.Node, finding.Problem, problems...)).Sorted()
	s.Ready = s.Findings.Ready()
	return s
}

// addGatewayHealth adds the health of the node's OVN gateway, if there is one, to the status. The OVN
// gateway is a separate process and does not affect s.Ready.
func addGatewayHealth(s *status.Status, h *control.GatewayHealth) {
	if h == nil {
		return
	}
	s.GatewayReady = &h.Ready
	s.Findings = append(s.Findings, finding.Unconverted(s.Node, finding.Problem, slices.Concat(h.Waiting, h.Problems)...)...)
}

// allProblems returns the event loop's problems that do not make the agent unready, sorted.
func (a *Agent) allProblems() []string {
	all := append(a.node.Problems(), a.problems...)
	if p := a.config.placement.Throttled; p != "" {
		all = append(all, p+": "+ThrottledRemedy)
	}
	if a.configProblem != "" {
		all = append(all, a.configProblem)
	}
	if a.secretProblem != "" && a.node.NeedsSecret() {
		all = append(all, a.secretProblem)
	}
	for _, text := range a.failing {
		if !slices.Contains(a.sourceErrors, text) {
			all = append(all, "desired state: "+text)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func fdbStatus(s *table.Snapshot) []status.FDBEntry {
	out := []status.FDBEntry{}
	for place, t := range s.AllFDB() {
		out = append(out, status.FDBEntry{
			Network: s.Networks[place.Net].Name, MAC: place.MAC.String(), Kind: t.Kind().String(), Where: where(s, t),
			Segment: uint32(t.Segment()), Static: t.Static(),
		})
	}
	slices.SortFunc(out, func(a, b status.FDBEntry) int {
		return cmp.Or(cmp.Compare(a.Network, b.Network), cmp.Compare(a.MAC, b.MAC))
	})
	return out
}

func neighborStatus(s *table.Snapshot) []status.Neighbor {
	out := []status.Neighbor{}
	for place, n := range s.AllNeighbors() {
		out = append(out, status.Neighbor{
			Network: s.Networks[place.Net].Name, IP: place.IP.String(), MAC: n.MAC().String(),
			Router: n.Router(), Static: n.Static(), Gateway: n.Gateway(),
		})
	}
	slices.SortFunc(out, func(a, b status.Neighbor) int {
		return cmp.Or(cmp.Compare(a.Network, b.Network), cmp.Compare(a.IP, b.IP))
	})
	return out
}

// routeStatus returns a row for each next hop of each route, by network and then in the order of spec.routes.
func routeStatus(s *table.Snapshot) []status.Route {
	out := []status.Route{}
	for i := range s.Networks {
		v := &s.Networks[i]
		for _, r := range v.Routes {
			for _, a := range r.Via {
				router := v.Router(a)
				row := status.Route{Network: v.Name, To: r.To.String(), Via: a.String(), State: router.State(), Reason: router.Reason}
				if !router.MAC.IsZero() {
					row.MAC, row.Where = router.MAC.String(), where(s, s.FDB(table.NetIndex(i), router.MAC.Uint64()))
				}
				out = append(out, row)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b status.Route) int { return cmp.Compare(a.Network, b.Network) })
	return out
}

// where returns the name of the local port or the other node that an FDB entry points to, or "".
func where(s *table.Snapshot, t table.Target) string {
	switch t.Kind() {
	case table.KindLocal:
		return s.Ports[t.Index()].Name
	case table.KindRemote:
		return s.Nodes[t.Index()].Name
	}
	return ""
}
