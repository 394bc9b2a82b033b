// SPDX-License-Identifier: Apache-2.0

// Package router makes a pod the next hop of a Network's routes. The pod's kernel forwards the packets, and this
// package only writes its nftables and routing rules. The pod's interfaces select the job:
//
//	one network:       net1 ──► masquerade ──► eth0      net1 ◄── only replies and forwarded ports ◄── eth0
//	several networks:  net1 ◄──► net2, unchanged         nothing to or from eth0
//
// With [Router.UseConfig], a router of one network also filters the destinations of new flows (filter.go). It then
// stays closed until it has a valid configuration. A reload switches to new nftables sets in one transaction. "picot
// trace" and a restarted container read the filter from the kernel, so they see the last valid configuration.
//
// A router has three states. Each is one set of the tables "inet picot-router" and "arp picot-router", and one
// transaction leads from one to the next:
//
//	state     set by                                forwards   answers ARP and ND in the networks
//	closed    [Prepare], in the CNI plugin          no         no
//	open      [Router.Open], at the start           yes        yes
//	draining  [Router.Drain], on SIGTERM            yes        no
//
// The nodes send flows only to a next hop that answers ARP and ND. The tables and the kernel's connection
// tracking belong to the pod, so they outlive a crash of its container.
//
// Any goroutine may call the functions. They act on the network namespace of the calling thread.
package router
