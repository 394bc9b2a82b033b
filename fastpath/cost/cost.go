// SPDX-License-Identifier: Apache-2.0

// Package cost bounds the time that a port can take from its worker by receiving frames.
//
// The kernel runs a port's network stack inside the system call that sends to the port, and a pod decides how long that
// takes, for example with a socket filter. So a worker times each such call, which this package calls a delivery.
//
// Every frame has an allowance that an ordinary network stack never needs on average, so no rate of traffic is costly in
// itself. Only the time beyond the allowance counts:
//
//	slow by the monotonic clock ─ watched: timed by the CPU clock ─ costly: one frame at a time ─ in debt: frames dropped
//
// The monotonic clock also runs while the worker is preempted, so it only raises a suspicion. The CPU clock is too
// expensive for every delivery: reading it makes the kernel check the time slice, and the added preemptions slow TCP
// down on shared CPUs.
//
// A slow port gets no allowance while it holds up a queue that all tenants share (backlog.go).
//
// Each worker that sends to a port keeps its own account of it. The CPU clock also counts interrupts, and the pauses of
// a hypervisor that does not report them. One such pause never drops a frame, but several long ones within seconds can.
//
// Tests: TestCostlyReceiverCostsOnlyItself, TestOrdinaryReceiversLoseNothing.
package cost

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// MinAllowance is the shortest allowance of a frame.
	MinAllowance = 100 * time.Microsecond
	// A frame's allowance is the time in which the kernel opens and closes allowanceSockets sockets. An emulator slows
	// that work about as much as a network stack, unlike an empty system call.
	allowanceSockets = 32
	// SegmentsPerAllowance is the number of segments of a whole TCP packet that get the allowance of one more frame.
	SegmentsPerAllowance = 4
	// costlyShare divides a worker's time: all its ports together may exceed their allowances by this part.
	costlyShare = 10
	// An excess of tolerated allowances in all ports makes them watched, and then makes those costly whose debt is above
	// maxDebt allowances. A costly port loses its frames while its debt is that high.
	tolerated, maxDebt = 256, 32
	// maxExcess bounds the charge for one delivery, during which a hypervisor may have stopped the whole machine.
	maxExcess = time.Second
	// watchFor and costlyFor are how long a port stays watched and costly after it last gave a reason.
	watchFor, costlyFor = 2 * time.Second, 10 * time.Second
)

// A Meter times the deliveries of one worker. Only that worker's thread may use it, and no method allocates. Ports are
// named by their index. All times of the type int64 are nanoseconds of the monotonic clock.
type Meter struct {
	Allowance time.Duration        // the time that a port may take to receive one frame
	CPUClock  func() time.Duration // returns the CPU time of the calling thread

	ports []record
	// slowness is the recent excess of all deliveries by the monotonic clock. It is not kept for each port, so that
	// many ports cannot each stay just below the limit.
	slowness time.Duration
	debtors  bool // true if a port may have a debt
	// tolerating is the sum of the debts of the ports that are not costly.
	tolerating time.Duration
	backlog    backlog
}

// A record sums up the deliveries to one port.
type record struct {
	overran      bool // true if the last delivery exceeded its allowance
	watchedUntil int64
	costlyUntil  int64
	debt         time.Duration // the CPU time beyond the allowances that is not repaid yet
}

// A Delivery holds the clocks at the start of a system call that sends to a port.
type Delivery struct {
	began    int64
	cpuBegan time.Duration
	watched  bool // true if cpuBegan was read
	costly   bool // true if the port was costly
	shared   bool // true if the frames come from a shared queue
	urgent   bool // true if other ports may wait for the delivery, so that a slow one gets no allowance
}

// NewMeter returns a Meter for the ports 0 to ports-1.
func NewMeter(ports int, allowance time.Duration) Meter {
	return Meter{Allowance: allowance, CPUClock: threadCPUTime, ports: make([]record, ports)}
}

// Forget clears the record of a removed port, so that the next port with its index inherits no debt.
func (m *Meter) Forget(port int) { m.ports[port] = record{} }

// Begin must be called just before a system call that sends to the port, and End just after it. shared tells
// whether the frames come from a shared queue.
func (m *Meter) Begin(port int, shared bool, now int64) Delivery {
	p := &m.ports[port]
	d := Delivery{began: now, costly: now < p.costlyUntil, shared: shared}
	if shared {
		m.backlog.noteReceiver(port)
		d.urgent = m.Held(now) && (d.costly || m.backlog.mayHarmOthers(port, now))
	}
	// While the worker is slow, all ports are watched. A tenant could otherwise use each of its ports for one delivery.
	slow := m.slowness > tolerated*m.Allowance
	d.watched = slow || d.urgent || d.costly || p.debt > 0 || now < p.watchedUntil
	if d.watched {
		d.cpuBegan = m.CPUClock()
	}
	return d
}

// End accounts for a delivery of the given number of frames. clock is the monotonic clock.
func (m *Meter) End(port int, d Delivery, frames int, clock func() int64) {
	p := &m.ports[port]
	allowed := time.Duration(max(frames, 1)) * m.Allowance
	usual := allowed / slowPart
	if !d.costly {
		usual += m.Allowance / slowPart // for waking the receiver, which can take longer than a frame
	}
	now := clock()
	took := time.Duration(now - d.began)
	if d.watched && took > usual {
		took = m.CPUClock() - d.cpuBegan
		now = clock() // the kernel often preempts a thread that reads its CPU clock
	}
	if d.shared && took > usual {
		m.backlog.noteSlow(d.began, now)
	}
	p.overran = took > allowed
	if p.overran {
		tolerance := tolerated * m.Allowance
		m.slowness = min(m.slowness+took-allowed, 2*tolerance)
		if m.slowness > tolerance {
			p.watchedUntil = now + int64(watchFor)
		}
	}
	if d.watched {
		m.charge(port, d.excess(took, usual, allowed), now)
	}
}

// excess returns the part of a delivery's CPU time that adds to the port's debt. It is negative if it repays some.
func (d Delivery) excess(took, usual, allowed time.Duration) time.Duration {
	slow := took > usual
	switch {
	case d.urgent && !slow:
		return took - usual
	case d.urgent && d.costly:
		return took
	case d.urgent:
		return 2 * took // the port must be costly before the queue is full
	case d.costly && slow:
		return max(took-allowed, 0) // the port earns no time for its next urgent deliveries
	}
	return took - allowed
}

// charge adds an excess, which may be negative, to the debt of the port.
func (m *Meter) charge(port int, excess time.Duration, now int64) {
	p := &m.ports[port]
	excess = max(min(excess, maxExcess), -p.debt)
	p.debt += excess
	m.debtors = m.debtors || p.debt > 0
	if now < p.costlyUntil {
		if m.Overdrawn(port, now) {
			p.costlyUntil = now + int64(costlyFor)
		}
		return
	}
	m.tolerating += excess
	limit := maxDebt * m.Allowance
	if p.debt > limit && (m.tolerating > tolerated*m.Allowance || m.backlog.harmful) {
		m.tolerating -= p.debt
		m.backlog.harmful = true
		// Even the CPU clock can count interrupts and a hypervisor's pause. So one long delivery drops nothing.
		p.debt = limit * 3 / 4
		p.costlyUntil = now + int64(costlyFor)
	}
}

// Overdrawn reports whether the worker must drop the frames for the port.
func (m *Meter) Overdrawn(port int, now int64) bool {
	p := &m.ports[port]
	return p.debt > maxDebt*m.Allowance && now < p.costlyUntil
}

// MayBeCostly reports whether the next delivery to the port must have only one frame. The worker cannot interrupt a
// system call.
func (m *Meter) MayBeCostly(port int, now int64) bool {
	p := &m.ports[port]
	return p.overran || now < p.costlyUntil
}

// Repay divides the part of the passed time that ports may use beyond their allowances among those with a debt. Call
// it regularly. Nothing is repaid while slow ports hold up a shared queue, because a worker on a busy machine may get no
// more than that part of a CPU.
func (m *Meter) Repay(passed time.Duration, now int64) {
	share := passed / costlyShare
	m.slowness = max(m.slowness-share, 0)
	if !m.debtors || m.Held(now) {
		return
	}
	m.tolerating = 0
	debtors := 0
	for i := range m.ports {
		if m.ports[i].debt > 0 {
			debtors++
		}
	}
	m.debtors = debtors > 0
	for i := range m.ports {
		p := &m.ports[i]
		if p.debt == 0 {
			continue
		}
		if m.Overdrawn(i, now) {
			p.costlyUntil = now + int64(costlyFor) // a large debt takes longer than costlyFor to repay
		}
		p.debt = max(p.debt-share/time.Duration(debtors), 0)
		if now >= p.costlyUntil {
			m.tolerating += p.debt
		}
	}
}

// MeasureAllowance returns the allowance of one frame on this machine. It takes the fastest of several tries, because
// the thread may be preempted.
func MeasureAllowance() time.Duration {
	const tries = 5
	fastest := maxExcess
	for range tries {
		began := time.Now()
		for range allowanceSockets {
			if fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err == nil {
				_ = unix.Close(fd)
			}
		}
		fastest = min(fastest, time.Since(began))
	}
	return max(fastest, MinAllowance)
}

// threadCPUTime returns the CPU time that the calling thread has used.
func threadCPUTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // it cannot fail for the calling thread
	return time.Duration(t.Nano())
}
