// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"net/http"
	"slices"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/control/status"
)

// servePolicies answers "picot show policies" from the tables that the workers use.
func (a *Agent) servePolicies(w http.ResponseWriter, r *http.Request) {
	var rows []status.PortPolicies
	if a.runForRequest(w, r, func() { rows = a.policyStatus() }) {
		replyRows(w, rows)
	}
}

func (a *Agent) policyStatus() (rows []status.PortPolicies) {
	s := a.node.Snapshot()
	for device, attached := range a.node.Ports() {
		p := s.PortByID(attached.ID)
		if p == nil || p.External {
			continue
		}
		e := a.node.State().Endpoints[attached.Endpoint]
		row := status.PortPolicies{Device: device, Endpoint: attached.Endpoint.String(), Network: e.Network}
		row.Labels, _ = e.Profile.Text()
		selecting := func(d rules.Direction) (names []string) {
			for _, policy := range p.Policies.Selecting(d) {
				names = append(names, policy.Name)
				if policy.Invalid && !slices.Contains(row.Invalid, policy.Name) {
					row.Invalid = append(row.Invalid, policy.Name)
				}
			}
			return names
		}
		row.Ingress, row.Egress = selecting(rules.Ingress), selecting(rules.Egress)
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b status.PortPolicies) int { return cmp.Compare(a.Endpoint, b.Endpoint) })
	return rows
}
