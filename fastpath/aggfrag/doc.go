// SPDX-License-Identifier: Apache-2.0

// Package aggfrag packs IPv6 packets into ESP payloads of one size, and unpacks them again. It implements the
// aggregation and fragmentation mode of RFC 9347 (AGGFRAG), without padding, timers or congestion control.
//
// Guests and LANs assume an MTU of 1500, but most underlays also have 1500, which leaves no room for picot's headers. IP
// fragments would cross many firewalls badly, would be reassembled before they are authenticated, and cannot use
// UDP_SEGMENT. picot does not try to hide the traffic's volume, so it needs no padding.
//
// The packets of a batch form one series of bytes, which a [Packer] cuts wherever a payload is full:
//
//	packets    |---- a ----|- b -|------------ c ------------|- d -|
//	payloads   |-------- 1 ---------|-------- 2 ---------|--- 3 ---|
//
// So short packets share a payload, and a long one may be longer than the path's MTU. Each payload begins with a
// header (RFC 9347 section 6.1.1):
//
//	1 byte    sub-type: 0
//	1         reserved
//	2         BlockOffset: how many bytes are left of a packet that began in an earlier payload
//
// The last payload of a batch is shorter, so no packet waits for a later one. The payloads of one packet have
// consecutive sequence numbers in their stream, by which a [Reassembler] joins them in any order of arrival.
//
// A Packer or Reassembler belongs to one goroutine. A Reassembler never allocates, and a Packer only when a batch has
// more parts than any before.
package aggfrag
