// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/xsk"
)

// These are the times in which the receivers of the tests take a packet.
const (
	ordinaryFrame = 2 * time.Microsecond
	slowFrame     = 70 * time.Microsecond
	costlyFrame   = 3 * time.Millisecond
)

// timedRig is a stepped engine with two workers, whose clocks advance as its receivers get packets.
type timedRig struct {
	*stepped
	sender    *steppedPort
	receivers []*timedReceiver
	cpu       time.Duration   // the time that the receivers have taken
	waited    time.Duration   // the time for which the workers have had no CPU
	advanced  func(now int64) // if set, it is called whenever a worker reads the clock
	buffer    [1 << 17]byte
}

// timedReceiver is a port of the first worker.
type timedReceiver struct {
	*steppedPort
	network   table.NetworkID
	cost      time.Duration // the CPU time for each packet
	perKiB    time.Duration // the further CPU time for each full KiB, as for the segments of a packet that the port cuts
	preempted time.Duration // how long the worker waits for a CPU in each system call
	others    int           // the number of other threads that get as much time on the worker's CPU
	socket    int           // the other end of the port's packet socket, or -1
	packets   int
	kib       int
	longest   int          // the most packets of one system call
	got       func([]byte) // if set, it is called for each packet, without its virtio header
}

func newTimedRig(t *testing.T) *timedRig {
	r := &timedRig{stepped: newStepped(t, 2)}
	r.sender = r.port(0)
	r.clock = func() int64 {
		r.receive()
		if r.advanced != nil {
			r.advanced(r.time.now.Load())
		}
		return r.time.now.Load()
	}
	for _, w := range r.workers {
		w.queues.CPUClock = func() time.Duration { return time.Duration(r.time.now.Load()) - r.waited }
	}
	return r
}

func (r *timedRig) receiver(cost time.Duration) *timedReceiver { return r.receiverIn(Red, cost) }

func (r *timedRig) receiverIn(network table.NetworkID, cost time.Duration) *timedReceiver {
	p := &timedReceiver{steppedPort: r.portIn(network, 0), network: network, cost: cost, socket: -1}
	r.receivers = append(r.receivers, p)
	return p
}

// receive advances the clocks for the packets that were sent since its last call.
func (r *timedRig) receive() {
	for _, p := range r.receivers {
		before, kibBefore := p.packets, p.kib
		for _, frame := range p.queues[0].Sent() {
			p.take(frame)
		}
		for p.socket >= 0 {
			got, _ := unix.Read(p.socket, r.buffer[:])
			if got <= 0 {
				break
			}
			p.take(r.buffer[xsk.VirtioHeaderLen:got])
		}
		if n := p.packets - before; n > 0 {
			p.longest = max(p.longest, n)
			cpu := time.Duration(n)*p.cost + time.Duration(p.kib-kibBefore)*p.perKiB
			waited := time.Duration(p.others)*cpu + p.preempted
			r.cpu += cpu
			r.waited += waited
			r.time.advance(cpu + waited)
		}
	}
}

func (p *timedReceiver) take(frame []byte) {
	p.packets++
	p.kib += len(frame) >> 10
	if p.got != nil {
		p.got(frame)
	}
}

// fakePacketSocket returns a socket whose packets the port p receives.
func (r *timedRig) fakePacketSocket(p *timedReceiver) *xsk.PacketSocket {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	r.Must(err)
	r.t.Cleanup(func() { _ = unix.Close(fds[1]) })
	p.socket = fds[1]
	return xsk.PacketFromFD(fds[0])
}

// usePacketSocket gives the port a fake packet socket, on which all workers send.
func (r *timedRig) usePacketSocket(p *timedReceiver) {
	r.makeWholeWith(p.steppedPort, 0, r.fakePacketSocket(p))
}

// round gives each worker one round, and returns the amount of their work.
func (r *timedRig) round() (did int) {
	r.time.advance(lookEvery)
	for _, w := range r.workers {
		w.loadSnapshot()
		w.pollIdle()
		did += w.round()
	}
	return did
}

// repeat calls send before each round, until the duration d has passed. It returns the time that has passed.
func (r *timedRig) repeat(d time.Duration, send func()) time.Duration {
	began := r.clock()
	for r.clock()-began < int64(d) {
		send()
		if r.round() == 0 {
			r.time.advance(idleTick)
		}
	}
	return time.Duration(r.clock() - began)
}

// paced returns a function that calls send after a pause, so that seconds of traffic take few rounds.
func (r *timedRig) paced(send func()) func() {
	return func() {
		r.time.advance(5 * time.Millisecond)
		send()
	}
}

// finish runs the workers until they have read all frames, and their queues are empty.
func (r *timedRig) finish() {
	for did := 1; did > 0 || !r.queues.pool.Empty(); {
		did = r.round()
		if did == 0 {
			r.time.advance(idleTick)
		}
	}
}

func (r *timedRig) sendTo(p *timedReceiver, n int) int {
	return offer(r.sender.queues[0], r.sender.frame(p.mac, 30), n)
}

// fromNode returns a packet in which another node sends the frame to the port.
func (r *timedRig) fromNode(p *timedReceiver, frame []byte) []byte {
	return Outer(r.t, frame, nil, uint32(p.network), 7)
}

// counters returns those of all devices.
func (r *timedRig) counters() []ledger.Counters {
	all := []ledger.Counters{r.UplinkCounters(0), r.UplinkCounters(1), r.UplinkCounters(r.UDPUplink())}
	for i := 1; i < len(r.Snapshot().Ports); i++ {
		all = append(all, r.Counters(i))
	}
	return all
}

// dropped returns the number of frames that were dropped for a reason.
func (r *timedRig) dropped(reason walk.DropReason) (n uint64) {
	for _, c := range r.counters() {
		n += c.Drops[reason]
	}
	return n
}

// lost empties the queues, and returns the number of frames that were dropped because their receiver is slow. It fails
// the test unless each frame has one verdict, and each of those losses also counts for its receiver.
func (r *timedRig) lost() uint64 {
	r.t.Helper()
	r.finish()
	for _, c := range r.counters() {
		if unaccounted(c) != 0 {
			r.t.Errorf("%d frames have no verdict", unaccounted(c))
		}
	}
	n, atReceivers := r.dropped(walk.ReasonReceiverCost), uint64(0)
	for _, p := range r.receivers {
		atReceivers += r.LostToSlowness(p.id.Index())
	}
	if atReceivers != n {
		r.t.Errorf("the senders count %d lost frames, and the receivers %d", n, atReceivers)
	}
	return n
}
