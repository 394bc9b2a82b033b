// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/model"
)

// A checkpoint does not bring back a locator that covers the node's address, and the rules that an
// earlier agent made for it go before the API server answers.
func TestCheckpointWithALocatorInUse(t *testing.T) {
	for _, node := range []int{0, 1} { // this node's, and another's
		a, kernel, all := cluster(t, 3)
		owner, bad := routes.DefaultOwner(), bigNode(node).Locator
		kernel.PlantRoute(routes.Route{Table: owner.GuardTable, Prefix: bad, Metric: owner.Metric, Protocol: owner.Protocol, Unreachable: true})
		kernel.SetInUse([]routes.InUse{{Prefix: bad, What: "the on-link prefix"}}, nil)
		a.syncOnce(a.Admit(all))
		left, err := owner.Find(kernel)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range left.Routes {
			if r.Prefix == bad {
				t.Errorf("node %d: route %+v", node, r)
			}
		}
		if p := a.problems(); strings.Count(p, "\n") != 1 || !strings.Contains(p, "it covers the on-link prefix") {
			t.Errorf("node %d: problems %q", node, p)
		}
	}
}

// A locator that covers the API server stays refused while the node has no connection to it.
func TestLocatorThatCoversAConnection(t *testing.T) {
	a, kernel, all := cluster(t, 3)
	a.syncOnce(a.Admit(all))
	server := []routes.InUse{{Prefix: netip.MustParsePrefix("fd00:53::1/128"), What: "the API server"}}
	n := bigNode(1)
	n.Locator = netip.MustParsePrefix("fd00:53::/64")
	d := model.Delta{Nodes: map[string]*model.Node{n.Name: n}}
	for _, connections := range [][]routes.InUse{server, nil} {
		kernel.SetInUse(nil, connections)
		a.onRoutes()
		a.syncOnce(a.Admit(d))
		if got := a.tables.State().Nodes[n.Name].Locator; got != bigNode(1).Locator {
			t.Errorf("with %d connections the locator is %s", len(connections), got)
		}
	}
	a.syncOnce(a.Admit(model.Delta{Nodes: map[string]*model.Node{n.Name: nil}}))
	if p := a.refusals(); len(p) > 0 {
		t.Errorf("after the SRv6Node is deleted: %q", p)
	}
}
