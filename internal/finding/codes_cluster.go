// SPDX-License-Identifier: Apache-2.0

package finding

// Only "kubectl picot status" reports these codes.
const (
	// NodeNotReady means that an agent does not answer, and Kubernetes reports its Node as not ready.
	NodeNotReady Code = "NodeNotReady"
	// AgentNotRunning means that the agent's pod on a node cannot start, or has crashed.
	AgentNotRunning Code = "AgentNotRunning"
	// AgentNotAnswering means that an agent's pod runs, but the agent does not renew its Lease, which carries its
	// status.
	AgentNotAnswering Code = "AgentNotAnswering"
	// PodsNotCreated means that the API server refuses the pods of one of picot's DaemonSets.
	PodsNotCreated Code = "PodsNotCreated"
	// ControllerReplicaNotRunning is a note: one replica of the controller is active, but another cannot start.
	ControllerReplicaNotRunning Code = "ControllerReplicaNotRunning"
	// FindingsOmitted means that a node has more findings than fit into its Lease. It has the severity of the most
	// severe one that is left out.
	FindingsOmitted Code = "FindingsOmitted"
	// NoAgent means that a node has no agent's pod. It is only a note unless the node has NetworkEndpoints, or
	// its agent's pod waits to be scheduled.
	NoAgent Code = "NoAgent"
	// GatewayNotReady means that a pod of the OVN gateway does not start, or fails its readiness probe.
	GatewayNotReady Code = "GatewayNotReady"
	// NamesNotRunning means that a Service names a Network, but no pod of the Deployment picot-names runs. It is only
	// a note if that Deployment has no pods at all.
	NamesNotRunning Code = "NamesNotRunning"
	// NATNotRunning means that a Network has spec.nat, but the Deployment picot-nat does not run or cannot do its work. It
	// is only a note if that Deployment has no pods at all.
	NATNotRunning Code = "NATNotRunning"
	// NATNotReady means that a Network has spec.nat, but its condition NATReady is not true.
	NATNotReady Code = "NATNotReady"
	// RoutersOutdated is a note: some routers of picot-nat were made from an earlier PodTemplate, because an upgrade
	// restarts none.
	RoutersOutdated Code = "RoutersOutdated"
	// RolloutWaits means that a new agent's pod is not ready to replace the old one.
	RolloutWaits Code = "RolloutWaits"
	// RequestsLowered means that an agent runs with the requests of its predecessor, because higher ones would have
	// preempted other pods.
	RequestsLowered Code = "RequestsLowered"
	// VersionsDiffer means that the nodes run different images of picot.
	VersionsDiffer Code = "VersionsDiffer"
	// PodNotAttached means that a pod that asks for picot's networks has no sandbox yet.
	PodNotAttached Code = "PodNotAttached"
	// ObjectNotReady means that a Network or NetworkEndpoint lacks the condition Ready, and no other finding explains
	// why.
	ObjectNotReady Code = "ObjectNotReady"
)
