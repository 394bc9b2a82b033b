// SPDX-License-Identifier: Apache-2.0

package gateway

import "picot.dev/picot/gateway/topology"

// picot marks everything that it creates, so that a new process can find it without saved state:
//
//	flows                            "picot" in the cookie (gateway/openflow)
//	Static_MAC_Binding, MAC_Binding  "picot" in the row's UUID (gateway/ovsdb)
//	Static_MAC_Binding, restored     an entry in the node's record in NB_Global (static_record.go)
//
// picot removes nothing without the mark, except a MAC_Binding row that a follower learned itself: without
// flooding, the follower cannot keep that row correct. picot changes no setting of the switch.
// If another program directs ARP and NDP to a bridge's source router, picot removes its own flows
// from that bridge, and leaves its bindings to that program; see release.go.

// wakePort is the port name of a dummy static binding that makes northd recompute. No router has such a port,
// so northd ignores the binding.
const wakePort = "picot-wake-northd"

// isLocalPort reports whether a router port may belong to this node. Several nodes can share one database.
func (s *staticReconciler) isLocalPort(port string) bool {
	return port == wakePort || topology.IsRouterPort(port, s.c.cfg.Node)
}
