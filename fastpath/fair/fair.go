// SPDX-License-Identifier: Apache-2.0

// Package fair shares a worker's time among the ports that receive slowly.
//
// The kernel runs a port's network stack inside the system call that sends to the port, and a pod decides how long that
// takes. So the worker times each such call, which this package calls a delivery. The package only decides when a port
// gets its frames. They wait in a queue meanwhile, so a wrong decision costs some speed, and no frame.
//
//  1. Each frame may take FrameTime. The time beyond that is the excess of a delivery.
//  2. The worker delivers frames at once, until the excess of all ports adds up to maxDebt. It then queues further
//     frames, and a port's later frames enter its queue too. Each round repays a part of the debt.
//  3. After each round the queues share a part of the worker's time, and they get all its idle time. Networks get equal
//     shares, and so do the ports of one Network (start-time fair queueing; Goyal, Vin and Cheng, SIGCOMM 1996).
//  4. The worker cannot interrupt a delivery. So a slow port gets few frames at a time. If a delivery is still too long,
//     the Network's ports temporarily get single frames and short packets. If the long deliveries continue, the port
//     that causes them rests after each one.
//
// The queues get the idle time because a fixed share would throttle an honest router. Networks get equal shares so that
// many ports gain a tenant nothing. A slow port normally still gets whole packets, because single segments would make it
// slower. The queues are not part of a takeover, because copying them would lengthen its pause.
//
// A thread for each slow port halves its speed, and does not scale to hundreds of ports. With RPS or threaded NAPI on the
// pod's veth, the kernel's short queues lose most of a burst.
package fair

import "time"

const (
	// FrameTime is a little more than an ordinary network stack takes for each datagram of a flood, also in a virtual
	// machine. So a pod that stays just below it makes a flood hardly heavier than any other.
	FrameTime = 8 * time.Microsecond
	// maxDebt lets the usual variations pass, such as the time to wake the receivers of single frames.
	maxDebt = time.Millisecond
	// After a busy round, the queues get 1/roundPart of its time.
	roundPart = 4
	// deliveryTime is the time that a delivery to a slow port should take. The rest of a burst waits in its socket meanwhile.
	deliveryTime = 250 * time.Microsecond
	// firstDelivery is the number of frames for a port that has not been timed yet.
	firstDelivery = 8

	// A delivery is too long if it takes more than longFrame for each frame, or more than longDelivery in all.
	longFrame, longDelivery = time.Millisecond, 10 * time.Millisecond
	// For the time by which it is too long, its Network books restFactor times as much rest.
	restFactor = 9
	// A port rests only for the part of the bookings that exceeds restTolerance.
	restTolerance = time.Second
	// firstOverrun is the most that counts of a single such delivery, so that it causes no rest. A hypervisor may have
	// stopped the whole machine during it. maxOverrun is the most that counts of each further one.
	firstOverrun, maxOverrun = restTolerance / (restFactor + 1), restTolerance / 2
	// The worker is careful for carefulFactor times the overrun, and while the Network has bookings.
	carefulFactor, maxCareful = 50, time.Minute

	// Networks is the number of Networks that a Scheduler tells apart. Further ones share a record with another.
	Networks = 1024
)

// A Scheduler keeps the accounts of one worker. Only that worker's thread may use it, and no method allocates. All times
// of the type int64 are nanoseconds of the monotonic clock.
type Scheduler struct {
	Stopwatch

	debt     time.Duration // the excess of the deliveries that bypassed the queues, less the repayments
	credit   time.Duration // the time that the queues may still take in this round
	earned   time.Duration // the further time that only fast ports may take
	turn     time.Duration // the virtual time of the Networks
	networks [Networks]network
}

// network holds the part of the accounts that the ports of one Network share.
type network struct {
	used         time.Duration // the virtual time at which the Network's last delivery from a queue ended
	turn         time.Duration // the virtual time of its ports
	bookedUntil  int64         // the end of the rests that it has booked
	carefulUntil int64
}

// An Account is the record of one port. The zero value is ready for use.
type Account struct {
	Network int // the number of the port's Network, below Networks

	frameCost time.Duration // an estimate of the time for each frame; 0 before the first delivery
	used      time.Duration // the virtual time at which the port's last delivery from its queue ended
	restUntil int64
}

func (a *Account) isFast() bool { return a.frameCost > 0 && a.frameCost <= FrameTime }

// Resting reports whether the port must get no frames now.
func (a *Account) Resting(now int64) bool { return now < a.restUntil }

// Rest keeps frames from the port until the given time.
func (a *Account) Rest(until int64) { a.restUntil = max(a.restUntil, until) }

// InDebt reports whether all frames must enter the queues, because slow ports have delayed the worker's round.
func (s *Scheduler) InDebt() bool { return s.debt > maxDebt }

// HasCredit reports whether the worker may deliver queued frames to the port.
func (s *Scheduler) HasCredit(a *Account) bool { return s.credit > 0 || (s.earned > 0 && a.isFast()) }

// Careful reports whether each delivery to the port must have only one frame, or a packet of few segments.
func (s *Scheduler) Careful(a *Account, now int64) bool {
	return now < s.networks[a.Network].carefulUntil
}

// Limit returns how many separate frames the next delivery to the port may have, up to "most".
func (s *Scheduler) Limit(a *Account, most int, now int64) int {
	switch {
	case s.Careful(a, now):
		return 1
	case a.frameCost == 0:
		return min(firstDelivery, most)
	case a.frameCost <= 2*FrameTime: // shorter batches would slow down an ordinary port whose time varies
		return most
	}
	return min(max(int(deliveryTime/a.frameCost), 1), most)
}

// Before reports whether the queue of port a is served before that of port b.
func (s *Scheduler) Before(a, b *Account) bool {
	if a.Network != b.Network {
		return s.networks[a.Network].used < s.networks[b.Network].used
	}
	return a.used < b.used
}

// Queued records that frames have entered the port's queue. The frames of a fast port bring their own time along, so
// that such a queue empties however busy the worker is. Those of a slow port do not, because the worker must read the rest
// of a burst before its socket overflows.
func (s *Scheduler) Queued(a *Account, frames int) {
	if a.isFast() {
		s.earned += time.Duration(frames) * FrameTime
	}
}

// EndRound gives the queues their share after a round that took the given time. "idle" is true if the worker has time to spare.
func (s *Scheduler) EndRound(took time.Duration, idle bool) {
	if idle {
		s.debt = 0
		s.credit = max(s.credit, 0) + deliveryTime
		return
	}
	share := took / roundPart
	s.debt = max(s.debt-max(share, deliveryTime), 0)
	s.credit += share
}

// Grant gives the queues the time d, regardless of the time that they have already used.
func (s *Scheduler) Grant(d time.Duration) { s.credit = d }

// EndService takes back the time that the queues have not used in this round.
func (s *Scheduler) EndService() {
	s.credit = min(s.credit, 0)
	s.earned = 0
}

// Charge accounts for a delivery of some frames between two times. "queued" is true if they came from the port's queue.
// It returns the time that the delivery took, without the waits for a CPU.
func (s *Scheduler) Charge(a *Account, frames int, began, ended int64, queued bool) time.Duration {
	n := time.Duration(max(frames, 1))
	took := time.Duration(ended - began)
	if took > n*FrameTime+deliveryTime {
		took = max(took-s.Waited(ended), 0)
	}
	wasFast := a.isFast()
	// The estimate falls by at most half, because Waited can include a wait from before the delivery.
	a.frameCost = max(took/n, a.frameCost/2, 1)
	excess := max(took-n*FrameTime, 0)
	net := &s.networks[a.Network]
	if queued {
		s.pay(took, wasFast)
		// A fast port is charged little, so that it goes first. But it must take turns with other fast ports.
		charge := max(excess, took/8)
		advance(&s.turn, &net.used, charge)
		advance(&net.turn, &a.used, charge)
	} else {
		s.debt = min(s.debt+excess, longDelivery)
	}
	if overrun := took - min(n*longFrame, longDelivery); overrun > 0 {
		net.book(overrun, began, ended)
		a.Rest(net.bookedUntil - int64(restTolerance))
	}
	return took
}

// pay takes the time of a delivery from the time that the queues have.
func (s *Scheduler) pay(took time.Duration, fast bool) {
	if fast {
		paid := min(took, s.earned)
		s.earned -= paid
		took -= paid
	}
	s.credit = max(s.credit-took, -longDelivery)
}

// book accounts for a delivery that was too long by the given time.
func (n *network) book(overrun time.Duration, began, ended int64) {
	counted := min(overrun, maxOverrun)
	if began >= n.bookedUntil {
		counted = min(overrun, firstOverrun)
	}
	n.bookedUntil = max(n.bookedUntil, ended) + int64(restFactor*counted)
	n.carefulUntil = max(n.carefulUntil, n.bookedUntil, ended+int64(min(carefulFactor*overrun, maxCareful)))
}

// advance charges a Network or port for a delivery. It starts no earlier than the current turn, so that it cannot save up
// the time in which its queue was empty.
func advance(turn, used *time.Duration, charge time.Duration) {
	*turn = max(*turn, *used)
	*used = *turn + charge
}
