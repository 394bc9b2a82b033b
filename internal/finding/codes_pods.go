// SPDX-License-Identifier: Apache-2.0

package finding

// These codes concern the pods of a node, and the hosts that it learns behind its ports.
const (
	// NetworkInterfaceMissing means that a running pod lacks an interface that it asks for, or the interface does not
	// work.
	NetworkInterfaceMissing Code = "NetworkInterfaceMissing"
	// NetworkEndpointMissing means that a pod's interface works, but its NetworkEndpoint was deleted and cannot be
	// recreated.
	NetworkEndpointMissing Code = "NetworkEndpointMissing"
	// AllFramesDropped means that port security drops every frame of a workload, because the workload uses another MAC
	// or address than its endpoint. The endpoint is not Ready until a frame passes.
	AllFramesDropped Code = "AllFramesDropped"
	// WorkloadOutsidePrefixes means that a workload uses an address outside its Network's spec.prefixes, for which
	// picot answers no ARP or ND. If none of its frames pass, its endpoint is not Ready.
	WorkloadOutsidePrefixes Code = "WorkloadOutsidePrefixes"
	// ReceiverTooSlow means that a workload has lost frames in the last minute, because they kept arriving faster than its
	// network stack received them.
	ReceiverTooSlow Code = "ReceiverTooSlow"
	// AttachFailed means that the CNI plugin has refused an interface of a VM's pod. It is only an Event on the VM.
	AttachFailed Code = "AttachFailed"
	// MigrationRefused means that the target pod of a VM's live migration does not start, because picot refuses one of
	// its interfaces. The VM keeps running at the source, and the migration waits.
	MigrationRefused Code = "MigrationRefused"
	// NoAddress means that a pod has got no address from picot, because it asks for none, and its Network has no
	// prefixes, or has an external port and no range. It is only an Event on the Pod.
	NoAddress Code = "NoAddress"
	// LeaseOutdated means that a migration moves an interface of a running VM to another Network, where the guest's
	// DHCP lease is not valid. It is only an Event on the VM.
	LeaseOutdated Code = "LeaseOutdated"
	// GroupNotJoined means that a workload does not get a multicast group that it has joined: it is in too many
	// groups, or its endpoint comes from a manifest and does not list the group.
	GroupNotJoined Code = "GroupNotJoined"
	// NodeNotSelected means that a workload cannot reach the hosts behind its Network's external port, because
	// spec.external.nodeSelector does not select its node.
	NodeNotSelected Code = "NodeNotSelected"
	// RequestIgnored means that a request of a pod or a VM has no effect. An annotation is misspelt, is in the wrong
	// place, has a field that picot ignores, or was changed after the VM started. Or a VM's pod lacks a label that a
	// rule depends on, its guest does not get its DHCP options, or picot would refuse its next start. Or picot's frames
	// bypass a qdisc whose limit picot does not enforce. It is a note if
	// only a pod's replacement would lack an interface, after a switch to or from Multus.
	RequestIgnored Code = "RequestIgnored"
	// RouteMissing means that a running pod lacks a route that its Network has gained. It is a note if the Network has
	// only gained an address family. Or a Network has no route for a pod's default route or a guest's name server, or has
	// routes that a guest cannot be sent.
	RouteMissing Code = "RouteMissing"
	// KubeVirtDHCPNotBlocked means that a VM has the binding bridge, and its node cannot keep the guest's requests from
	// KubeVirt's DHCP server, usually because the kernel lacks nf_tables. It is only an Event on the VM and its Pod.
	KubeVirtDHCPNotBlocked Code = "KubeVirtDHCPNotBlocked"
	// PodAccessForbidden means that the agent may not watch the pods of its node.
	PodAccessForbidden Code = "PodAccessForbidden"
	// StartupTaintStays means that the agent is ready, but cannot remove picot's startup taint from its Node.
	StartupTaintStays Code = "StartupTaintStays"
	// DuplicateAddress means that two ports use the same learned or virtual MAC or address, or a loop connects them.
	// picot reports it if both ports keep answering its probes, or if the binding moves between them faster than picot
	// allows.
	DuplicateAddress Code = "DuplicateAddress"
	// LearningLimit means that a port has reached its limit of learned MACs or addresses, and picot has found no silent
	// host that a new one could replace.
	LearningLimit Code = "LearningLimit"
	// LearningRateLimit means that a port showed more new source addresses per second than picot learns, within
	// the last minute.
	LearningRateLimit Code = "LearningRateLimit"
)
