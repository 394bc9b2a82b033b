// SPDX-License-Identifier: Apache-2.0

// Package source watches the API server, passes the objects that concern one node to a [resolve.Resolver],
// and caches them for the writer.
//
//	API server --reflectors--> Resolver and binding cache --Take--> model.Delta
//
// A Source watches all Networks and SRv6Nodes, and the NetworkEndpoints of its node. If the cluster has
// the CRD of MultiNetworkPolicy, it also watches all policies, NetworkAttachmentDefinitions and Namespaces. Otherwise
// it watches for that CRD, and watches Namespaces only once a Network selects them by label. It lists the policies of
// one namespace again when it needs rules that it has not kept.
//
// It watches FDBEntries and Neighbors twice. One watch selects the hosted networks, which have or recently
// had an endpoint on this node. The other selects the bindings that this node manages, in any network. A
// binding stays cached while either watch includes it, and its newest state counts. A network that
// joins is listed alone, and the first watch then resumes with a wider selector (networkwatch.go).
//
// After a live migration, the desired state follows the notices of the VM's new node until the watch shows the move
// (moves.go).
//
// The Source compares resourceVersions only within an epoch. An epoch ends when the API server returns to an
// older state, for example after a restore of etcd. The Source then lists all objects again and accepts them
// even if their versions are lower.
//
// A Source is safe for concurrent use. It calls the handlers of [Source.OnChange] without its lock, mostly
// from the reflectors' goroutines, so handlers must not block.
//
// It uses no informers, because it must notice a restore of etcd, and a node of a large cluster lists 300,000 bindings
// at its start. The cache keeps only picot's fields. Writing a cached object back would delete the labels and
// annotations of other programs, so writes are merge patches.
package source
