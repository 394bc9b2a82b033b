// SPDX-License-Identifier: Apache-2.0

package topology

import "strings"

// The functions in this file build the names that ovn-kubernetes gives to gateway routers and their ports
// (see go-controller/pkg/types and pkg/util/multi_network.go). An empty network name means the cluster
// default network.

var networkReplacer = strings.NewReplacer("-", ".", "/", ".")

// prefix returns the text that precedes the node name in a network's OVN names. It is empty for the default
// network.
func prefix(network string) string {
	if network == "" {
		return ""
	}
	return networkReplacer.Replace(network) + "_"
}

// GatewayRouter returns the name of a network's Logical_Router on a node.
func GatewayRouter(network, node string) string { return "GR_" + prefix(network) + node }

// RouterPort returns the name of a gateway router's port to the physical network. The router's MAC bindings
// have this logical_port.
func RouterPort(network, node string) string { return routerPortPrefix + GatewayRouter(network, node) }

// LocalnetPort returns the name of the localnet port that connects a gateway router's external switch to a
// bridge.
func LocalnetPort(bridge, network, node string) string { return bridge + "_" + prefix(network) + node }

// PatchPort returns the name of the patch port that ovn-controller creates on a bridge for a localnet port.
func PatchPort(localnet string) string { return "patch-" + localnet + "-to-br-int" }

// EgressNetwork is the physical network of the second gateway bridge, which ovn-kubernetes creates for its flag
// --exgw-interface.
const EgressNetwork = "exgwphysnet"

const (
	routerPortPrefix = "rtoe-"
	secondarySuffix  = "_ovn_localnet_port"
)

// IsRouterPort reports whether a port name can belong to a gateway router of the node. The result can be true
// for another node's port: "rtoe-GR_a_b" fits network a on node b, and also node a_b.
func IsRouterPort(port, node string) bool {
	rest, ok := strings.CutPrefix(port, routerPortPrefix+"GR_")
	return ok && (rest == node || strings.HasSuffix(rest, "_"+node))
}

// isGatewayLocalnet reports whether the name of a localnet port can belong to a gateway router of the node on
// this bridge.
func isGatewayLocalnet(localnet, bridge, node string) bool {
	rest, ok := strings.CutPrefix(localnet, bridge+"_")
	return ok && (rest == node || strings.HasSuffix(rest, "_"+node))
}

// isSecondaryLocalnet reports whether a localnet port belongs to a secondary localnet network.
func isSecondaryLocalnet(localnet string) bool { return strings.HasSuffix(localnet, secondarySuffix) }
