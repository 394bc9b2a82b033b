// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"picot.dev/picot/bench/gen"
)

// benchRestart kills a real agent under traffic and starts it again. It measures the time from the start
// until the first frame is delivered, and until every receiving port has delivered a frame.
func benchRestart(ctx context.Context, s *session) (err error) {
	ports := s.livePorts
	a, err := startLiveAgent(ctx, s, ports)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	f, err := a.flood()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.close()) }()
	if _, err := f.waitFirstFrames(func() {}); err != nil {
		return fmt.Errorf("before the kill: %w; the agent's log: %s", err, a.LogTail())
	}
	s.setup("restart: %d ports, a frame a millisecond and more from every second one to its neighbour; SIGKILL, and a new agent at once. Only the pins of its programs remain", ports)
	var first, all, cpus []float64
	for range max(3, s.Pairs) {
		if err := a.Kill(); err != nil {
			return err
		}
		// Wait until the frames that were in flight when the agent died have arrived.
		if err := sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
		began := time.Now()
		if err := f.restart(); err != nil {
			return err
		}
		if err := atNormalPriority(func() error { return a.Launch(ctx) }); err != nil {
			return err
		}
		var cpu time.Duration
		came, err := f.waitFirstFrames(func() { cpu, _ = cpuOf(a.PID()) })
		if err != nil {
			return fmt.Errorf("after the kill: %w; the agent's log: %s", err, a.LogTail())
		}
		early := slices.MinFunc(came, time.Time.Compare)
		late := slices.MaxFunc(came, time.Time.Compare)
		first = append(first, float64(early.Sub(began).Microseconds())/1000)
		cpus = append(cpus, float64(cpu.Microseconds())/1000)
		all = append(all, float64(late.Sub(began).Microseconds())/1000)
	}
	r := single("restart", "process start to the first frame", "ms", spreadOf(first))
	r.Note = fmt.Sprintf("CPU time of all its threads until then: %.0f ms", spreadOf(cpus).Median)
	s.add(r)
	s.add(single("restart", "process start to the first frame of every port", "ms", spreadOf(all)))
	return nil
}

// flood is continuous traffic from each even-numbered port of an agent to the next port.
type flood struct {
	stream
	since []uint64 // the number of frames that each sink had counted at the agent's last restart
	stop  context.CancelFunc
	done  sync.WaitGroup
	err   error // the error that stopped the traffic; read it only after done.Wait has returned
}

// flood starts continuous traffic from each even-numbered port to the next port.
func (a *liveAgent) flood() (f *flood, err error) {
	ctx, stop := context.WithCancel(context.Background())
	f = &flood{stop: stop}
	defer func() {
		if err != nil {
			f, err = nil, errors.Join(err, f.close())
		}
	}()
	for i := 0; i+1 < a.ports; i += 2 {
		if err := errors.Join(addSource(&f.stream, a, i, i+1, gen.NewSocket), f.addSink(a, i+1)); err != nil {
			return f, err
		}
	}
	f.since = make([]uint64, len(f.sinks))
	f.done.Go(func() {
		for ctx.Err() == nil {
			for _, source := range f.sources {
				if _, err := source.Run(ctx, gen.Load{Count: 1}); err != nil {
					f.err = err
					return
				}
			}
			time.Sleep(time.Millisecond)
		}
	})
	return f, nil
}

// restart records the sinks' current counts, so that waitFirstFrames ignores all earlier frames.
func (f *flood) restart() error {
	for i, sink := range f.sinks {
		c, err := sink.Counts()
		if err != nil {
			return err
		}
		f.since[i] = c.Frames
	}
	return nil
}

// waitFirstFrames waits until a frame has arrived at every sink. It returns the arrival time for each sink,
// accurate to about a millisecond. It calls the function "first" as soon as any sink has received a frame.
func (f *flood) waitFirstFrames(first func()) ([]time.Time, error) {
	came := make([]time.Time, len(f.sinks))
	deadline := time.Now().Add(patience)
	for left := len(f.sinks); left > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return nil, fmt.Errorf("after %v no frame has come out of %d of %d ports", patience, left, len(f.sinks))
		}
		for i, sink := range f.sinks {
			if !came[i].IsZero() {
				continue
			}
			c, err := sink.Counts()
			if err != nil {
				return nil, err
			}
			if c.Frames > f.since[i] {
				if left == len(f.sinks) {
					first()
				}
				came[i] = time.Now()
				left--
			}
		}
	}
	return came, nil
}

func (f *flood) close() error {
	f.stop()
	f.done.Wait()
	return errors.Join(f.err, f.stream.close())
}
