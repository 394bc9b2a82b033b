// SPDX-License-Identifier: Apache-2.0

package model

// A next hop gets the packets of its routes and may send from their prefixes. So having the address is not
// enough to be one: an administrator must also have chosen the host.

// AcceptsNextHop reports whether the host with the given Neighbor and FDBEntry may be a next hop in the network.
// The FDBEntry decides, because its owner would get the packets.
func (n *Network) AcceptsNextHop(neighbor, fdb *Binding) bool {
	// Only an administrator can write a static binding without an endpoint.
	byHand := fdb.Endpoint.EndpointKey == EndpointKey{}
	chosen := byHand || fdb.Roles&RoleRouter != 0
	if !fdb.Static {
		// A learned FDBEntry has no roles. The node that learned the address has checked those of the endpoint.
		chosen = n.hasRouters(fdb.Endpoint.Namespace)
	}
	return chosen && (neighbor.Static || neighbor.Endpoint == fdb.Endpoint)
}
