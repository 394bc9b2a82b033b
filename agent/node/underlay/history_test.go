// SPDX-License-Identifier: Apache-2.0

package underlay

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/agent/kernel/routes/routestest"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// After each change of one node, the kernel has exactly the routes, rules and neighbours that a newly started agent
// would install.
func TestKernelStateDoesNotDependOnEarlierNodes(t *testing.T) {
	otherRouter := netip.MustParseAddr("fd00::fd")
	start := func() (*rig, *routestest.Kernel, model.Delta) {
		a, kernel, all := cluster(t, 4)
		kernel.SetNeighbor(routes.Neighbor{Link: uplinkIndex, IP: otherRouter,
			MAC: packet.MAC{2, 0, 0, 0, 9, 8}, Usable: true})
		reachable(t, kernel, bigNode(8))
		reachable(t, kernel, bigNode(9))
		return a, kernel, all
	}
	owned := func(kernel *routestest.Kernel) (list []string) {
		left, err := routes.DefaultOwner().Find(kernel)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range left.Routes {
			list = append(list, fmt.Sprintf("route to %s in table %d via %s", r.Prefix, r.Table, r.Gateway))
		}
		return append(list, fmt.Sprint("rules ", len(left.Rules)), fmt.Sprint("neighbours ", len(left.Neighbors)))
	}
	a, kernel, all := start()
	a.syncOnce(all)
	for _, step := range []struct {
		what   string
		node   int
		change func(*model.Node) // nil deletes the node
	}{
		{"a node leaves", 1, nil},
		{"a node gets another locator", 2, func(n *model.Node) { n.Locator = bigNode(9).Locator }},
		{"a node gets another next hop", 3, func(n *model.Node) { n.NextHop = otherRouter }},
		{"a node loses its next hop", 3, func(n *model.Node) { n.NextHop = netip.Addr{} }},
		{"a node joins with the locator of one that left", 4, func(n *model.Node) { n.Locator = bigNode(1).Locator }},
		{"a node without a next hop leaves", 3, nil},
		{"this node gets another locator", 0, func(n *model.Node) { n.Locator = bigNode(8).Locator }},
	} {
		node := bigNode(step.node)
		d := model.Delta{Nodes: map[string]*model.Node{}}
		d.Nodes[node.Name] = nil
		delete(all.Nodes, node.Name)
		if step.change != nil {
			step.change(node)
			d.Nodes[node.Name] = node
			all.Nodes[node.Name] = node
		}
		a.syncOnce(d)
		fresh, freshKernel, _ := start()
		fresh.syncOnce(all)
		got, want := owned(kernel), owned(freshKernel)
		extra := slices.DeleteFunc(slices.Clone(got), func(s string) bool { return slices.Contains(want, s) })
		missing := slices.DeleteFunc(want, func(s string) bool { return slices.Contains(got, s) })
		if len(extra)+len(missing) > 0 {
			t.Fatalf("%s: left over %q, missing %q", step.what, extra, missing)
		}
	}
}
