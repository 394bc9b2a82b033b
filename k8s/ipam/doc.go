// SPDX-License-Identifier: Apache-2.0

// Package ipam allocates the IP addresses of networks across the cluster. It needs no server of its own,
// because allocating an address means creating its Neighbor. The Neighbor's name is derived from the address,
// so the API server lets only one node create it, and the other nodes try another address.
//
// Most pods get addresses that the agent's cache shows as free ([Allocator.Choose]). Their Neighbors are
// created after the endpoint, in one write each. An address that must be safe before its endpoint exists goes
// through these steps instead:
//
//  1. [Allocator.Allocate] reserves it: it creates a Neighbor without a MAC that names the endpoint.
//  2. When the endpoint is created, its node claims the Neighbor and fills in the MAC (k8s/bindings).
//  3. When the endpoint is deleted, its node deletes the Neighbor (k8s/bindings).
//
// If the endpoint is never created, [Allocator.Release] deletes the reservation, or the controller deletes
// it after a minute (k8s/controller).
//
// The MAC and addresses of a VM outlive its pods. They are stored in a NetworkEndpoint without a node, and
// allocated under that object's name. The endpoints of the VM's pods name it in spec.reservation, and their
// bindings in status.reservation. In step 3 such a binding is not deleted: one write turns it back into a
// reserved one ([ReservePatch]), so there is no moment in which another workload could take it. The same
// happens to the FDBEntry. The controller deletes both once the stored object no longer has them.
//
// That object is in the VM's namespace, so Kubernetes' garbage collector deletes it, and no agent watches KubeVirt's kinds.
//
// The endpoint's name determines which address is tried first, so a recreated endpoint gets its previous
// address if that is still free. A learned Neighbor never blocks an allocation: it is turned into a
// reservation if its address is requested, or if no other address is free.
//
// A workload can limit the choice to some prefixes ([Member]). That adds no address to the pool.
//
// A network with an external port shares its prefixes with physical hosts. There endpoints get only the
// addresses of spec.allocation, also on request.
//
// The next hops of a network's routes are never chosen freely. Only namespaces with routers get them, on
// request. The caller checks the other rights of spec.grants, which depend on the pod.
//
// After an invalid edit of a Network, addresses come from its last valid state (k8s/resolve).
//
// An Allocator is safe for concurrent use.
package ipam
