// SPDX-License-Identifier: Apache-2.0

// Package delta tracks the difference between a desired and an actual state, for drivers that program the
// kernel. A [Tracker] holds three sets: the desired values, the actual values as last read or written, and
// the pending keys, whose two values differ.
//
//	SetDesired, DeleteDesired  change the desired state
//	ReplaceActual              records a complete read of the actual state
//	Apply                      writes and deletes only the pending keys
//
// Apply retries each failed key with its own backoff. A key whose difference disappears before Apply causes
// no write. The cost of Apply depends on the number of pending keys, and it handles them in key order.
//
// A Tracker is not safe for concurrent use. It reads no clock: callers pass the time.
package delta
