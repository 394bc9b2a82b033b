// SPDX-License-Identifier: Apache-2.0

// Package arpnd answers ARP requests and IPv6 Neighbor Solicitations on behalf of the hosts that own the
// addresses, so that no request has to be flooded.
//
// A message takes these steps:
//
//	Parse     frame -> Message, or Malformed with the rule that it breaks
//	Decide    Message and View -> Outcome
//	Reply     overwrites the request with its answer
//	Evidence  Message -> the facts that learning may conclude
//
// The package also builds the frames that picot itself sends to local ports. BuildGARP, BuildUnsolicitedNA and
// BuildRARP announce that an address has moved, BuildProbe checks whether a silent host still exists, and
// BuildRequest checks a next hop. Mark lets picot recognize a request that a guest's bridge returns.
//
// No function reads a clock or a table, does I/O or allocates. Any goroutine may call any function, as long
// as goroutines do not share a Message or frame. docs/reference/arp-ndp.md lists the rules and their RFCs.
package arpnd
