// SPDX-License-Identifier: Apache-2.0

package finding

// These codes concern the objects, and the API server or manifests from which they come.
const (
	// ObjectInvalid means that an object or a manifest has an invalid value. If the object was valid before, its
	// last valid state stays in effect. An invalid policy isolates its pods instead, and allows nothing.
	ObjectInvalid Code = "ObjectInvalid"
	// ObjectConflict means that an older object already uses the same ID, locator, MAC, address or device.
	ObjectConflict Code = "ObjectConflict"
	// UnknownNetwork means that an object names a Network that does not exist or is not in effect.
	UnknownNetwork Code = "UnknownNetwork"
	// AddressOutsideNetwork means that an address is not a host address within the prefixes of its Network.
	AddressOutsideNetwork Code = "AddressOutsideNetwork"
	// PrefixOverlapsCluster means that a Network's prefix overlaps the addresses of the cluster's nodes, pods or
	// services.
	PrefixOverlapsCluster Code = "PrefixOverlapsCluster"
	// NamespaceNotSelected means that a Network does not admit the namespace of an endpoint.
	NamespaceNotSelected Code = "NamespaceNotSelected"
	// NetworkWithoutID means that a Network has no spec.id, and the controller has not allocated one.
	NetworkWithoutID Code = "NetworkWithoutID"
	// ManifestUnreadable means that the agent cannot read a manifest file or their directory. Objects that it read
	// before stay in effect.
	ManifestUnreadable Code = "ManifestUnreadable"
	// ManifestsNotStored means that the agent cannot store the accepted content of its manifests in --state-dir. If
	// a file is refused at its next start, it forwards nothing until you correct that file.
	ManifestsNotStored Code = "ManifestsNotStored"
	// APIUnreachable means that the agent's lists or watches of the API server fail. It forwards with the last
	// known state, and becomes unready after two minutes. It also means that a live migration has rested on the target
	// node's notices for 30 s, because that node or this one does not reach the API server.
	APIUnreachable Code = "APIUnreachable"
	// APIForbidden means that the API server does not allow the agent to list or watch a kind of object.
	APIForbidden Code = "APIForbidden"
	// WriteRefused means that an admission webhook or policy, a quota or RBAC keeps refusing a write of an agent or
	// of the controller. It concerns only a workload if a rule refuses writes in a tenant's namespace.
	WriteRefused Code = "WriteRefused"
	// CRDMissing means that a CRD that picot needs is missing, unusable or being deleted. The agent forwards with the last
	// known state, is unready, and attaches no pod.
	CRDMissing Code = "CRDMissing"
	// DeletionsHeld means that the agent delays deletions for --deletion-hold, because they look like an accident.
	DeletionsHeld Code = "DeletionsHeld"
)
