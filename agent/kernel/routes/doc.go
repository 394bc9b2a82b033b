// SPDX-License-Identifier: Apache-2.0

// Package routes reads the kernel's routing state and maintains picot's IPv6 routes and rules.
//
//	Resolver  finds the next hops of a locator (link, MAC addresses, MTU) in the FIB and the
//	          neighbour table, and has the kernel keep these neighbours resolved
//	Driver    installs the routes to locators for which picot knows a next hop, and the guard
//	Path      tells how the kernel reaches another node's own IPv4 or IPv6 address
//	Watch     signals that routes, rules, neighbours or IPsec policies may have changed
//
// The guard consists of the rules and unreachable routes that keep the host and its pods from sending to a
// locator. With the default numbers of [Owner], `ip -6 rule` shows:
//
//	70: not from all fwmark MARK lookup 28778   all locators are unreachable
//	71: from all fwmark MARK lookup 28777       locators via nextHop; the node's own is unreachable
//	72: from all fwmark MARK lookup main        routes of FRR, or static routes
//
// Only picot's own lookups carry the mark. Packets that the host sends, or routes for a pod, get "no route",
// so they cannot inject frames into a network. picot never changes the routes and rules of other programs;
// owned.go defines which ones are picot's.
//
// Setting the mark takes CAP_NET_ADMIN or CAP_NET_RAW. Because of the guard, a picot node cannot be a router of the
// underlay for other nodes. Test: TestKernelGuardAndLocatorRoutes.
//
// The kernel's neighbour state machine does not see AF_XDP traffic. The Resolver therefore sets
// NTF_EXT_MANAGED on each gateway in use, which makes the kernel resolve and probe it continuously.
//
// A [Resolver] and a [Driver] are not safe for concurrent use. [Watch] runs in its own goroutine.
package routes
