// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// simKey is a MAC or an address in a network.
type simKey struct{ network, address string }

type simOwner struct {
	node, endpoint, mac string
	static              bool
}

// owners returns the bindings that the API server has.
func (c *simCluster) owners() map[simKey]simOwner {
	all := map[simKey]simOwner{}
	for _, b := range apisim.All[*v1alpha1.FDBEntry](c.server) {
		all[simKey{string(b.Spec.Network), string(b.Spec.MAC)}] = simOwner{b.Status.ManagingNode, b.Status.Endpoint.Name, string(b.Spec.MAC), b.Spec.Source == v1alpha1.SourceStatic}
	}
	for _, b := range apisim.All[*v1alpha1.Neighbor](c.server) {
		all[simKey{string(b.Spec.Network), string(b.Spec.IP)}] = simOwner{b.Status.ManagingNode, b.Status.Endpoint.Name, string(b.Status.MAC), b.Spec.Source == v1alpha1.SourceStatic}
	}
	return all
}

// check returns an error unless the API objects and the agents' states match the simulated hosts and endpoints.
func (c *simCluster) check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	owners := c.owners()
	claims := map[simKey][]simOwner{}
	claim := func(network, address string, by simOwner) (holds bool) {
		key := simKey{network, address}
		claims[key] = append(claims[key], by)
		return owners[key] == by
	}
	for _, h := range c.hosts {
		by := simOwner{h.node.name, h.node.name, h.mac.String(), false}
		claim(h.node.network, by.mac, by)
		claim(h.node.network, h.ip.String(), by)
	}
	networks, ports := map[string][]string{}, map[string]int{} // both maps are keyed by node name
	for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](c.server) {
		network := string(e.Spec.Network)
		by := simOwner{e.Spec.NodeName, e.Name, string(e.Spec.MAC), true}
		ready := by.mac == "" || claim(network, by.mac, by)
		conflict := !ready || (by.mac != "" && !claim(network, string(e.Spec.Addresses[0]), by))
		if have := e.Status.Conditions; e.DeletionTimestamp != nil ||
			meta.IsStatusConditionTrue(have, v1alpha1.ConditionReady) != ready || meta.IsStatusConditionTrue(have, v1alpha1.ConditionConflict) != conflict {
			return fmt.Errorf("%s of %s, deleted at %v: want Ready %t and Conflict %t: %+v", e.Name, by.node, e.DeletionTimestamp, ready, conflict, have)
		}
		networks[by.node] = append(networks[by.node], network)
		if ready {
			ports[by.node]++
		}
	}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(owners)), maps.Keys(claims)) {
		if !slices.Contains(claims[key], owners[key]) {
			return fmt.Errorf("%v belongs to %v, want one of %v", key, owners[key], claims[key])
		}
	}
	if len(c.leaders) != 1 {
		return fmt.Errorf("%d replicas are active", len(c.leaders))
	}
	for _, n := range c.nodes {
		if err := n.knows(owners, networks[n.name], ports[n.name]); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
	}
	return nil
}

// knows returns an error unless the agent's desired state matches the objects in the API server.
func (n *simNode) knows(owners map[simKey]simOwner, networks []string, ports int) error {
	if len(n.state.Endpoints) != ports {
		return fmt.Errorf("has the endpoints %v, want %d", n.state.Endpoints, ports)
	}
	for _, peer := range n.nodes {
		if x, ok := n.state.Nodes[peer.name]; !ok || x.Dead {
			return fmt.Errorf("%s is missing or dead", peer.name)
		}
	}
	known := map[simKey]simOwner{}
	for key, b := range n.state.FDB {
		known[simKey{key.Network, key.MAC.String()}] = simOwner{b.Node, b.Endpoint.Name, key.MAC.String(), b.Static}
	}
	for key, b := range n.state.Neighbors {
		if !b.Derived {
			known[simKey{key.Network, key.IP.String()}] = simOwner{b.Node, b.Endpoint.Name, b.MAC.String(), b.Static}
		}
	}
	for _, keys := range []map[simKey]simOwner{known, owners} {
		for key := range keys {
			if slices.Contains(networks, key.network) && known[key] != owners[key] {
				return fmt.Errorf("has %v at %v, the API server at %v", key, known[key], owners[key])
			}
		}
	}
	return nil
}
