// SPDX-License-Identifier: Apache-2.0

package finding

// These codes concern the OVN gateway. The node's agent passes them on, and stays ready.
const (
	// GatewayDown means that the OVN gateway's process has crashed or does not answer.
	GatewayDown Code = "GatewayDown"
	// GatewayStarting means that the OVN gateway has not read its inputs or installed its first flows yet.
	GatewayStarting Code = "GatewayStarting"
	// GatewayNodesUnreadable means that the OVN gateway cannot read Nodes or UplinkStates from the API server or
	// its manifests.
	GatewayNodesUnreadable Code = "GatewayNodesUnreadable"
	// GatewayDatabaseDown means that the OVN gateway has no connection to a database of OVN or Open vSwitch.
	GatewayDatabaseDown Code = "GatewayDatabaseDown"
	// GatewayWriteRefused means that an OVN database refuses MAC bindings that the OVN gateway writes.
	GatewayWriteRefused Code = "GatewayWriteRefused"
	// GatewayAnnotationInvalid means that a Node has a malformed annotation k8s.ovn.org/l3-gateway-config.
	GatewayAnnotationInvalid Code = "GatewayAnnotationInvalid"
	// GatewayWithoutRouters means that no bridge has gateway routers of this node.
	GatewayWithoutRouters Code = "GatewayWithoutRouters"
	// GatewayBridgeUnusable means that a bridge has no known physical port, or no router that can receive its ARP
	// and NDP.
	GatewayBridgeUnusable Code = "GatewayBridgeUnusable"
	// GatewayAgingTooFast means that a router would expire copied MAC bindings before picot refreshes them.
	GatewayAgingTooFast Code = "GatewayAgingTooFast"
	// GatewayFlowsFailed means that the OVN gateway cannot install or remove the flows of a bridge.
	GatewayFlowsFailed Code = "GatewayFlowsFailed"
	// GatewayBindingOutdated means that a static binding that picot does not own, or has left to another program, does
	// not match the Nodes.
	GatewayBindingOutdated Code = "GatewayBindingOutdated"
	// GatewayAddressContested means that two nodes claim an address, or another MAC answers for it. picot copies the
	// learned binding instead.
	GatewayAddressContested Code = "GatewayAddressContested"
)
