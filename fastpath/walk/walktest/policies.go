// SPDX-License-Identifier: Apache-2.0

package walktest

import (
	"fmt"

	"picot.dev/picot/fastpath/conntrack"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// AddPolicies adds pods on node2, and policies that all select hosts A and B in both directions. Each policy allows one
// port and some of the pods. Only the last one allows A, B and D, on all UDP ports.
func (n *Node) AddPolicies(policies, pods int) {
	for i := range pods {
		n.Must(n.SetMember(Red, "node2", table.Segment(1000+i), Member(fmt.Sprint("app", i))))
	}
	for i := range policies {
		port := uint16(1 + i)
		rule := model.PolicyRule{
			Peers: []model.Peer{{Pods: Apps(fmt.Sprint("app", i))[0].Pods}},
			Ports: []model.PolicyPort{{Protocol: packet.ProtoUDP, First: port, Last: port}},
		}
		if i == policies-1 {
			rule.Peers[0].Pods = Apps("open")[0].Pods
			rule.Ports[0].First = 0
			rule.Ports[0].Last = 65535
		}
		d := model.Direction{Isolates: true, Rules: []model.PolicyRule{rule}}
		n.Must(n.SetPolicy(Red, &model.Policy{Namespace: "default", Name: fmt.Sprintf("p%04d", i), Ingress: d, Egress: d}))
	}
	for _, id := range []table.PortID{n.PortA, n.PortB} {
		p := *n.Snapshot().PortByID(id)
		p.Flows = conntrack.New(conntrack.Words)
		n.Must(n.SetPort(p))
	}
}
