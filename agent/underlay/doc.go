// SPDX-License-Identifier: Apache-2.0

// Package underlay connects the node to the other nodes. It writes one path to each of them into the tables.
//
//	locators.go    Which locators are safe to use on this node?
//	udp*.go        Is the UDP port open and guarded?
//	uplinks*.go    Which device leads to the other nodes? Is it attached for native SRv6?
//	transport.go   Which transport do the settings of two nodes call for?
//	nodes*.go      Which next hops does the kernel have for that transport?
//	receives.go    Which values does the agent publish in its SRv6Node?
//
// Each of these parts reads only those above it, and [Manager] tells a part when another one has changed.
//
// Only settings decide the transport. A path that fails becomes a finding, and never moves to the other
// transport. While no node is set to native SRv6, the package changes neither a device nor a route.
//
// Only the agent's event loop may call a Manager, except for WatchRoutes.
//
// The functions that only make a finding have no state. picot doctor calls them while no agent runs.
package underlay
