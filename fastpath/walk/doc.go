// SPDX-License-Identifier: Apache-2.0

// Package walk decides the verdict of each frame. Its inputs are frames, a table snapshot and the time; its
// outputs are verdicts and rewritten frames. It does not use sockets, so the same code serves the workers,
// the tests, the benchmarks and "picot trace" (trace.go).
//
//	workload port ─ port.go ─ security.go ─┬─ ARP/NDP ───── resolve.go ─ Answered, Dropped
//	                                       ├─ multicast ─── resolve.go ─ Dropped, by protocol
//	                                       │                group.go ─── a copy for each member, with spec.multicast
//	                                       ├─ DHCP, RS ──── dhcp.go ──── Answered by the agent
//	                                       │                relay.go ─── as unicast, if the Network has servers
//	                                       ├─ gateway MAC ─ gateway.go ─ routed, then as unicast
//	                                       │                route.go ─── to a next hop, if outside the network
//	                                       └─ unicast ───── deliver.go ─ Local, Remote, Dropped
//	external port ─ inbound.go ───────────────────────────────────────── Answered, Local, Dropped
//	uplink ──────── uplink.go ─ decapsulation ────────────────────────── Local, Dropped
//
// A feature attaches at three places. [Frame.Next] tells the worker where a buffer goes. Every frame for a local
// port passes admit.go, from wherever it came. Every frame for the agent passes punt.go.
//
// loops.go stops forwarding loops, echo.go reads ICMPv6 messages and probes, icmp.go and
// icmp_remote.go send ICMP errors, and snoop.go reports source addresses to learning. bandwidth.go applies
// the ports' rate limits to frames that have passed all other checks. outbound.go decides which frames leave
// through an external port, mss.go lowers the TCP segment size where long packets would be lost, fragment.go cuts
// long IPv4 packets, and congestion.go marks or drops frames that have waited too long.
//
// policy.go applies the policies of the sender's and the receiver's port, and exempt.go names the frames that no policy stops.
// grouppolicy.go applies the policies to the copies for a group, and to their answers.
//
// datagrams.go makes the later fragments of a datagram follow the verdict of its first.
//
// announce.go decides who gets a gratuitous ARP or an unsolicited Neighbor Advertisement.
//
// signal.go tells learning when the owner of a learned or virtual address may have left.
//
// Every frame gets exactly one [Verdict], and every dropped or consumed frame exactly one [DropReason]
// (reasons.go). In the drawing, Dropped stands for both.
//
// Only one goroutine may use a [Walk], unless a method's comment allows others. Each worker has its own, and
// several may decide the frames of one port at the same time: limits.go has the state that they share. FromPort
// and FromUplink do not allocate, block or log.
package walk
