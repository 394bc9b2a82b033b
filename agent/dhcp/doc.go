// SPDX-License-Identifier: Apache-2.0

// Package dhcp answers the DHCPv4 requests, DHCPv6 requests and Router Solicitations of a node's workloads,
// and sends them periodic Router Advertisements.
//
//	workload ─► worker ─► outbox ─► server.go ─┬─ v4.go ────────────┬─► frame.go ─► worker ─► the same port
//	                                           ├─ v6.go ────────────┤
//	new tables, timer ─► schedule.go ──────────┴─ advertisement.go ─┘
//
// The package stores no leases. It knows a client by its port and MAC, and computes each answer from the
// current forwarding tables. All nodes use the same server addresses, so a client can renew its lease on any
// node, after a restart of the agent, and while the API server is down.
//
// An address belongs to its endpoint, so a lease database could only disagree with the objects. No DHCP state has to
// move with a migrating guest either.
//
// Router Advertisements offer no prefix for SLAAC, because port security knows only the endpoint's addresses.
//
// The workers have already applied port security and a rate limit to the requests (fastpath/walk). The content
// of a request is still hostile input.
//
// [Server.Run] uses a goroutine of its own, and never waits for the agent's event loop or for a worker.
package dhcp
