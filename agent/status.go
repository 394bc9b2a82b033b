// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/release"
)

// status returns the part of the agent's status that the event loop knows. Only the loop may call it.
func (a *Agent) status() status.Status {
	s := a.node.Status()
	s.Applies, s.OutOfSync = a.applies, !a.desiredSynced || !a.sourceFindings.Ready()
	s.Findings = slices.Concat(a.loopFindings(), a.concurrentFindings())
	s.Ready = s.Findings.Ready()
	s.Version = release.Version()
	s.Restarts = a.restarts
	if a.kube != nil {
		s.API = a.kube.status()
		a.addUIDs(s.Ports)
	}
	return s
}

// addUIDs sets the UIDs of the ports' endpoints and pods.
func (a *Agent) addUIDs(rows []status.Port) {
	ports := a.node.Ports()
	for i, row := range rows {
		key := ports[row.Device].Endpoint
		rows[i].EndpointUID = a.node.State().Endpoints[key].UID
		if a.kube.pods != nil {
			rows[i].PodUID = a.kube.pods.PodUID(key)
		}
	}
}

// completeStatus adds the parts of the status for which the event loop must not wait.
func (a *Agent) completeStatus(ctx context.Context, s *status.Status) {
	s.Learning = a.learner.Status(ctx)
	others, gatewayReady := a.otherPrograms(ctx)
	s.Findings = append(s.Findings, others...).Sorted()
	s.GatewayReady = gatewayReady
}

// briefStatus returns the parts of the status that a summary needs. Only the event loop may call it.
func (a *Agent) briefStatus() status.Status {
	s := a.node.BriefStatus()
	s.Restarts = a.restarts
	s.Findings = slices.Concat(a.loopFindings(), a.concurrentFindings())
	return s
}

// summaryWithin limits how long a renewal of the node's Lease waits for the event loop.
const summaryWithin = time.Second

// summarizer returns a function that returns the JSON of a [status.Summary]. If the event loop is busy, the summary
// has the current findings and the previous numbers. Only one goroutine may call the function.
func (a *Agent) summarizer(ctx context.Context) func() string {
	s := status.Status{Node: a.config.NodeName}
	return func() string {
		wait, cancel := context.WithTimeout(ctx, min(summaryWithin, a.config.Leases.Interval))
		defer cancel()
		answer := make(chan status.Status, 1)
		go func() { _ = a.askAside(wait, "the summary of the status", func() { answer <- a.briefStatus() }) }()
		select {
		case s = <-answer:
		case <-wait.Done():
			s.Findings = a.findings()
		}
		s.Ready = s.Findings.Ready()
		others, _ := a.otherPrograms(ctx)
		s.Findings = append(s.Findings, others...)
		summary := s.Summary()
		summary.LastFailure = a.config.LastFailure
		text, _ := json.Marshal(summary) // it has no type that can fail
		return string(text)
	}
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

// routeStatus returns a row for each next hop of each route, by network and then in the order of its routes.
func routeStatus(s *table.Snapshot) []status.Route {
	out := []status.Route{}
	for i := range s.Networks {
		v := s.Networks[i]
		for j, r := range v.Routes {
			for _, a := range r.Via {
				router := v.Router(a)
				row := status.Route{Network: v.Name, To: r.To.String(), Via: a.String(), State: v.State(table.Route(j), a), Reason: router.Reason}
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
