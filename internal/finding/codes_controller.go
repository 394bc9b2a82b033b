// SPDX-License-Identifier: Apache-2.0

package finding

// These are the codes of the controller.
const (
	// NoController means that no replica of the controller is active. Existing Networks and their new pods work,
	// but new Networks and nodes wait, and dead nodes go unnoticed. If no replica runs at all, new agents' pods wait too.
	NoController Code = "NoController"
	// ControllerWithoutLease means that a replica of the controller cannot read or write its Lease.
	ControllerWithoutLease Code = "ControllerWithoutLease"
	// ControllerWatchFailed means that the controller cannot list or watch a kind of object. It is unready if
	// the CRD is missing.
	ControllerWatchFailed Code = "ControllerWatchFailed"
	// NoLocator means that the controller has no locator for a Node, which therefore gets no SRv6Node.
	NoLocator Code = "NoLocator"
	// SRv6NodeWithoutNode means that an SRv6Node which the controller manages has no Node, as after a restore from a
	// backup. The other nodes still trust that machine.
	SRv6NodeWithoutNode Code = "SRv6NodeWithoutNode"
	// AgentNotStarted means that a node's agent has not come up within eight times --lease-stale, or keeps
	// restarting. It is only an Event on the Node.
	AgentNotStarted Code = "AgentNotStarted"
	// AgentLeaseStale means that an agent has stopped renewing its Lease, although no other node finds it down. It
	// is only an Event on the Node.
	AgentLeaseStale Code = "AgentLeaseStale"
	// NoRoom means that a new pod of the agent or the OVN gateway does not fit on its node. It waits, so that it preempts no
	// other pod.
	NoRoom Code = "NoRoom"
	// NetworkTerminating means that a deleted Network waits for its last member. It accepts no new workloads.
	NetworkTerminating Code = "NetworkTerminating"
	// NothingMatches means that a setting of a Network has no effect, or less than intended: it names a namespace
	// that does not exist, selects no node, or excludes addresses that the Network does not have. It is a note if a
	// selector of a rule that denies traffic matches the labels of no namespace.
	NothingMatches Code = "NothingMatches"
	// DefinitionTaken means that picot cannot generate a Network's NetworkAttachmentDefinition in a namespace, because a
	// definition with that name exists there and leads to another Network or plugin.
	DefinitionTaken Code = "DefinitionTaken"
	// TooManyNamespaces means that a Network selects more than 256 namespaces, so that picot generates no further
	// NetworkAttachmentDefinitions for it. The existing ones stay.
	TooManyNamespaces Code = "TooManyNamespaces"
	// PoolFull means that a Network has no free address of one family, so that its new pods do not start. It is only
	// a note if the prefixes of that family have at most 16 addresses each, because those are often full by design.
	PoolFull Code = "PoolFull"
	// PodNotReplaced means that a pod lacks an interface, but the controller does not evict it: its PodDisruptionBudget
	// or its Job does not allow that, or it is itself a replacement.
	PodNotReplaced Code = "PodNotReplaced"
	// PodWithoutAgent means that a pod asks for picot's networks on a node without picot, and so lacks them.
	PodWithoutAgent Code = "PodWithoutAgent"
)
