// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/bench/gen"
)

// upgradePairs is the number of sending ports in the upgrade benchmark, and also the number of receiving
// ports. Each port has its own part (shard) of the frame memory.
const upgradePairs = 4

// warmUp is how long the first agent runs before the upgrade benchmark begins to measure.
const warmUp = 3 * time.Second

// benchUpgrade upgrades a real agent in place several times under load. Each frame has a sequence number, so
// that the sinks detect lost and duplicated frames.
func benchUpgrade(ctx context.Context, s *session) (err error) {
	a, err := startLiveAgent(ctx, s, 2*upgradePairs, "--cpus", strconv.Itoa(forwardCPU))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	if err := sleep(ctx, warmUp); err != nil {
		return err
	}
	st, err := a.stream(upgradePairs)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.close()) }()
	s.setup("upgrade: 64-byte frames from %d ports to as many others, each in its own shard, %d a second together; a new process of the same binary takes over, the older one ends, %d times in all", upgradePairs, s.upgradeRate, s.upgrades)

	// First send traffic without upgrading the agent, to see how many frames this machine loses even without
	// an upgrade.
	alone, err := a.streamThrough(ctx, st, s.upgradeRate, func() error { return sleep(ctx, 2*s.Duration) })
	if err != nil {
		return err
	}
	ports, err := a.streamThrough(ctx, st, s.upgradeRate, func() error {
		for range s.upgrades {
			limited, cancel := context.WithTimeout(ctx, patience)
			err := atNormalPriority(func() error { return a.TakeOver(limited) })
			cancel()
			if err != nil {
				return err
			}
			if err := sleep(ctx, s.Duration/2); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	pauses, err := a.pauses()
	if err != nil {
		return err
	}
	if len(pauses) != s.upgrades {
		return fmt.Errorf("%d takeovers in the log, want %d: %s", len(pauses), s.upgrades, a.LogTail())
	}
	s.add(single("upgrade", "pause of an upgrade", "ms", spreadOf(pauses)))
	r := single("upgrade", "frames lost, twice or late in all upgrades", countUnit, spreadOf([]float64{float64(ports.bad())}))
	switch {
	case ports.rate < uint64(s.upgradeRate/2):
		r.Invalid = "the source did not reach half of its rate"
	case alone.bad() > 0 && ports.bad() > 0:
		r.Invalid = "this machine loses frames without an upgrade too"
	}
	r.Note = fmt.Sprintf("%s; without upgrades %s", ports, alone)
	s.add(r)
	return nil
}

var pausePattern = regexp.MustCompile(`msg="took over".* pause=(\S+)`)

// pauses returns how long forwarding paused in each takeover, in milliseconds, as the agent's log reports it.
func (a *liveAgent) pauses() (ms []float64, err error) {
	for _, m := range pausePattern.FindAllStringSubmatch(a.Log(), -1) {
		d, err := time.ParseDuration(m[1])
		if err != nil {
			return nil, fmt.Errorf("the agent's log: pause %q: %w", m[1], err)
		}
		ms = append(ms, float64(d.Microseconds())/1000)
	}
	return ms, nil
}

// stream is a set of sources and sinks that send numbered frames through the ports of an agent.
type stream struct {
	sources []gen.Source
	sinks   []*gen.Sink
}

// stream creates a frame source behind each of the agent's first ports, and as many sinks behind the
// following ports. pairs is the number of sources.
func (a *liveAgent) stream(pairs int) (*stream, error) {
	st := &stream{}
	for i := range pairs {
		if err := errors.Join(addSource(st, a, i, pairs+i, gen.NewRing), st.addSink(a, pairs+i)); err != nil {
			return nil, errors.Join(err, st.close())
		}
	}
	return st, nil
}

// portFrames returns the options for numbered frames from one port of an agent to another.
func portFrames(from, to int) (gen.Options, error) {
	return gen.UDP{SrcMAC: portMAC(from), DstMAC: portMAC(to), Src: portAddr(from), Dst: portAddr(to), Size: frameSize}.Options()
}

// addSource adds a source behind the port from, whose frames go to the port to.
func addSource[S gen.Source](st *stream, a *liveAgent, from, to int, newSource func(int, gen.Options) (S, error)) error {
	o, err := portFrames(from, to)
	if err != nil {
		return err
	}
	return a.behind(from, func(ifindex int) error {
		source, err := newSource(ifindex, o)
		if err == nil {
			st.sources = append(st.sources, source)
		}
		return err
	})
}

// addSink adds a sink behind a port.
func (st *stream) addSink(a *liveAgent, port int) error {
	o, err := portFrames(port, port)
	if err != nil {
		return err
	}
	return a.behind(port, func(ifindex int) error {
		sink, err := gen.NewSink(ifindex, gen.SinkOptions{Stamp: o.Stamp, Flows: 1})
		if err == nil {
			st.sinks = append(st.sinks, sink)
		}
		return err
	})
}

// behind calls f in the pods' namespace, with the index of the device at the other end of a port.
func (a *liveAgent) behind(port int, f func(ifindex int) error) error {
	index, err := a.pods.Index(portName(port))
	if err != nil {
		return err
	}
	return a.pods.Do(func() error { return f(index) })
}

// close closes all sources at the same time, because the kernel waits for an RCU grace period for each socket.
func (st *stream) close() error {
	var wg sync.WaitGroup
	errs := make([]error, len(st.sources))
	for i, s := range st.sources {
		wg.Go(func() { errs[i] = s.Close() })
	}
	wg.Wait()
	for _, s := range st.sinks {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}

// sendSteadily sends rate frames per second, summed over all sources, until ctx ends. It sends a few frames
// every 100 µs and sleeps in between. A source that spins at the benchmark's priority would occupy its CPU,
// and would delay other work there, such as an agent's exit, for seconds. If the source itself is delayed, it
// does not catch up with a burst, so the achieved rate is lower.
func (st *stream) sendSteadily(ctx context.Context, rate int) (r gen.Result, err error) {
	const tick, rest = 100 * time.Microsecond, 25 * time.Microsecond
	each := float64(rate) * tick.Seconds() / float64(len(st.sources))
	start := time.Now()
	last := start
	due := 0.0
	for ctx.Err() == nil {
		t := unix.NsecToTimespec(int64(max(rest, tick-time.Since(last))))
		// The error of an interrupted sleep is ignored, because the number of frames to send is computed from
		// the time that has really passed.
		_ = unix.ClockNanosleep(unix.CLOCK_MONOTONIC, 0, &t, nil)
		now := time.Now()
		due = min(due+each*float64(now.Sub(last))/float64(tick), 4*each+1)
		last = now
		n := uint64(due)
		due -= float64(n)
		if n == 0 {
			continue
		}
		for _, s := range st.sources {
			sent, err := s.Run(ctx, gen.Load{Count: n})
			r.Frames += sent.Frames
			if err != nil {
				return r, err
			}
		}
	}
	r.Elapsed = time.Since(start)
	return r, nil
}

// delivery counts what happened to the frames that were sent during one measurement.
type delivery struct {
	sent, rate           uint64 // the number of frames sent, and the achieved rate in frames per second
	arrived, twice, late uint64
	// rxDropped and ringFull count the frames that the kernel dropped because one of the agent's AF_XDP
	// sockets had no room for them.
	rxDropped, ringFull     uint64
	fillEmpty, otherReasons uint64
}

// bad returns the number of frames that were lost, duplicated or reordered.
func (p delivery) bad() uint64 { return p.sent - min(p.sent, p.arrived) + p.twice + p.late }

func (p delivery) String() string {
	return fmt.Sprintf("%d sent at %d/s, %d lost, %d twice, %d late, rx_dropped %d, ring_full %d, fill_empty %d, dropped by picot %d",
		p.sent, p.rate, p.sent-min(p.sent, p.arrived), p.twice, p.late, p.rxDropped, p.ringFull, p.fillEmpty, p.otherReasons)
}

// streamThrough sends rate frames per second through the agent while the function during runs, and returns
// the delivery counts.
func (a *liveAgent) streamThrough(ctx context.Context, st *stream, rate int, during func() error) (delivery, error) {
	return a.through(ctx, st, func() (gen.Result, error) {
		run, stop := context.WithCancel(ctx)
		defer stop()
		var sent gen.Result
		done := make(chan error)
		go func() {
			done <- onCPU(sourceCPU, func() (err error) {
				sent, err = st.sendSteadily(run, rate)
				return err
			})
		}()
		err := during()
		stop()
		err = errors.Join(err, <-done)
		return sent, err
	})
}

// through calls send, which sends frames. It waits up to two seconds for them to
// arrive, and returns the counts of what was delivered.
func (a *liveAgent) through(ctx context.Context, st *stream, send func() (gen.Result, error)) (p delivery, err error) {
	before, err := a.readCounters(ctx, st)
	if err != nil {
		return p, err
	}
	r, err := send()
	if err != nil {
		return p, err
	}
	var after delivery
	for ended := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		after, err = a.readCounters(ctx, st)
		if err != nil {
			return p, err
		}
		arrived := after.arrived - before.arrived
		if arrived >= r.Frames || waitedEnough(ctx, ended, arrived) {
			break
		}
	}
	return delivery{
		sent: r.Frames, rate: uint64(r.PerSecond()), arrived: after.arrived - before.arrived, twice: after.twice - before.twice, late: after.late - before.late,
		rxDropped: after.rxDropped - before.rxDropped, ringFull: after.ringFull - before.ringFull, fillEmpty: after.fillEmpty - before.fillEmpty,
		otherReasons: after.otherReasons,
	}, nil
}

// readCounters reads the counters of the sinks and of the agent's ports. The socket counters continue across
// a takeover, but the drop counters restart at zero in each new process.
func (a *liveAgent) readCounters(ctx context.Context, st *stream) (p delivery, err error) {
	for _, sink := range st.sinks {
		flows, err := sink.Flows()
		if err != nil {
			return p, err
		}
		f := flows[0]
		p.arrived += f.Frames - f.Duplicate
		p.twice += f.Duplicate
		p.late += f.Late + f.Stale
	}
	state, err := a.Status(ctx)
	if err != nil {
		return p, fmt.Errorf("ask the agent: %w", err)
	}
	for _, port := range state.Ports {
		p.rxDropped += port.Socket.RXDropped
		p.ringFull += port.Socket.RingFull
		p.fillEmpty += port.Socket.FillEmpty
		for _, n := range port.Drops {
			p.otherReasons += n
		}
	}
	return p, nil
}
