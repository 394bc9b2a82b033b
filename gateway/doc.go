// SPDX-License-Identifier: Apache-2.0

// Package gateway is the OVN gateway: it maintains the MAC bindings of OVN gateway routers, so that ARP and
// NDP packets from the physical network reach one router per bridge instead of all routers. It is unrelated
// to spec.gateway, the router of a picot Network.
//
// The gateway routers of one bridge form a group. The router that receives external ARP and NDP is the
// source, and the others are followers. Followers get copies of the source's bindings.
// In some cases a pod waits longer for a neighbour than without picot; docs/guides/ovn-gateway.md#limits lists them.
//
// A [Controller] has three reconcilers. Each is one goroutine with its own state, which wakes after a change
// and reads the current state from a cache:
//
//	topology  OVS and NB databases -> groups; flows of every bridge
//	mirror    SB database          -> MAC_Binding rows of the followers
//	static    NB database          -> Static_MAC_Binding rows of the followers
//
// The reconcilers share one immutable value, the groups. A database that is down or hangs stops only its own
// reconciler. The caller passes Kubernetes objects as plain values to [Controller.SetInputs].
//
// The packages topology, mirror, static and flows make the decisions and do no I/O. The packages ovsdb and
// bridge talk to the databases and the switch, ovnkube reads the Kubernetes objects, and daemon is the
// process "picot-gateway".
package gateway
