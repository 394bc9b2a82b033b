// SPDX-License-Identifier: Apache-2.0

// Package names writes the EndpointSlices of the headless Services that name a Network. The cluster's DNS then
// answers with the addresses that pods and VMs have in that Network (docs/guides/names.md).
//
//	Service (service.go) ─┐
//	Pods ─────────────────┼─► one record for each address (records.go) ─► writes (slices.go)
//	NetworkEndpoints ─────┘
//
// Labels and readiness come from the Pods. Addresses come only from NetworkEndpoints of the Service's namespace,
// which a tenant cannot write.
//
// Of several replicas, only the holder of a Lease writes. It keeps nothing but caches (term.go).
//
// The cluster's DNS already answers from EndpointSlices, so picot needs no DNS server. Any writer of EndpointSlices can
// redirect Services, so that right belongs to a separate account, and the feature is off by default. A Service selects
// its members by an annotation, because with spec.selector Kubernetes adds the addresses of eth0. The Pod's annotation
// network-status is no source of addresses, because a tenant can forge it.
package names
