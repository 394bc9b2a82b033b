// SPDX-License-Identifier: Apache-2.0

package table

import (
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/ratelimit"
)

// A rate limit is a token bucket, which drops frames and does not queue them. A queue for each limited port would hold
// frame memory that other ports need, and would need a timer in the worker.
//
// The limit that a pod asks for is stored apart from the Network's limit, and the agent applies the lower of the two at
// every change. Otherwise a tenant could keep a high limit after the Network's owner has lowered the default.

const (
	// burstTime is how much unused time a Policer saves up for a burst. A TCP sender that loses a whole window
	// waits at least 200 ms before it sends again (TCP_RTO_MIN in the kernel's include/net/tcp.h). With a
	// shorter burst, the sender could not make up for that pause and would get only a fraction of the rate.
	burstTime = 250 * time.Millisecond
	// minBurst is the smallest burst in bytes. It lets a packet of 64 KiB pass at any rate.
	minBurst = 128 << 10
	// reserve is the number of bytes by which urgent frames may exceed the burst.
	reserve = 16 << 10
	// minOverdraft is the smallest number of bytes by which Overdraw may exceed the burst. Many senders may have begun
	// a datagram when the bucket runs empty.
	minOverdraft = 1 << 20
)

// Policer is the token bucket that enforces a rate limit in one direction of a port. All workers share it.
type Policer struct {
	bucket ratelimit.Bucket
	// overdraft counts the bytes that Overdraw has taken and that the bucket has not earned yet.
	overdraft ratelimit.Bucket
	rate      model.Rate
	// burst and urgentBurst are the sizes of the bucket for ordinary and for urgent frames, each as the time
	// in nanoseconds that it takes to fill.
	burst, urgentBurst int64
	_                  [8]byte // fills the cache line, so that the workers of different ports do not compete for it
}

// withRate returns a Policer for the given rate, or nil if the rate is 0. It returns p, which may be nil, if p
// already has that rate, so that other changes of a port do not refill its bucket.
func (p *Policer) withRate(rate model.Rate) *Policer {
	switch {
	case rate == 0:
		return nil
	case p != nil && p.rate == rate:
		return p
	}
	p = &Policer{rate: rate}
	p.burst = max(int64(burstTime), p.cost(minBurst))
	p.urgentBurst = p.burst + p.cost(reserve)
	return p
}

// cost returns the nanoseconds that n bytes take at the Policer's rate.
func (p *Policer) cost(n int) int64 { return int64(n) * 8 * int64(time.Second) / int64(p.rate) }

// Take removes n bytes from the bucket. If the bucket holds fewer, it removes nothing and returns false. now
// is a monotonic time in nanoseconds that is not negative. Urgent frames can use a small reserve, so that
// other traffic cannot starve them. They still count towards the rate.
func (p *Policer) Take(now int64, n int, urgent bool) bool {
	r := ratelimit.Rate{Cost: p.cost(n), Burst: p.burst}
	if urgent {
		r.Burst = p.urgentBurst + p.overdraft.Debt(now)
	}
	return p.bucket.Take(now, r)
}

// Holds reports whether Take would allow n bytes that are not urgent.
func (p *Policer) Holds(now int64, n int) bool { return p.bucket.Debt(now)+p.cost(n) <= p.burst }

// Overdraw removes n bytes that Take has refused, for a later fragment of a datagram that has begun to pass. It returns
// false if the overdraft is used up. The bucket must earn these bytes before Take allows more, so the rate still holds.
// The overdraft does not reduce the reserve for urgent frames.
func (p *Policer) Overdraw(now int64, n int) bool {
	if !p.overdraft.Take(now, ratelimit.Rate{Cost: p.cost(n), Burst: max(p.burst, p.cost(minOverdraft))}) {
		return false
	}
	p.Charge(now, n)
	return true
}

// Charge removes n further bytes from the bucket after a Take, even if it holds fewer.
func (p *Policer) Charge(now int64, n int) { p.bucket.Charge(now, p.cost(n)) }
