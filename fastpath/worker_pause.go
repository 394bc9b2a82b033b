// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"time"

	"golang.org/x/sys/unix"
)

// Single frames at a high rate keep a worker running for little work, whether one process sends a datagram per
// system call, or many ports send a few frames each. Because of its priority, the worker then takes the CPU from
// the senders and the receivers. Pauses between its rounds leave the CPU to them, and frames cost less in batches.
// A network card moderates its interrupts in the same way.
//
// But a pause delays each request that waits for an answer. So a worker pauses only while its traffic goes one way.
//
// Tests: TestWorkerPausesOnlyForManyFramesThatGoOneWay, TestRequestsAndAnswersNeverMakeAWorkerPause.

const (
	// pauseFor is the length of a pause. The kernel adds the thread's timer slack, which is 50 µs by default.
	pauseFor = 50 * time.Microsecond
	// rateWindow is the time over which a worker measures its frame rate.
	rateWindow = 2 * time.Millisecond
	// A worker begins to pause between these rates, in frames per second. Below them it sleeps most of the time
	// anyway. Above them it needs its CPU, unless its sockets have less than minPausedRate each.
	minPausedRate, maxPausedRate = 16_000, 256_000
	// smallTurn is the mean number of frames per turn below which a worker begins to pause. Larger turns are batches already.
	smallTurn = 4
	// Pauses make turns larger, and the rate less even. So a worker measures without them again after retryAfter.
	retryAfter = 64 * rateWindow
	// A frame counts as an answer if its port or uplink has been sent a frame within answerWithin. A host that needs
	// longer for an answer hardly notices a pause.
	answerWithin = time.Millisecond
	// A worker does not pause if more than one in answerPart frames is an answer.
	answerPart = 8
)

// moderator decides whether a worker pauses between its rounds. Times are monotonic.
type moderator struct {
	start           time.Duration // the start of the current measurement
	frames, answers int           // the frames since then, and the answers among them
	behind          bool          // true if a turn of this round has left frames behind
	turns           int           // the turns since then that had frames
	until           time.Duration // the time until which the worker pauses
}

// noteTurn records a turn with at least one frame, whether its frames are answers, and whether it left more behind.
func (m *moderator) noteTurn(frames int, answers, behind bool) {
	m.frames += frames
	m.turns++
	if answers {
		m.answers += frames
	}
	m.behind = m.behind || behind
}

// shouldPause reports whether to pause after a round that had frames, given the number of active sockets. The
// worker never pauses while frames are queuing up.
func (m *moderator) shouldPause(now time.Duration, sockets int) bool {
	if passed := now - m.start; passed >= rateWindow {
		m.decide(now, int(time.Duration(m.frames)*time.Second/passed), sockets)
		m.start = now
		m.frames = 0
		m.answers = 0
		m.turns = 0
	}
	behind := m.behind
	m.behind = false
	return now < m.until && !behind
}

// decide starts or stops pausing, given the frames per second of the measurement that has just ended.
func (m *moderator) decide(now time.Duration, rate, sockets int) {
	switch {
	case rate < minPausedRate || m.answers*answerPart > m.frames:
		m.until = now
	case now >= m.until && rate <= max(maxPausedRate, sockets*minPausedRate) && m.frames < smallTurn*m.turns:
		m.until = now + retryAfter
	}
}

// expectAnswers records that the worker sends to the port or uplink with this index. Another worker may read the
// answers, so all share the time. A worker writes it only a few times within answerWithin, to spare the others' caches.
func (w *worker) expectAnswers(port int) {
	until := &w.eng.answersUntil[port]
	if until.Load() < w.walk.Now+int64(answerWithin*3/4) {
		until.Store(w.walk.Now + int64(answerWithin))
	}
}

// mayAnswer reports whether the frames of the port or uplink with this index count as answers.
func (w *worker) mayAnswer(port int) bool { return w.walk.Now < w.eng.answersUntil[port].Load() }

// moderate pauses the worker, and then asks epoll which sockets have received frames meanwhile.
func (w *worker) moderate() {
	began := w.eng.clock()
	w.meter.set(began, false)
	pause := unix.NsecToTimespec(int64(pauseFor))
	_ = unix.Nanosleep(&pause, nil) // ignore errors: a signal that interrupts the sleep only shortens it
	w.queues.Slept(began, w.eng.clock())
	w.pollIdle()
}
