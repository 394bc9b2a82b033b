// SPDX-License-Identifier: Apache-2.0

// Package writer sends writes to the API server, one object at a time, with preconditions and a rate limit.
//
// The queue holds keys, not writes. When a key reaches the head of the queue, a [Decider] computes the next
// write from its cache. Many changes of one key therefore result in one write, and after a conflict the write
// is computed again from the updated cache. After a successful write the key waits until the cache shows the
// result, so that the next decision is not based on outdated state.
//
// Keys belong to one of three classes: static, learned and refresh. All classes share one token bucket, and
// each token goes to the most urgent queued key, so learned bindings delay a static write only by the writes
// that are already in flight. The learned and refresh classes have a size limit; the static class is limited
// only by the number of objects.
//
// After a failure the key is retried with exponential backoff and jitter, unless the write sets [Op.NoRetry].
// While the API server is down or busy, one key is also tried every 1.6 s. If it gets through, the others follow.
//
// A Writer is safe for concurrent use. Lease renewals do not use it.
package writer
