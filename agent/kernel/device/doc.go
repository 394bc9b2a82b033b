// SPDX-License-Identifier: Apache-2.0

// Package device changes the kernel for ports and uplinks: it closes a device to the node, attaches and pins its
// XDP program, and opens its AF_XDP sockets or its packet socket.
//
// [Kernel] is the interface that the agent uses. [Netlink] implements it on the real kernel, and package
// devicetest in memory. owned.go explains how a restarted agent recognises its own programs and pins.
//
// A bridge that stays down closes a port (closed.go). An nftables table would not do, because it sees only some
// protocols, and ends with "nft flush ruleset".
//
// Only one goroutine at a time may use the package, in the network namespace of the devices.
package device
