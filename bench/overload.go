// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/internal/packet"
)

// stackWork is the time that the sink spends on each frame. It simulates the network stack of the receiving
// pod, which runs on the forwarder's CPU. Without it, one source CPU could not send three times as much as
// the forwarder delivers.
const stackWork = 3 * time.Microsecond

// benchOverload measures picot's delivered rate at three times its peak load, and its latency at loads below
// the peak.
func benchOverload(ctx context.Context, s *session) (err error) {
	frames, err := load64()
	if err != nil {
		return err
	}
	var lanes [2]*lane
	for i, forwarder := range []func(wires) (forwarder, error){picotLocal(s.pins), kernelBridge} {
		lanes[i], err = s.buildAny([]string{"picot", "bridge"}[i], frames, gen.SinkOptions{Stamp: frames.Stamp, Work: stackWork}, false, forwarder)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, lanes[i].close()) }()
	}
	s.setup("overload: as veth, but the sink takes %v for a frame; load comes in bursts of a millisecond; latency is that of single frames in between, one way", stackWork)
	var peaks, beyond, factors []float64
	for range s.Pairs {
		run := func(rate float64) (x sample) {
			if err == nil {
				x, err = lanes[0].run(ctx, gen.Load{Duration: s.Duration, Rate: rate})
			}
			return x
		}
		limit := 1 / stackWork.Seconds()
		peak := max(run(0.6*limit).perSecond(), run(0.8*limit).perSecond(), run(limit).perSecond())
		x := run(3 * peak)
		if err != nil {
			return err
		}
		peaks = append(peaks, peak)
		beyond = append(beyond, x.perSecond())
		factors = append(factors, float64(x.offered)/x.elapsed.Seconds()/peak)
	}
	r := compared("overload", "rate at 3 x the peak load / peak", "delivered/s", beyond, peaks, atLeast(0.95))
	factor := spreadOf(factors).Median
	r.OursName = "overloaded"
	r.PeerName = "peak"
	r.Note = fmt.Sprintf("%.1f x offered", factor)
	if factor < 2.9 {
		r.Outcome = NotMeaningful
	}
	s.add(r)
	for _, percent := range []float64{10, 50, 90} {
		if err := s.latencyAt(ctx, lanes, frames, percent, r.Peer.Median); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) latencyAt(ctx context.Context, lanes [2]*lane, frames gen.Options, percent, peak float64) error {
	var took [2][]float64
	var offered, delivered [2]float64
	for turn := 0; turn < 2*s.Pairs || len(took[0]) == 0 || len(took[1]) == 0; turn++ {
		i := turn % 2
		var x sample
		delays, err := lanes[i].delays(frames, func() (err error) {
			x, err = lanes[i].run(ctx, gen.Load{Count: 1 + uint64(s.Duration.Seconds()*peak*percent/100), Rate: peak * percent / 100})
			return err
		})
		if err != nil {
			return err
		}
		took[i] = append(took[i], delays...)
		offered[i] = offered[i] + float64(x.offered)
		delivered[i] = delivered[i] + float64(x.delivered)
	}
	var goal Goal
	if percent == 90 {
		goal = atMost(2)
	}
	r := compared("overload", fmt.Sprintf("median latency at %v %% load, af_xdp / bridge", percent), "us",
		[]float64{quantile(took[0], 0.5)}, []float64{quantile(took[1], 0.5)}, goal)
	r.OursName = afXDP
	r.PeerName = bridge
	r.Note = fmt.Sprintf("p99 %s / %s; %.2f / %.2f %% lost", number(quantile(took[0], 0.99)), number(quantile(took[1], 0.99)),
		100-100*delivered[0]/offered[0], 100-100*delivered[1]/offered[1])
	s.add(r)
	return nil
}

// delays measures the forwarding latency while the function load runs. It sends single probe frames that
// contain their send time, and returns how many microseconds each took to reach the sink's device.
func (l *lane) delays(frames gen.Options, load func() error) (took []float64, err error) {
	from, err := newPacketSocket(l.wires.from, l.wires.sourceIfx, 0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.close()) }()
	to, err := newPacketSocket(l.wires.to, l.wires.sinkIfx, 10*time.Millisecond)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, to.close()) }()
	// Enlarge the socket's receive buffer to hold all latency probes, because they are read only after the
	// load ends. Reading them late does not distort the latency, because the kernel timestamps them on
	// arrival.
	if err := unix.SetsockoptInt(to.fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 256<<20); err != nil {
		return nil, fmt.Errorf("enlarge the receive buffer: %w", err)
	}
	done := make(chan error, 1)
	go func() { done <- load() }()
	probe, at := slices.Clone(frames.Frame), frames.Stamp+8
	clear(probe[frames.Stamp:at])
	err = onCPU(sourceCPU, func() error {
		for len(done) == 0 {
			// Wait a random time between latency probes with nanosleep. A Go timer would fire together with
			// the timers of the frame source, so the probes would always coincide with its bursts.
			pause := unix.NsecToTimespec(int64(rand.N(time.Millisecond)))
			_ = unix.Nanosleep(&pause, nil)
			if l.loaded.Load() {
				binary.NativeEndian.PutUint64(probe[at:], uint64(time.Now().UnixNano()))
				// A send error is ignored: a latency probe that gets dropped is simply not measured.
				_ = unix.Send(from.fd, probe, 0)
			}
		}
		return nil
	})
	for frame, came, end := to.receive(); end == nil; frame, came, end = to.receive() {
		if len(frame) == len(probe) && bytes.HasPrefix(frame, probe[:packet.EthernetLen]) {
			took = append(took, float64(came.UnixNano()-int64(nativeWord(frame[at:])))/1e3)
		}
	}
	return took, errors.Join(err, <-done)
}
