// SPDX-License-Identifier: Apache-2.0

// Package xsktest simulates the kernel's side of an AF_XDP socket in ordinary memory, for deterministic tests
// that need neither root nor a device. It follows the rules of net/xdp/xsk.c that a caller can observe, and
// breaks them on demand.
//
// Tests thus use the real rings. A mock of the whole socket would leave the ring code untested.
package xsktest
