// SPDX-License-Identifier: Apache-2.0

// Package wellknown declares the labels, annotations and taints that picot's users set or select by.
// docs/reference/api.md lists them in one table. The package imports nothing, so that the CNI plugin stays small.
package wellknown

// These are the annotations of a Pod, or of the template of a VM.
const (
	// NetworksAnnotation lists the pod's networks, such as "red, blue@net7", or as JSON.
	NetworksAnnotation = "picot.dev/networks"
	// KeepAddressesAnnotation asks for reservations for the pods of a StatefulSet.
	KeepAddressesAnnotation = "picot.dev/keep-addresses"
	// VirtualAddressesAnnotation sets spec.virtualAddresses of the pod's endpoints, such as "red=10.0.0.100". It is
	// not part of NetworksAnnotation, so that it also works with Multus and KubeVirt.
	VirtualAddressesAnnotation = "picot.dev/virtual-addresses"
	// AllocateFromAnnotation lists the prefixes in which picot chooses the pod's addresses, such as "red=10.0.2.0/24", or
	// one address for each replica of a StatefulSet, such as "red=10.0.2.11, red=10.0.2.12".
	AllocateFromAnnotation = "picot.dev/allocate-from"
	// GroupsAnnotation sets spec.groups of the pod's endpoints, such as "red=239.1.1.1, red=ff05::1:1".
	GroupsAnnotation = "picot.dev/groups"
	// NextHopForAnnotation asks for one free next hop address of each listed route. An entry such as "0.0.0.0/0"
	// applies to all networks of the pod, and one such as "red=10.9.0.0/16" to the named network.
	NextHopForAnnotation = "picot.dev/next-hop-for"
	// RouterAnnotation with the value "true" makes the CNI plugin prepare the pod for picot router.
	RouterAnnotation = "picot.dev/router"
	// GROAnnotation sets spec.gro of all the pod's endpoints.
	GROAnnotation = "picot.dev/gro"
	// AutoconfigureIPv6Annotation sets spec.autoconfigureIPv6 of all the pod's endpoints.
	AutoconfigureIPv6Annotation = "picot.dev/autoconfigure-ipv6"
)

// ReplaceLabel is the label with which an agent asks the controller to replace a pod that lacks an interface. Its
// value is the pod's UID, so a copy of the label in a template or on another pod has no effect.
const ReplaceLabel = "picot.dev/replace"

// AllowedNamespacesAlias is the key of the interface alias (ip link set ... alias) with which an administrator lets
// pods use a device of the node, as in picot.dev/allowed-namespaces=vms,lab.
const AllowedNamespacesAlias = "picot.dev/allowed-namespaces"

// SettingsAnnotation passes the settings to picot's own pods.
const SettingsAnnotation = "picot.dev/settings"

// These are the annotations of a Service.
const (
	// ServiceNetworkAnnotation names the Network whose addresses the Service publishes.
	ServiceNetworkAnnotation = "picot.dev/network"
	// ServiceSelectorAnnotation selects the Service's pods, in the syntax of "kubectl get -l".
	ServiceSelectorAnnotation = "picot.dev/selector"
)

// AllowDisruptionAnnotation with the value "true" lets an administrator delete a Network without
// waiting for its members, or remove a prefix or a gateway address from it.
const AllowDisruptionAnnotation = "picot.dev/allow-disruption"

// These annotations of a Node configure the SRv6Node that the controller creates for it.
const (
	// LocatorAnnotation is the node's locator, such as 2001:db8:1:5::/64.
	LocatorAnnotation = "picot.dev/locator"
	// AddressAnnotation sets spec.addresses in place of the Node's InternalIPs. It is a list of addresses,
	// separated by commas.
	AddressAnnotation = "picot.dev/address"
	// UplinkAnnotation sets spec.uplink.
	UplinkAnnotation = "picot.dev/uplink"
	// NextHopAnnotation sets spec.nextHop.
	NextHopAnnotation = "picot.dev/next-hop"
)

// DedicatedCoresLabel on a Node selects the chart's DaemonSet whose agents have exclusive CPUs.
const DedicatedCoresLabel = "picot.dev/dedicated-cores"

// StartupTaint is the key of the taint that keeps pods off a new node until its agent is ready.
const StartupTaint = "picot.dev/agent-not-ready"

// NewNodeTaint is the key of the taint with which the controller keeps pods off a new node until the CNI plugin is
// installed. Because of its prefix, the cluster autoscaler counts the node as starting, and adds no further one.
const NewNodeTaint = "startup-taint.cluster-autoscaler.kubernetes.io/picot"

// RoomGate is the scheduling gate that keeps a pod of the agent or the OVN gateway from preempting other pods. The
// controller removes it.
const RoomGate = "picot.dev/room"

// These are the labels of FDBEntries and Neighbors.
const (
	// NetworkLabel must equal spec.network, because nodes watch the bindings of their networks by it.
	NetworkLabel = "picot.dev/network"
	// ReservedLabel marks a binding that reserves its MAC or address for a future endpoint, such as that of a
	// stopped VM. The label is removed when the endpoint starts to use the binding.
	ReservedLabel = "picot.dev/reserved"
)

// ManagedByLabel with the value ManagedByPicot marks an SRv6Node or a NetworkAttachmentDefinition that the controller
// created. The controller changes the spec of, and deletes, only SRv6Nodes with this label.
const (
	ManagedByLabel = "app.kubernetes.io/managed-by"
	ManagedByPicot = "picot"
)

// These names belong to the routers that picot runs for a Network with spec.nat.
const (
	// NATNamespace holds the routers. picot trusts it only with the setting nat.
	NATNamespace = "picot-nat"
	// NATNetworkLabel names the Network of a router's pod, ReplicaSet and PodDisruptionBudget.
	NATNetworkLabel = "nat.picot.dev/network"
)
