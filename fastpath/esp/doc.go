// SPDX-License-Identifier: Apache-2.0

// Package esp seals and opens the datagrams of the UDP transport. A datagram is ESP in UDP (RFC 4303, RFC 3948) with
// AES-128-GCM (RFC 4106), as docs/reference/wire.md specifies it.
//
// A datagram whose SPI is 0 belongs to a handshake (handshake.go). Package agent/node/keys makes the handshakes, and
// passes the resulting sessions to the workers in a [Keyring].
//
// # Streams
//
// One sequence for a whole session would need a lock, and its packets would overtake each other between source
// ports, queues and workers. So each pair of a sender and a lane is a stream, with its own sequence numbers and
// replay window. A sender is a goroutine of the sending node, and a lane is one of its source ports.
//
// The IV names the stream, so no two streams share a nonce. The kernel chooses the receiving worker by the lane in
// the IV, and not by the source port. A replay therefore meets the window that saw the original.
//
// TestNoNonceRepeats checks the nonces of all streams.
//
// # Concurrency
//
// Each sender number belongs to one goroutine, each lane to one [Receiver], and all handshakes to another.
// Sealing and opening neither allocate nor lock.
package esp
