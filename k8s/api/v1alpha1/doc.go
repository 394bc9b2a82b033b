// SPDX-License-Identifier: Apache-2.0

// Package v1alpha1 holds the picot.dev/v1alpha1 API: the kinds in which a
// cluster, or a directory of manifests, configures picot.
//
//   - [Network]: one L2 broadcast domain with its 24-bit ID.
//   - [NetworkEndpoint]: one pod's or VM's attachment to a network, on one node.
//   - [FDBEntry]: {network, MAC} -> the node and endpoint that own it.
//   - [Neighbor]: {network, IP} -> MAC.
//   - [SRv6Node]: a node's locator and how to reach the node.
//
// FDBEntry and Neighbor are the bindings. The name of a binding is derived from its
// network and address, so two nodes that claim the same address write the same
// object, and the API server lets only one of them succeed. Bindings have spec and
// status fields but no status subresource, so creating, claiming or taking over a
// binding is a single atomic write.
//
// The CRDs validate each object by itself: formats, ranges, immutability and the
// name. The agents check the rules that involve several objects.
//
// The API server drops an unknown field unless the client asks for strict validation, and a misspelt
// restriction would then allow more. So Network, NetworkEndpoint, SRv6Node and each struct in their
// specs have the marker PreserveUnknownFields, which keeps such a field for the admission policy
// picot-fields to refuse. The bindings lack it: a binding without one of its fields allows nothing more,
// agents write them often, and their decoder in k8s/source relies on the dropping.
//
// The comment of a field becomes its text in kubectl explain. So it starts with the field's JSON name,
// and gives the unit and the default. The CRDs have it as a folded YAML string, because kubectl wraps
// the lines itself.
//
// The types are plain data; values may be shared between goroutines as long as
// no one changes them.
//
// +kubebuilder:object:generate=true
// +groupName=picot.dev
package v1alpha1

//go:generate go run sigs.k8s.io/controller-tools/cmd/controller-gen@v0.23.0 object crd paths=. output:object:dir=. output:crd:dir=../../../deploy/chart/templates/crd
//go:generate sh -c "sed -i 's/description: |-/description: >-/' ../../../deploy/chart/templates/crd/picot.dev_*.yaml"
//go:generate sed -i -E "/additionalProperties:/{n;s/( *)description: SelectorValue/\\1nullable: true\\n&/}" ../../../deploy/chart/templates/crd/picot.dev_networks.yaml ../../../deploy/chart/templates/crd/picot.dev_networkendpoints.yaml
//go:generate ../../../scripts/render-chart
//go:generate go test -run TestFieldsDocument -update
