// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"net/netip"
	"strings"
	"testing"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/nodeaddrs"
)

// The agent refuses a locator (a node's SRv6 prefix) from its checkpoint file if the locator contains the node's own
// address. The agent removes an earlier agent's routes for that locator without waiting for the API server.
func TestCheckpointWithALocatorInUse(t *testing.T) {
	for _, node := range []int{0, 1} { // node 0 is this node, and node 1 is another one
		a, kernel, all := cluster(t, 3)
		owner, bad := routes.DefaultOwner(), bigNode(node).Locator
		kernel.PlantRoute(routes.Route{Table: owner.GuardTable, Prefix: bad, Metric: owner.Metric, Protocol: owner.Protocol, Unreachable: true})
		kernel.SetInUse([]nodeaddrs.InUse{{Prefix: bad, What: "the on-link prefix"}}, nil)
		a.syncOnce(a.Admit(all))
		left, err := owner.Find(kernel)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range left.Routes {
			if r.Prefix == bad {
				t.Errorf("node %d: the route %+v for the refused locator remains", node, r)
			}
		}
		if p := a.problems(); strings.Count(p, "\n") != 1 || !strings.Contains(p, "it covers the on-link prefix") {
			t.Errorf("node %d: the problems are %q, want one about the locator", node, p)
		}
	}
}

// The agent refuses a locator (a node's SRv6 prefix) that contains the API server's address. The agent keeps refusing
// that locator even after the node has lost its connection to the API server.
func TestLocatorThatCoversAConnection(t *testing.T) {
	a, kernel, all := cluster(t, 3)
	a.syncOnce(a.Admit(all))
	server := []nodeaddrs.InUse{{Prefix: netip.MustParsePrefix("fd00:53::1/128"), What: "the API server"}}
	n := bigNode(1)
	n.Locator = netip.MustParsePrefix("fd00:53::/64")
	d := model.Delta{Nodes: map[string]*model.Node{n.Name: n}}
	for _, connections := range [][]nodeaddrs.InUse{server, nil} {
		kernel.SetInUse(nil, connections)
		a.onRoutes()
		a.syncOnce(a.Admit(d))
		if got := a.tables.State().Nodes[n.Name].Locator; got != bigNode(1).Locator {
			t.Errorf("with %d connections the locator is %s", len(connections), got)
		}
	}
	a.syncOnce(a.Admit(model.Delta{Nodes: map[string]*model.Node{n.Name: nil}}))
	if p := a.refusals(); len(p) > 0 {
		t.Errorf("refusals remain after the SRv6Node was deleted: %q", p)
	}
}

func TestOnlyTheRefusalOfItsOwnNodeMakesTheAgentUnready(t *testing.T) {
	for node, want := range map[int]bool{0: true, 1: false} {
		a, _, _ := cluster(t, 2)
		n := bigNode(node)
		n.Unusable = true
		a.syncOnce(a.Admit(model.Delta{Nodes: map[string]*model.Node{n.Name: n}}))
		if _, refused := a.ownRefusal(); refused != want {
			t.Errorf("%s is refused: the agent of node-0 is unready: %t", n.Name, refused)
		}
	}
}

func TestRefusedNodeKeepsNoLocatorThatAnotherNodeTakes(t *testing.T) {
	a, kernel, all := cluster(t, 3)
	a.syncOnce(a.Admit(all))
	refused, heir := bigNode(1), bigNode(2)
	heir.Locator = refused.Locator
	refused.Locator = netip.MustParsePrefix("fd00:53::/64")
	kernel.SetInUse(nil, []nodeaddrs.InUse{{Prefix: refused.Locator, What: "the API server"}})
	a.syncOnce(a.Admit(model.Delta{Nodes: map[string]*model.Node{refused.Name: refused, heir.Name: heir}}))
	if got := a.tables.State().Nodes[refused.Name].Locator; got == heir.Locator {
		t.Errorf("two nodes have the locator %s", got)
	}
	corrected := bigNode(1)
	corrected.Locator = bigNode(9).Locator
	a.syncOnce(a.Admit(model.Delta{Nodes: map[string]*model.Node{corrected.Name: corrected}}))
	if left := a.refusals(); len(left) > 0 {
		t.Errorf("the refusal of one locator holds for the next: %v", left)
	}
}

func TestUplinkIsAttachedAgainOnlyForTheNodesOwnLocator(t *testing.T) {
	for node, want := range map[int]bool{0: true, 1: false} {
		a, _, all := cluster(t, 2)
		a.syncOnce(all)
		a.devices.Mutations()
		n := bigNode(node)
		n.Locator = bigNode(9).Locator
		a.syncOnce(a.Admit(model.Delta{Nodes: map[string]*model.Node{n.Name: n}}))
		if changes := a.devices.Mutations(); (len(changes) > 0) != want {
			t.Errorf("%s has a new locator: the uplink's changes are %q", n.Name, changes)
		}
	}
}
